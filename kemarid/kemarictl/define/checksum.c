/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Compares the hosts' copies of an image. A node's task may take only a minute,
 * so each task hashes one chunk.
 */
#include "kemarictl/define/checksum.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/safepath.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/digest.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/vm/nodes.h"
#include "storage/shareddisk.h"

#define CHUNK_BYTES (256 << 20) /* This needs 5 MiB/s. */

/* ---- On each host ---- */

/* These give a file the same inode number on all nodes. */
#define CLUSTER_INODES "^(nfs4?|gfs2|ocfs2|ceph)$"

/* Returns what is equal on all nodes only if they share the image. */
static json_t *identify(const char *node, const char *path)
{
    g_autofree char *identity = NULL, *digest = NULL;
    struct kmr_shareddisk device;
    struct kmr_sharedfs fs = { 0 };
    struct stat status;

    if (stat(path, &status) != 0) {
        return json_pack("{s:i}", "errno", errno);
    }
    if (kmr_shareddisk_find(path, NULL, &device) == 0) {
        identity = g_strconcat(device.id, " ", device.media, NULL);
    } else if (kmr_sharedfs_find(path, NULL, &fs) == 0 &&
               fs.shared == KMR_SHARED_NO) {
        identity = g_strconcat("a file of ", node, NULL);
    } else {
        identity = g_strdup_printf("%ju", g_regex_match_simple(CLUSTER_INODES,
                                                               fs.type, 0, 0)
                                              ? (uintmax_t)status.st_ino
                                              : 0);
    }
    digest = g_compute_checksum_for_string(G_CHECKSUM_SHA256, identity, -1);
    return json_pack("{s:s}", "identity", digest);
}

json_t *kmr_ctl_checksum_node(const char *node, const json_t *request)
{
    g_autofree char *text = NULL;
    json_int_t bytes = 0;
    int fd, err;

    if (!json_object_get(json_object_get(request, "hosts"), node)) {
        return json_object();
    }
    if (json_is_true(json_object_get(request, "identify"))) {
        return identify(node, kmr_ctl_json_str(request, "path"));
    }
    err = fd = kmr_safepath_open(kmr_ctl_json_str(request, "path"),
                                 O_RDONLY | O_NONBLOCK);
    if (fd >= 0) {
        bytes = lseek(fd, 0, SEEK_END);
        err = kmr_ctl_digest_range(fd, kmr_ctl_json_int(request, "offset"),
                                   CHUNK_BYTES, &text);
        close(fd);
    }
    return json_pack("{s:i, s:I, s:s*}", "errno", -err, "bytes", bytes,
                     "sha256", text);
}

/* ---- In the command ---- */

/* Gets the image's size, and removes the `hosts` that have no copy. */
static kmr_err compare_chunk(const char *path, json_int_t offset, json_t *hosts,
                             json_int_t *ret_bytes)
{
    json_auto_t *request = json_pack("{s:s, s:I, s:O}", "path", path, "offset",
                                     offset, "hosts", hosts);
    json_auto_t *results = NULL;
    const char *node, *first = NULL;
    json_t *unused;
    void *next;

    TRY(kmr_ctl_nodes_run("checksum", request, &results));
    json_object_foreach_safe(hosts, next, node, unused)
    {
        const json_t *result = json_object_get(results, node);
        int code = (int)kmr_ctl_json_int(result, "errno");

        if (offset == 0 && (!result || code == ENOENT)) {
            printf(result
                       ? "  %s has no copy yet\n"
                       : "  warning: %s is offline; it needs an equal copy\n",
                   node);
            json_object_del(hosts, node);
        } else if (code || !json_object_get(result, "sha256")) {
            return kmr_ctl_fail(-EIO, "%s cannot check %s: %s", node, path,
                                code ? strerror(code) : "start its kemarid");
        } else if (!first) {
            first = node;
            *ret_bytes = kmr_ctl_json_int(result, "bytes");
        } else if (!json_equal(result, json_object_get(results, first))) {
            return kmr_ctl_fail(
                -EINVAL,
                "%s differs between %s and %s; copy the right image to all "
                "hosts",
                path, first, node);
        }
    }
    return 0;
}

kmr_err kmr_ctl_checksum_compare_file(const char *vm, const char *path)
{
    json_auto_t *hosts = NULL;
    json_int_t bytes = 1;
    int err = kmr_ctl_nodes_hosts(vm, &hosts);

    printf("Comparing the hosts' copies of %s\n", path);
    for (json_int_t at = 0; !err && at < bytes; at += CHUNK_BYTES) {
        if (at > 0) {
            kmr_ctl_progress_bytes("  compared", (uint64_t)at, (uint64_t)bytes);
        }
        err = compare_chunk(path, at, hosts, &bytes);
    }
    return err;
}

/*
 * A new standby makes this test, too. But a boot on a host that has another
 * disk under this name would already give the guest the wrong data.
 */
static kmr_err check_shared(const char *vm, const xmlNode *disk)
{
    g_autofree char *target = kmr_xml_text(kmr_xml_find(disk, "target/@dev"));
    json_auto_t *hosts = NULL, *request = NULL, *results = NULL;
    const char *node, *first = NULL;
    char path[PATH_MAX];
    json_t *result;
    int err;

    if (!kmr_domxml_is_writable(disk) ||
        !kmr_ctl_replica_images_source_path(disk, path)) {
        return 0;
    }
    TRY(kmr_ctl_nodes_hosts(vm, &hosts));
    request = json_pack("{s:s, s:b, s:O}", "path", path, "identify", true,
                        "hosts", hosts);
    err = kmr_ctl_nodes_run("checksum", request, &results);
    json_object_foreach(results, node, result) {
        if (!json_object_get(result, "identity")) {
            continue;
        }
        first = first ? first : node;
        if (!json_equal(result, json_object_get(results, first))) {
            return kmr_ctl_fail(
                -EINVAL,
                "disk %s of %s: %s is not the same disk on %s and %s; attach "
                "the shared one to both, or use --disks=replicated",
                target, vm, path, first, node);
        }
    }
    return err;
}

/* Compares `images`, which maps each path to the target of its disk. */
static kmr_err compare(const char *vm, json_t *images)
{
    const char *path;
    json_t *target;

    json_object_foreach(images, path, target) {
        int err = kmr_ctl_checksum_compare_file(vm, path);

        if (err) {
            return kmr_ctl_error_prefix(err, "disk %s of %s: ",
                                        json_string_value(target), vm);
        }
    }
    return 0;
}

static void list_disk(const struct kmr_ctl_definition *definition,
                      const xmlNode *disk, json_t *images)
{
    g_autofree char *target = kmr_xml_text(kmr_xml_find(disk, "target/@dev"));
    char path[PATH_MAX];

    /* A resync compares a replicated disk together with its backing images. */
    if (kmr_domxml_is_writable(disk)) {
        disk = definition->storage == KMR_CTL_STORAGE_REPLICATED
                   ? NULL
                   : kmr_xml_child(disk, "backingStore");
    }
    for (; disk; disk = kmr_xml_child(disk, "backingStore")) {
        if (kmr_ctl_replica_images_source_path(disk, path)) {
            json_object_set_new(images, path, json_string(target));
        }
    }
}

static json_t *list_all(const struct kmr_ctl_definition *definition)
{
    xmlDoc *doc = kmr_xml_parse(definition->xml, strlen(definition->xml));
    json_t *images = json_object();

    for (const xmlNode *disk =
             kmr_xml_find(xmlDocGetRootElement(doc), "devices/disk");
         disk; disk = kmr_xml_find(disk, "following-sibling::disk")) {
        list_disk(definition, disk, images);
    }
    xmlFreeDoc(doc);
    return images;
}

kmr_err kmr_ctl_checksum_compare_disk(
    const struct kmr_ctl_definition *definition, const xmlNode *disk)
{
    json_auto_t *images = json_object();
    int err = definition->storage == KMR_CTL_STORAGE_REPLICATED
                  ? 0
                  : check_shared(definition->vm, disk);

    list_disk(definition, disk, images);
    if (err) {
        return err;
    }
    return compare(definition->vm, images);
}

static kmr_err check_all_shared(const struct kmr_ctl_definition *definition)
{
    xmlDoc *doc = kmr_xml_parse(definition->xml, strlen(definition->xml));
    const xmlNode *disk =
        kmr_xml_find(xmlDocGetRootElement(doc), "devices/disk");
    int err = 0;

    for (; disk && !err; disk = kmr_xml_find(disk, "following-sibling::disk")) {
        err = check_shared(definition->vm, disk);
    }
    xmlFreeDoc(doc);
    return err;
}

kmr_err kmr_ctl_checksum_compare(const struct kmr_ctl_definition *definition,
                                 const struct kmr_ctl_definition *old)
{
    json_auto_t *images = list_all(definition);
    json_auto_t *known = old ? list_all(old) : NULL;
    const char *path;
    json_t *unused;
    int err = definition->storage == KMR_CTL_STORAGE_REPLICATED
                  ? 0
                  : check_all_shared(definition);

    json_object_foreach(known, path, unused) {
        json_object_del(images, path);
    }
    if (err) {
        return err;
    }
    return compare(definition->vm, images);
}
