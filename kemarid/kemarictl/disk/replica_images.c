/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lists the images of a replica, and stamps them. See replica_images.h. */
#include "kemarictl/disk/replica_images.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "common/clock.h"
#include "common/file.h"
#include "common/safepath.h"
#include "core/text.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/scratch.h"
#include "state/replicajson.h"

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

/* ---- Lists ---- */

struct kmr_ctl_image *kmr_ctl_replica_images_find(struct kmr_ctl_image *list,
                                                  const char *name)
{
    while (list && strcmp(list->name, name) != 0) {
        list = list->next;
    }
    return list;
}

/* Appends `image`, or replaces the one with its name. */
static void put(struct kmr_ctl_image **list, struct kmr_ctl_image image)
{
    while (*list && strcmp((*list)->name, image.name) != 0) {
        list = &(*list)->next;
    }
    if (!*list) {
        *list = KMR_CTL_NEW(struct kmr_ctl_image);
    }
    image.next = (*list)->next;
    **list = image;
}

static struct kmr_ctl_image new_image(const char *name,
                                      enum kmr_ctl_image_kind kind,
                                      const char *path)
{
    return (struct kmr_ctl_image){
        .name = name, .kind = kind, .path = path, .format = "", .identity = ""
    };
}

static bool is_local(const struct kmr_ctl_disk *disk)
{
    return disk && disk->path && disk->path[0] == '/';
}

kmr_err kmr_ctl_replica_images_of(const struct kmr_ctl_domain *domain,
                                  struct kmr_ctl_image **ret_list)
{
    struct kmr_ctl_image *list = NULL;

    KMR_CTL_EACH_WRITABLE(disk, domain) {
        struct kmr_ctl_image top =
            new_image(disk->target, KMR_CTL_IMAGE_DISK, disk->path);
        unsigned depth = 0;

        if (!is_local(disk) || kmr_xml_child(disk->element, "shareable")) {
            return kmr_ctl_fail(-EINVAL,
                                "disk %s: disks=replicated requires a local "
                                "file or block device that is not shareable",
                                disk->target);
        }
        top.format = disk->format;
        put(&list, top);
        for (const struct kmr_ctl_disk *base = disk->backing; is_local(base);
             base = base->backing) {
            const char *name = kmr_ctl_text("%s[%u]", disk->target, ++depth);

            put(&list, new_image(name, KMR_CTL_IMAGE_BASE, base->path));
        }
    }
    if (domain->nvram) {
        put(&list, new_image("nvram", KMR_CTL_IMAGE_NVRAM, domain->nvram));
    }
    *ret_list = list;
    return 0;
}

bool kmr_ctl_replica_images_lack_disk(struct kmr_ctl_image *list,
                                      const struct kmr_ctl_image *image)
{
    g_autofree char *target = g_strndup(image->name, strcspn(image->name, "["));
    const struct kmr_ctl_image *disk =
        kmr_ctl_replica_images_find(list, target);

    return (image->kind == KMR_CTL_IMAGE_DISK ||
            image->kind == KMR_CTL_IMAGE_BASE) &&
           (!disk || disk->kind != KMR_CTL_IMAGE_DISK);
}

void kmr_ctl_replica_images_keep_dropped(struct kmr_ctl_image **found,
                                         struct kmr_ctl_image *recorded)
{
    KMR_CTL_EACH_IMAGE(image, recorded) {
        if ((image->kind == KMR_CTL_IMAGE_DISK ||
             image->kind == KMR_CTL_IMAGE_DROPPED) &&
            !kmr_ctl_replica_images_find(*found, image->name)) {
            put(found, new_image(image->name, KMR_CTL_IMAGE_DROPPED, ""));
        }
    }
}

/* ---- The stored form ---- */

static const char *const kinds[] = {
    [KMR_CTL_IMAGE_DROPPED] = "dropped",
    [KMR_CTL_IMAGE_DISK] = "disk",
    [KMR_CTL_IMAGE_BASE] = "base",
    [KMR_CTL_IMAGE_NVRAM] = "nvram",
};

static const char *read_text(const json_t *json, const char *key)
{
    return kmr_ctl_text("%s", kmr_ctl_json_str(json, key));
}

struct kmr_ctl_image *kmr_ctl_replica_images_read(json_t *object)
{
    struct kmr_ctl_image *list = NULL;
    const char *name;
    json_t *json;

    json_object_foreach(object, name, json) {
        struct kmr_ctl_image image = {
            .name = kmr_ctl_text("%s", name),
            .path = read_text(json, "path"),
            .format = read_text(json, "format"),
            .identity = read_text(json, "identity"),
            .id = kmr_json_u64(json, "id"),
            .stamped = json_object_get(json, "stamp"),
            .stamp = kmr_json_u64(json, "stamp"),
            .mtime_ns = kmr_json_u64(json, "mtime"),
            .crashed_ns = kmr_json_u64(json, "crashed"),
            .moved_ns = kmr_json_u64(json, "moved"),
            .empty = kmr_ctl_json_bool(json, "empty"),
        };

        for (unsigned kind = 0; kind < G_N_ELEMENTS(kinds); kind++) {
            if (kmr_ctl_json_is(json, "kind", kinds[kind])) {
                image.kind = kind;
            }
        }
        put(&list, image);
    }
    return list;
}

static void write_nonzero(json_t *json, const char *key, uint64_t value)
{
    if (value != 0) {
        kmr_json_set_u64(json, key, value);
    }
}

json_t *kmr_ctl_replica_images_write(struct kmr_ctl_image *list)
{
    json_t *object = json_object();

    KMR_CTL_EACH_IMAGE(image, list) {
        json_t *json =
            json_pack("{s:s, s:s, s:s*, s:s*}", "kind", kinds[image->kind],
                      "path", image->path, "format",
                      *image->format ? image->format : NULL, "identity",
                      *image->identity ? image->identity : NULL);

        write_nonzero(json, "id", image->id);
        if (image->stamped) {
            kmr_json_set_u64(json, "stamp", image->stamp);
        }
        write_nonzero(json, "mtime", image->mtime_ns);
        write_nonzero(json, "crashed", image->crashed_ns);
        write_nonzero(json, "moved", image->moved_ns);
        if (image->kind == KMR_CTL_IMAGE_DISK) {
            json_object_set_new(json, "empty", json_boolean(image->empty));
        }
        json_object_set_new(object, image->name, json);
    }
    return object;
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

void kmr_ctl_replica_images_stamp_at(struct kmr_ctl_image *image,
                                     const char *path,
                                     struct kmr_imagestat status, bool flush)
{
    KMR_CTL_FD_AUTO int fd =
        kmr_safepath_open(path, O_RDONLY | O_NONBLOCK |
                                    (status.device ? O_DIRECT : 0));
    g_autofree char *identity = kmr_imagewatch_identity(path);

    if (fd >= 0 && flush) {
        fsync(fd);
    }
    image->id = status.id;
    /* A device chooses its own identifier, and JSON must be UTF-8. */
    image->identity = kmr_ctl_keep(g_utf8_make_valid(identity, -1), g_free);
    image->stamped = true;
    image->stamp =
        fd >= 0 && status.device ? add_samples(status.stamp, fd) : status.stamp;
    image->mtime_ns = status.mtime_ns;
    image->crashed_ns = image->moved_ns = 0;
}

static void stamp(struct kmr_ctl_image *image, struct kmr_imagestat status)
{
    kmr_ctl_replica_images_stamp_at(image, image->path, status, true);
}

uint64_t kmr_ctl_replica_images_stamp(const char *path)
{
    struct kmr_ctl_image image = { .path = path };

    stamp(&image, kmr_imagewatch_stat(path));
    return image.stamp;
}

uint64_t kmr_ctl_replica_images_hash(struct kmr_ctl_image *list, uint64_t hash)
{
    KMR_CTL_EACH_IMAGE(image, list) {
        hash = kmr_fnv1a(hash, &image->stamp, sizeof(image->stamp));
    }
    return hash;
}

static bool is_writable(const struct kmr_ctl_image *image)
{
    return image->kind == KMR_CTL_IMAGE_DISK ||
           image->kind == KMR_CTL_IMAGE_NVRAM;
}

/*
 * Returns true if `status` is that of the recorded file. An id of 0 matches any
 * file, because libvirt creates the NVRAM file after the replica is opened.
 */
static bool is_same_file(const struct kmr_ctl_image *image,
                         struct kmr_imagestat status)
{
    return image->id == status.id || image->id == 0;
}

const char *kmr_ctl_replica_images_locate(const struct kmr_ctl_image *image)
{
    g_autofree char *directory = g_path_get_dirname(image->path);
    g_auto(GStrv) names = NULL;

    if (is_same_file(image, kmr_imagewatch_stat(image->path))) {
        return image->path;
    }
    names = kmr_file_list("%s", directory);
    for (char **name = names; *name; name++) {
        g_autofree char *path = g_build_filename(directory, *name, NULL);

        if (kmr_imagewatch_stat(path).id == image->id &&
            g_utf8_validate(path, -1, NULL)) {
            return kmr_ctl_text("%s", path);
        }
    }
    return NULL;
}

void kmr_ctl_replica_images_refresh(struct kmr_ctl_image *recorded)
{
    KMR_CTL_EACH_IMAGE(image, recorded) {
        struct kmr_imagestat status = kmr_imagewatch_stat(image->path);

        if (is_writable(image) && is_same_file(image, status) &&
            status.mtime_ns != image->mtime_ns) {
            stamp(image, status);
        }
    }
}

void kmr_ctl_replica_images_follow(struct kmr_ctl_image **recorded,
                                   struct kmr_ctl_image *live)
{
    struct kmr_ctl_image *attached = NULL;

    KMR_CTL_EACH_IMAGE(image, live) {
        if (kmr_ctl_replica_images_lack_disk(*recorded, image)) {
            stamp(image, kmr_imagewatch_stat(image->path));
            put(&attached, *image);
        }
    }
    KMR_CTL_EACH_IMAGE(image, *recorded) {
        if (kmr_ctl_replica_images_lack_disk(live, image)) {
            /* The stamp stays, because the XML may still name the disk. */
            image->kind = KMR_CTL_IMAGE_DROPPED;
            image->path = "";
            image->id = 0;
        }
    }
    KMR_CTL_EACH_IMAGE(image, attached) {
        put(recorded, *image);
    }
}

static bool is_locked(const struct kmr_ctl_image *image)
{
    char error[KMR_IMAGE_WHY_MAX];
    struct kmr_image content;

    return image->kind == KMR_CTL_IMAGE_DISK &&
           kmr_image_inspect(image->path, image->format, 0, &content, error) ==
               0 &&
           content.in_use;
}

/*
 * With async-teardown, a killed QEMU's writes can complete after its exit. Its
 * lock on the image lasts as long as they do.
 */
static void wait_for_late_writes(struct kmr_ctl_image *recorded)
{
    uint64_t until_ms = kmr_now_ms() + LATE_WRITE_TIMEOUT_MS;

    KMR_CTL_EACH_IMAGE(image, recorded) {
        while (kmr_now_ms() < until_ms && is_locked(image)) {
            g_usleep(LATE_WRITE_POLL_US);
        }
    }
}

void kmr_ctl_replica_images_close(struct kmr_ctl_image *recorded)
{
    wait_for_late_writes(recorded);
    KMR_CTL_EACH_IMAGE(image, recorded) {
        struct kmr_imagestat status = kmr_imagewatch_stat(image->path);

        if (!is_writable(image)) {
            continue;
        }
        if (is_same_file(image, status)) {
            stamp(image, status);
        } else {
            /* kmr_ctl_replica_images_recover_stamps() may find it again. */
            image->stamped = false;
            image->moved_ns = kmr_wall_us() * 1000;
        }
    }
}

void kmr_ctl_replica_images_mark_crashed(struct kmr_ctl_image *recorded,
                                         uint64_t until_ns)
{
    KMR_CTL_EACH_IMAGE(image, recorded) {
        if (is_writable(image)) {
            /* A backup from before QEMU's start would match the old stamp. */
            image->stamped = false;
            image->crashed_ns = until_ns;
        }
    }
}

void kmr_ctl_replica_images_recover_stamps(struct kmr_ctl_image *recorded)
{
    KMR_CTL_EACH_IMAGE(image, recorded) {
        const char *path = image->crashed_ns || image->moved_ns
                               ? kmr_ctl_replica_images_locate(image)
                               : NULL;
        struct kmr_imagestat status;

        if (!path) {
            continue;
        }
        /*
         * The content is QEMU's if the file was not rolled back to an earlier
         * mtime, and last changed while QEMU could still write. A rename
         * changes the ctime, so a moved image is judged by its mtime.
         */
        status = kmr_imagewatch_stat(path);
        if (is_same_file(image, status) && status.mtime_ns >= image->mtime_ns &&
            (status.ctime_ns < image->crashed_ns ||
             status.mtime_ns < image->moved_ns)) {
            kmr_ctl_replica_images_stamp_at(image, path, status, true);
        }
    }
}
