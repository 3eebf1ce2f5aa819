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

/* ---- On each host ---- */

#define CHECKSUM_REQUEST(X, OPTIONAL)                                         \
    X(path, TEXT)                                                             \
    X(offset, INT)                                                            \
    X(identify, BOOL) /* The reply has the `identity` instead of a digest. */ \
    X(hosts, KEYS)    /* Release 0.3 also asks the other nodes. */
/* That release compares whole replies, so these can get no further member. */
#define CHECKSUM_REPLY(X, OPTIONAL)              \
    OPTIONAL(errno_, INT)                        \
    OPTIONAL(bytes, INT) /* of the whole file */ \
    OPTIONAL(sha256, TEXT)                       \
    OPTIONAL(identity, TEXT) /* It is absent if the node lacks the image. */
KMR_CTL_TASK(checksum, CHECKSUM_REQUEST, CHECKSUM_REPLY, .name = "checksum");

static void hash_chunk(const struct checksum_request *request,
                       struct checksum_reply *reply)
{
    KMR_CTL_FD_AUTO int fd =
        kmr_safepath_open(request->path, O_RDONLY | O_NONBLOCK);
    char *digest = NULL;
    int err = fd < 0 ? fd
                     : kmr_ctl_digest_range(fd, request->offset, CHUNK_BYTES,
                                            &digest);

    KMR_INFO_SET(reply, errno_, -err);
    if (!err) {
        KMR_INFO_SET(reply, bytes, lseek(fd, 0, SEEK_END));
        KMR_INFO_SET(reply, sha256, kmr_ctl_keep(digest, g_free));
    }
}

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
    return "0";
}

/* A device's ID need not be UTF-8, so the reply has its digest. */
static void identify(const char *path, struct checksum_reply *reply)
{
    struct stat status;

    if (stat(path, &status) == 0) {
        char *digest =
            g_compute_checksum_for_string(G_CHECKSUM_SHA256,
                                          identity_of(path, &status), -1);

        KMR_INFO_SET(reply, identity, kmr_ctl_keep(digest, g_free));
    }
}

/* This never fails, because release 0.3 would overlook that. */
static kmr_err checksum_run(const struct checksum_request *request,
                            struct checksum_reply *reply)
{
    if (!kmr_info_contains(request->hosts, kmr_ctl_task_node())) {
        return 0;
    }
    if (request->identify) {
        identify(request->path, reply);
    } else {
        hash_chunk(request, reply);
    }
    return 0;
}

/* ---- Copies ---- */

/* Gets the image's size, and removes the hosts that have no copy. */
static kmr_err compare_chunk(struct checksum_request *request,
                             long long *ret_bytes)
{
    struct checksum_answer **answers = NULL;
    const struct checksum_answer *first = NULL;

    TRY(KMR_CTL_CALL_EACH(checksum, request->hosts, request, &answers));
    request->hosts = NULL;
    KMR_INFO_EACH(answer, answers) {
        int cause = (int)answer->reply.errno_;

        if (request->offset == 0 && answer->offline) {
            printf("  warning: %s is offline; it needs an equal copy\n",
                   answer->node);
            continue;
        }
        if (request->offset == 0 && cause == ENOENT) {
            printf("  %s has no copy yet\n", answer->node);
            continue;
        }
        if (answer->err || cause) {
            return kmr_ctl_fail(-EIO, "%s cannot check %s: %s", answer->node,
                                request->path,
                                cause ? strerror(cause) : answer->error);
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
        KMR_CTL_APPEND(request->hosts, answer->node);
    }
    return 0;
}

kmr_err kmr_ctl_checksum_compare_file(const char **hosts, const char *path)
{
    struct checksum_request request = { .path = path, .hosts = hosts };
    long long bytes = 0;

    printf("Comparing the hosts' copies of %s\n", path);
    /* The first chunk yields the size of the file. */
    TRY(compare_chunk(&request, &bytes));
    while (request.offset + CHUNK_BYTES < bytes) {
        request.offset += CHUNK_BYTES;
        kmr_ctl_progress_bytes("  compared", (uint64_t)request.offset,
                               (uint64_t)bytes);
        TRY(compare_chunk(&request, &bytes));
    }
    return 0;
}

/* ---- Shared disks ---- */

/*
 * A new standby makes this test, too. But a boot on a host that has another
 * disk under this name would already give the guest the wrong data.
 */
static kmr_err check_shared(const char **hosts, const char *path)
{
    struct checksum_request request = { .path = path,
                                        .identify = true,
                                        .hosts = hosts };
    struct checksum_answer **answers = NULL;
    const struct checksum_answer *first = NULL;

    TRY(KMR_CTL_CALL_EACH(checksum, hosts, &request, &answers));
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
