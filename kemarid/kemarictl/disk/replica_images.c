/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Lists the disk images of a replica, and detects outside changes by comparing
 * stamps (hashes of file attributes). replica_images.h describes the data.
 */
#include "kemarictl/disk/replica_images.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <glib.h>

#include "common/clock.h"
#include "common/safepath.h"
#include "core/text.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/digest.h"
#include "kemarictl/disk/lvm.h"
#include "state/replicajson.h"
#include "storage/imagewatch.h"

/*
 * These timeouts bound the scan that tests whether an image is empty, which
 * could take hours on a block device. After a timeout, the image counts as
 * having data. For an unchanged image, the metadata is evidence enough.
 */
#define SCAN_TIMEOUT_MS 5000u
#define SCAN_UNCHANGED_TIMEOUT_MS 200u

/* A write that takes even longer makes the image count as modified. */
#define LATE_WRITE_TIMEOUT_MS 5000u
#define LATE_WRITE_POLL_US 20000u

/*
 * A block device has no mtime, so its stamp includes samples of its data. Most
 * are at the start, where partition tables and superblocks are.
 */
#define SAMPLE_BYTES (32 << 10)
#define SAMPLES_AT_START 64
#define SAMPLES_SPREAD 32
#define NVRAM_DEFAULT "/var/lib/libvirt/qemu/nvram/%s_VARS.fd"

G_GNUC_PRINTF(2, 3) static bool fail(char *ret_why, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(ret_why, KMR_IMAGE_WHY_MAX, format, args);
    va_end(args);
    return false;
}

static bool is_kind(const json_t *image, const char *kind)
{
    return strcmp(kmr_json_string(image, "kind"), kind) == 0;
}

static bool is_writable(const json_t *image)
{
    return is_kind(image, "disk") || is_kind(image, "nvram");
}

/* ---- Listing the images of a domain ---- */

static json_t *add_image(json_t *list, const char *name, const char *kind,
                         const char *path)
{
    json_t *image = json_pack("{s:s, s:s}", "kind", kind, "path", path);

    json_object_set_new(list, name, image);
    return image;
}

bool kmr_ctl_replica_images_source_path(const xmlNode *node,
                                        char ret_path[PATH_MAX])
{
    const xmlNode *source = kmr_xml_child(node, "source");

    return (kmr_xml_prop(source, "file", ret_path, PATH_MAX) ||
            kmr_xml_prop(source, "dev", ret_path, PATH_MAX)) &&
           ret_path[0] == '/';
}

/* Adds a disk, and each image of its backing chain as a "base". */
static bool add_disk(json_t *list, const xmlNode *disk, char *ret_why)
{
    char target[64], path[PATH_MAX], format[16];
    unsigned depth = 0;

    kmr_xml_prop(kmr_xml_child(disk, "target"), "dev", target, sizeof(target));
    if (!kmr_ctl_replica_images_source_path(disk, path) ||
        kmr_xml_child(disk, "shareable")) {
        return fail(ret_why,
                    "disk %s: disks=replicated requires a local file or block "
                    "device that is not shareable",
                    target);
    }
    if (!kmr_xml_prop(kmr_xml_child(disk, "driver"), "type", format,
                      sizeof(format))) {
        strcpy(format, "raw");
    }
    json_object_set_new(add_image(list, target, "disk", path), "format",
                        json_string(format));
    for (const xmlNode *base = kmr_xml_child(disk, "backingStore");
         kmr_ctl_replica_images_source_path(base, path);
         base = kmr_xml_child(base, "backingStore")) {
        g_autofree char *name = g_strdup_printf("%s[%u]", target, ++depth);

        add_image(list, name, "base", path);
    }
    return true;
}

/* The path is the text of <nvram>, or its <source>, or libvirt's default. */
char *kmr_ctl_replica_images_nvram(const struct kmr_domxml *dom)
{
    const xmlNode *os =
        kmr_xml_child(xmlDocGetRootElement(kmr_domxml_doc(dom)), "os");
    const xmlNode *nvram = kmr_xml_child(os, "nvram");
    g_autofree char *text = kmr_xml_text(nvram);
    char path[PATH_MAX];

    if (text && text[0] == '/') {
        return g_strdup(text);
    }
    if (kmr_ctl_replica_images_source_path(nvram, path)) {
        return g_strdup(path);
    }
    if (nvram || kmr_xml_prop_is(os, "firmware", "efi") ||
        kmr_xml_prop_is(kmr_xml_child(os, "loader"), "type", "pflash")) {
        return g_strdup_printf(NVRAM_DEFAULT, kmr_domxml_domain_name(dom));
    }
    return NULL;
}

bool kmr_ctl_replica_images_from_domain(const struct kmr_domxml *dom,
                                        json_t *list,
                                        char ret_why[KMR_IMAGE_WHY_MAX])
{
    g_autofree char *nvram = kmr_ctl_replica_images_nvram(dom);

    for (const xmlNode *disk = kmr_domxml_next_writable(dom, NULL); disk;
         disk = kmr_domxml_next_writable(dom, disk)) {
        if (!add_disk(list, disk, ret_why)) {
            return false;
        }
    }
    if (nvram) {
        add_image(list, "nvram", "nvram", nvram);
    }
    return true;
}

/* ---- Stamps ---- */

static uint64_t add_sample(uint64_t hash, int fd, off_t offset)
{
    static _Alignas(4096) char block[SAMPLE_BYTES];
    ssize_t len = pread(fd, block, sizeof(block), offset);

    return kmr_fnv1a(hash, block, (size_t)MAX(len, 0));
}

static uint64_t add_samples(uint64_t hash, int fd)
{
    off_t last = lseek(fd, 0, SEEK_END) / SAMPLE_BYTES - 1;

    for (off_t i = 0; i < SAMPLES_AT_START; i++) {
        hash = add_sample(hash, fd, i * SAMPLE_BYTES);
    }
    for (off_t i = 1; i <= SAMPLES_SPREAD; i++) {
        hash = add_sample(hash, fd, last * i / SAMPLES_SPREAD * SAMPLE_BYTES);
    }
    return hash;
}

/*
 * Stores the current stamp in `image`. With `flush`, it calls fsync(2) first:
 * QEMU's fdatasync(2) does not persist the mtime, so a power failure could
 * otherwise make the image look changed.
 */
static void take_stamp(json_t *image, struct kmr_imagestat status, bool flush)
{
    int fd = kmr_safepath_open(kmr_json_string(image, "path"),
                               O_RDONLY | O_NONBLOCK |
                                   (status.device ? O_DIRECT : 0));

    if (fd >= 0) {
        if (flush) {
            fsync(fd);
        }
        if (status.device) {
            status.stamp = add_samples(status.stamp, fd);
        }
        close(fd);
    }
    kmr_json_set_u64(image, "id", status.id);
    kmr_json_set_u64(image, "stamp", status.stamp);
    kmr_json_set_u64(image, "mtime", status.mtime_ns);
    json_object_del(image, "crashed");
    json_object_del(image, "moved");
}

uint64_t kmr_ctl_replica_images_stamp(const char *path)
{
    json_auto_t *image = json_pack("{s:s}", "path", path);

    take_stamp(image, kmr_imagewatch_stat(path), true);
    return kmr_json_u64(image, "stamp");
}

/*
 * Returns true if the path still refers to the recorded file. An id of 0
 * matches any file, because libvirt creates the NVRAM file after the replica is
 * opened.
 */
static bool is_same_file(const json_t *image, struct kmr_imagestat status)
{
    uint64_t id = kmr_json_u64(image, "id");

    return id == status.id || id == 0;
}

void kmr_ctl_replica_images_refresh(json_t *recorded)
{
    const char *name;
    json_t *image;

    json_object_foreach(recorded, name, image) {
        struct kmr_imagestat status =
            kmr_imagewatch_stat(kmr_json_string(image, "path"));

        if (is_writable(image) && is_same_file(image, status) &&
            status.mtime_ns != kmr_json_u64(image, "mtime")) {
            take_stamp(image, status, true);
        }
    }
}

/* Returns true for a disk that `list` lacks, and for its backing images. */
static bool lacks_disk(const json_t *list, const char *name,
                       const json_t *image)
{
    g_autofree char *target = g_strndup(name, strcspn(name, "["));

    return (is_kind(image, "disk") || is_kind(image, "base")) &&
           !is_kind(json_object_get(list, target), "disk");
}

void kmr_ctl_replica_images_follow(json_t *recorded, json_t *live)
{
    json_auto_t *before = json_copy(recorded);
    const char *name;
    json_t *image;

    json_object_foreach(recorded, name, image) {
        if (lacks_disk(live, name, image)) {
            /* The stamp stays, because the XML may still name the disk. */
            json_object_update_new(image, json_pack("{s:s, s:s}", "kind",
                                                    "dropped", "path", ""));
            json_object_del(image, "id");
        }
    }
    json_object_foreach(live, name, image) {
        if (lacks_disk(before, name, image)) {
            take_stamp(image,
                       kmr_imagewatch_stat(kmr_json_string(image, "path")),
                       true);
            json_object_set(recorded, name, image);
        }
    }
}

/*
 * With async-teardown, a killed QEMU's writes can complete after its exit. Its
 * lock on the image lasts as long as they do.
 */
static void wait_for_late_writes(json_t *recorded)
{
    uint64_t until_ms = kmr_now_ms() + LATE_WRITE_TIMEOUT_MS;
    char why[KMR_IMAGE_WHY_MAX];
    struct kmr_image content;
    const char *name;
    json_t *image;

    json_object_foreach(recorded, name, image) {
        while (is_kind(image, "disk") && kmr_now_ms() < until_ms &&
               kmr_image_inspect(kmr_json_string(image, "path"),
                                 kmr_json_string(image, "format"), 0, &content,
                                 why) == 0 &&
               content.in_use) {
            g_usleep(LATE_WRITE_POLL_US);
        }
    }
}

void kmr_ctl_replica_images_close(json_t *recorded)
{
    const char *name;
    json_t *image;

    wait_for_late_writes(recorded);
    json_object_foreach(recorded, name, image) {
        struct kmr_imagestat status =
            kmr_imagewatch_stat(kmr_json_string(image, "path"));

        if (!is_writable(image)) {
            continue;
        }
        if (is_same_file(image, status)) {
            take_stamp(image, status, true);
        } else {
            /*
             * The image has left its path. If it returns unmodified,
             * kmr_ctl_replica_images_recover_stamps() stamps it.
             */
            json_object_del(image, "stamp");
            kmr_json_set_u64(image, "moved", kmr_wall_us() * 1000);
        }
    }
}

void kmr_ctl_replica_images_mark_crashed(json_t *recorded, uint64_t until_ns)
{
    const char *name;
    json_t *image;

    json_object_foreach(recorded, name, image) {
        if (is_writable(image)) {
            /* A backup from before QEMU's start would match the old stamp. */
            json_object_del(image, "stamp");
            kmr_json_set_u64(image, "crashed", until_ns);
        }
    }
}

void kmr_ctl_replica_images_recover_stamps(json_t *recorded)
{
    const char *name;
    json_t *image;

    json_object_foreach(recorded, name, image) {
        struct kmr_imagestat status =
            kmr_imagewatch_stat(kmr_json_string(image, "path"));

        /*
         * The content is QEMU's if the file was neither replaced nor rolled
         * back to an earlier mtime, and last changed while QEMU could still
         * write. A rename changes the ctime, so a moved image is judged by its
         * mtime. An absent "crashed" or "moved" is 0, and never matches.
         */
        if (is_same_file(image, status) &&
            status.mtime_ns >= kmr_json_u64(image, "mtime") &&
            (status.ctime_ns < kmr_json_u64(image, "crashed") ||
             status.mtime_ns < kmr_json_u64(image, "moved"))) {
            take_stamp(image, status, true);
        }
    }
}

/* ---- Inspection ---- */

static bool is_unchanged(const json_t *image, const json_t *before)
{
    return json_equal(json_object_get(image, "stamp"),
                      json_object_get(before, "stamp")) ||
           (is_kind(image, "base") &&
            kmr_ctl_digest_equal(kmr_json_u64(image, "stamp"),
                                 kmr_json_u64(before, "stamp")));
}

/* Compares `image` with its record `before`, which is NULL for a new image. */
static enum kmr_images classify(const json_t *image, const json_t *before,
                                bool empty)
{
    /* The other replicas lack the last writes to a disk that was detached. */
    if (!before ||
        (is_kind(before, "dropped") && is_unchanged(image, before))) {
        return empty ? KMR_IMAGES_ADDED : KMR_IMAGES_EXTENDED;
    }
    if (is_unchanged(image, before)) {
        return KMR_IMAGES_INTACT;
    }
    return empty ? KMR_IMAGES_EMPTIED : KMR_IMAGES_CHANGED;
}

/* Validates a disk image, and determines whether it is empty. */
static bool scan(json_t *image, const json_t *before, bool exclusive,
                 bool *ret_empty, char *ret_why)
{
    const char *path = kmr_json_string(image, "path");
    bool blank = kmr_ctl_lvm_is_blank(kmr_json_u64(image, "stamp"));
    struct kmr_image content;

    if (kmr_image_inspect(path, kmr_json_string(image, "format"),
                          blank || is_unchanged(image, before)
                              ? SCAN_UNCHANGED_TIMEOUT_MS
                              : SCAN_TIMEOUT_MS,
                          &content, ret_why) != 0) {
        return false;
    }
    *ret_empty = blank || content.data == KMR_IMAGE_EMPTY;
    if (content.in_use) {
        json_object_set_new(image, "in_use", json_true());
    }
    return !(exclusive && content.in_use) ||
           fail(ret_why, "%s is in use by another process", path);
}

static bool has_dropped_disk(const json_t *found, json_t *recorded)
{
    const char *name;
    json_t *image;

    json_object_foreach(recorded, name, image) {
        if (is_kind(image, "disk") && !json_object_get(found, name)) {
            return true;
        }
    }
    return false;
}

/*
 * Stamps each image, scans it for data if it is a disk, and compares it with
 * its record. `now` accumulates the results: the replica is empty if all disks
 * are, and its stamp is a hash of the host name and of all stamps.
 */
bool kmr_ctl_replica_images_inspect(json_t *found, json_t *recorded,
                                    bool exclusive, struct kmr_replica *replica,
                                    char ret_why[KMR_IMAGE_WHY_MAX])
{
    const char *host = g_get_host_name(), *name;
    struct kmr_replica now = { .meta = replica->meta,
                               .defined_vm = replica->defined_vm,
                               .images = KMR_IMAGES_INTACT,
                               .empty = true,
                               .stamp = kmr_fnv1a(KMR_FNV1A_INIT, host,
                                                  strlen(host)) };
    json_t *image;

    json_object_foreach(found, name, image) {
        const char *path = kmr_json_string(image, "path");
        const json_t *before = json_object_get(recorded, name);
        struct kmr_imagestat status = kmr_imagewatch_stat(path);
        /* A missing file (id 0) is empty. For a disk, scan() decides below. */
        bool empty = status.id == 0;
        enum kmr_images state;
        uint64_t hash;

        /* Only the NVRAM file may be missing, because libvirt creates it. */
        if (empty && !is_kind(image, "nvram")) {
            return fail(ret_why,
                        "disk %s: %s: %s; if another node has the data, "
                        "run: kemarictl provision --all",
                        name, path, strerror(errno));
        }
        take_stamp(image, status, exclusive);
        if (is_kind(image, "disk")) {
            if (!scan(image, before, exclusive, &empty, ret_why)) {
                return false;
            }
            now.has_disks = true;
            now.empty &= empty;
            json_object_set_new(image, "empty", json_boolean(empty));
        } else if (is_kind(image, "base") && json_object_size(recorded) > 0) {
            /* `qemu-img commit` leaves an empty overlay on the VM's data. */
            now.empty &= is_unchanged(image, before);
        }
        state = classify(image, before, empty);
        /* A new disk in the place of an old one is a replaced image. */
        if (!before && has_dropped_disk(found, recorded)) {
            state = empty ? KMR_IMAGES_EMPTIED : KMR_IMAGES_CHANGED;
        }
        /* No resync writes to a base, so a new disk's overlay decides. */
        if (is_kind(image, "base") && lacks_disk(recorded, name, image)) {
            state = KMR_IMAGES_ADDED;
        }
        /* The replica gets the most severe state of its images. */
        if (state > now.images) {
            now.images = (uint8_t)state;
            kmr_text_set(ret_why, KMR_IMAGE_WHY_MAX, path);
        }
        hash = kmr_json_u64(image, "stamp");
        now.stamp = kmr_fnv1a(now.stamp, &hash, sizeof(hash));
        now.written_s = MAX(now.written_s, status.mtime_ns / 1000000000);
    }
    *replica = now;
    return true;
}

void kmr_ctl_replica_images_keep_dropped(json_t *found, json_t *recorded)
{
    const char *name;
    json_t *image;

    json_object_foreach(recorded, name, image) {
        if ((is_kind(image, "disk") || is_kind(image, "dropped")) &&
            !json_object_get(found, name)) {
            add_image(found, name, "dropped", "");
        }
    }
}

/*
 * Returns the bytes by which a resync will grow the image `name`, or 0 if it is
 * not a file on the file system `device`.
 */
static uint64_t growth_bytes(const char *name, const json_t *image,
                             const char *sizes, dev_t device)
{
    g_autofree char *key = g_strdup_printf(",%s=", name);
    const char *entry = strstr(sizes, key);
    uint64_t bytes = entry ? strtoull(entry + strlen(key), NULL, 10) : 0;
    struct stat status;

    if (stat(kmr_json_string(image, "path"), &status) != 0 ||
        !S_ISREG(status.st_mode) || status.st_dev != device) {
        return 0;
    }
    return bytes - MIN(bytes, (uint64_t)status.st_blocks * 512);
}

bool kmr_ctl_replica_images_fit(json_t *found, const char *sizes,
                                char ret_why[KMR_IMAGE_WHY_MAX])
{
    const char *name, *other_name;
    json_t *image, *other;

    json_object_foreach(found, name, image) {
        const char *path = kmr_json_string(image, "path");
        uint64_t needed = 0, available;
        struct stat status;
        struct statvfs fs;
        g_autofree char *key = g_strdup_printf(",%s=", name);

        /* A resync would skip this disk, but then count it as up to date. */
        if (json_is_false(json_object_get(image, "empty")) &&
            !strstr(sizes, key)) {
            return fail(ret_why,
                        "disk %s has data here, and the primary has no such "
                        "disk; the XML files have to name the same disks",
                        name);
        }
        if (stat(path, &status) != 0 || statvfs(path, &fs) != 0) {
            continue;
        }
        /* All images on this file system share its free space. */
        json_object_foreach(found, other_name, other) {
            needed += growth_bytes(other_name, other, sizes, status.st_dev);
        }
        available = (uint64_t)fs.f_bavail * fs.f_frsize;
        if (needed > available) {
            return fail(ret_why,
                        "disk %s: not enough space for %s: it needs %" PRIu64
                        " MiB more, and "
                        "%" PRIu64 " MiB are free",
                        name, path, (needed >> 20) + 1, available >> 20);
        }
    }
    return true;
}
