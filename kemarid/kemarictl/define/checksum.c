/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Compares the hosts' copies of an image; see checksum.h. */
#include "kemarictl/define/checksum.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>

#include "common/safepath.h"
#include "kemarictl/disk/digest.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/vm/task.h"
#include "storage/shareddisk.h"

#define CHUNK_BYTES (256 << 20) /* At 5 MiB/s, this takes a task's minute. */

/* These give a file the same inode number on all nodes. */
#define CLUSTER_INODES "^(nfs4?|gfs2|ocfs2|ceph)$"

/* ---- Copies ---- */

#define HASH_REQUEST(X, OPTIONAL) \
    X(path, TEXT)                 \
    X(offset, INT)
#define HASH_REPLY(X, OPTIONAL)           \
    X(bytes, INT) /* of the whole file */ \
    X(sha256, TEXT)
KMR_CTL_TASK(hash, HASH_REQUEST, HASH_REPLY, .name = "hash-chunk",
             .since = KMR_CTL_SINCE_0_4);

static kmr_err hash_run(const struct hash_request *request,
                        struct hash_reply *reply)
{
    KMR_CTL_FD_AUTO int fd =
        kmr_safepath_open(request->path, O_RDONLY | O_NONBLOCK);
    char *digest = NULL;
    int err = fd < 0 ? fd
                     : kmr_ctl_digest_range(fd, request->offset, CHUNK_BYTES,
                                            &digest);

    if (err) {
        return kmr_ctl_fail(err, "%s", strerror(-err));
    }
    reply->bytes = lseek(fd, 0, SEEK_END);
    reply->sha256 = kmr_ctl_keep(digest, g_free);
    return 0;
}

/* Gets the image's size, and removes the `hosts` that have no copy. */
static kmr_err compare_chunk(const struct hash_request *request,
                             const char ***hosts, long long *ret_bytes)
{
    struct hash_answer **answers = NULL;
    const struct hash_answer *first = NULL;

    TRY(KMR_CTL_CALL_EACH(hash, *hosts, request, &answers));
    *hosts = NULL;
    KMR_INFO_EACH(answer, answers) {
        if (request->offset == 0 && answer->offline) {
            printf("  warning: %s is offline; it needs an equal copy\n",
                   answer->node);
            continue;
        }
        if (request->offset == 0 && answer->err == -ENOENT) {
            printf("  %s has no copy yet\n", answer->node);
            continue;
        }
        if (answer->err) {
            return kmr_ctl_fail(-EIO, "%s cannot check %s: %s", answer->node,
                                request->path, answer->error);
        }
        first = first ? first : answer;
        if (answer->reply.bytes != first->reply.bytes ||
            strcmp(answer->reply.sha256, first->reply.sha256) != 0) {
            return kmr_ctl_fail(
                -EINVAL,
                "%s differs between %s and %s; copy the right image to all "
                "hosts",
                request->path, first->node, answer->node);
        }
        *ret_bytes = first->reply.bytes;
        KMR_CTL_APPEND(*hosts, answer->node);
    }
    return 0;
}

kmr_err kmr_ctl_checksum_compare_file(const char **hosts, const char *path)
{
    struct hash_request request = { .path = path };
    long long bytes = 1;

    printf("Comparing the hosts' copies of %s\n", path);
    for (; request.offset < bytes; request.offset += CHUNK_BYTES) {
        if (request.offset > 0) {
            kmr_ctl_progress_bytes("  compared", (uint64_t)request.offset,
                                   (uint64_t)bytes);
        }
        TRY(compare_chunk(&request, &hosts, &bytes));
    }
    return 0;
}

/* ---- Shared disks ---- */

#define IDENTIFY_REQUEST(X, OPTIONAL) X(path, TEXT)
#define IDENTIFY_REPLY(X, OPTIONAL) X(identity, TEXT)
KMR_CTL_TASK(identify, IDENTIFY_REQUEST, IDENTIFY_REPLY,
             .name = "identify-image", .since = KMR_CTL_SINCE_0_4);

/* Returns what is equal on all nodes only if they share the image. */
static const char *identity_of(const char *path, const struct stat *status)
{
    struct kmr_shareddisk device;
    struct kmr_sharedfs fs = { 0 };

    if (kmr_shareddisk_find(path, NULL, &device) == 0) {
        return kmr_ctl_text("%s %s", device.id, device.media);
    }
    if (kmr_sharedfs_find(path, NULL, &fs) == 0 && fs.shared == KMR_SHARED_NO) {
        return kmr_ctl_text("a file of %s", kmr_ctl_task_node());
    }
    if (g_regex_match_simple(CLUSTER_INODES, fs.type, 0, 0)) {
        return kmr_ctl_text("%ju", (uintmax_t)status->st_ino);
    }
    return "unknown";
}

/* The identity is empty if the node lacks the image. */
static kmr_err identify_run(const struct identify_request *request,
                            struct identify_reply *reply)
{
    struct stat status;

    if (stat(request->path, &status) == 0) {
        /* A device's ID need not be UTF-8. */
        reply->identity =
            kmr_ctl_keep(g_strescape(identity_of(request->path, &status), NULL),
                         g_free);
    }
    return 0;
}

/*
 * A new standby makes this test, too. But a boot on a host that has another
 * disk under this name would already give the guest the wrong data.
 */
static kmr_err check_shared(const char **hosts, const char *path)
{
    struct identify_request request = { .path = path };
    struct identify_answer **answers = NULL;
    const struct identify_answer *first = NULL;

    TRY(KMR_CTL_CALL_EACH(identify, hosts, &request, &answers));
    KMR_INFO_EACH(answer, answers) {
        if (answer->err && !answer->offline) {
            return kmr_ctl_fail(-EIO, "%s cannot check %s: %s", answer->node,
                                path, answer->error);
        }
        if (!*answer->reply.identity) {
            continue;
        }
        first = first ? first : answer;
        if (strcmp(answer->reply.identity, first->reply.identity) != 0) {
            return kmr_ctl_fail(
                -EINVAL,
                "%s is not the same disk on %s and %s; attach the shared one "
                "to both, or use --disks=replicated",
                path, first->node, answer->node);
        }
    }
    return 0;
}

/* ---- Disks ---- */

/* Returns the topmost image of `disk` of which each host needs a copy. */
static const struct kmr_ctl_disk *first_copy(
    const struct kmr_ctl_definition *definition,
    const struct kmr_ctl_disk *disk)
{
    if (!disk->writable) {
        return disk;
    }
    /* A resync compares a replicated disk together with its backing images. */
    return definition->storage == KMR_CTL_STORAGE_REPLICATED ? NULL
                                                             : disk->backing;
}

/* Skips the paths that are `compared`, and adds the others to them. */
static kmr_err compare_disk(const char **hosts,
                            const struct kmr_ctl_definition *definition,
                            const struct kmr_ctl_disk *disk,
                            GHashTable *compared)
{
    const char *prefix =
        kmr_ctl_text("disk %s of %s: ", disk->target, definition->vm);

    if (disk->writable && disk->path &&
        definition->storage != KMR_CTL_STORAGE_REPLICATED) {
        TRY(kmr_ctl_error_prefix(check_shared(hosts, disk->path), "%s",
                                 prefix));
    }
    KMR_CTL_EACH_LAYER(image, first_copy(definition, disk)) {
        if (image->path && g_hash_table_add(compared, image->path)) {
            TRY(kmr_ctl_error_prefix(kmr_ctl_checksum_compare_file(hosts,
                                                                   image->path),
                                     "%s", prefix));
        }
    }
    return 0;
}

kmr_err kmr_ctl_checksum_compare_disk(
    const char **hosts, const struct kmr_ctl_definition *definition,
    xmlNode *disk)
{
    g_autoptr(GHashTable) compared = g_hash_table_new(g_str_hash, g_str_equal);

    return compare_disk(hosts, definition, kmr_ctl_disk_read(disk), compared);
}

kmr_err kmr_ctl_checksum_compare(const char **hosts,
                                 const struct kmr_ctl_definition *definition,
                                 const struct kmr_ctl_definition *old)
{
    g_autoptr(GHashTable) compared = g_hash_table_new(g_str_hash, g_str_equal);
    /* A new definition may have been edited since it was parsed. */
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_domain_parse(definition->xml, definition->vm, &domain));
    if (old && old->domain) {
        KMR_CTL_EACH_DISK(disk, old->domain) {
            KMR_CTL_EACH_LAYER(image, first_copy(old, disk)) {
                if (image->path) {
                    g_hash_table_add(compared, image->path);
                }
            }
        }
    }
    KMR_CTL_EACH_DISK(disk, domain) {
        TRY(compare_disk(hosts, definition, disk, compared));
    }
    return 0;
}
