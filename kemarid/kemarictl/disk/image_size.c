/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Measures and grows the images of a replica. See image_size.h. */
#include "kemarictl/disk/image_size.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>

#include "common/safepath.h"
#include "kemarictl/disk/image_tool.h"
#include "kemarictl/disk/lvm.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/free_space.h"
#include "kemarictl/util/scratch.h"

#define ALLOCATED ""
#define VIRTUAL ":size"

/* Returns the digits of the image's ALLOCATED or VIRTUAL size, or NULL. */
static const char *find_size(const char *sizes,
                             const struct kmr_ctl_image *image,
                             const char *which)
{
    const char *key = kmr_ctl_text(",%s%s=", image->name, which);
    const char *entry = strstr(sizes, key);

    return entry ? entry + strlen(key) : NULL;
}

static uint64_t bytes_in(const char *sizes, const struct kmr_ctl_image *image,
                         const char *which)
{
    const char *digits = find_size(sizes, image, which);

    return digits ? g_ascii_strtoull(digits, NULL, 10) : 0;
}

/* Returns true if `path` leads to the regular file that `image` records. */
static bool is_recorded_file(const struct kmr_ctl_image *image,
                             const char *path)
{
    struct kmr_imagestat status = kmr_imagewatch_stat(path);

    return !status.device && status.id == image->id;
}

/* Returns true if `image` is raw, and still the recorded logical volume. */
static bool is_recorded_volume(const struct kmr_ctl_image *image)
{
    return strcmp(image->format, "raw") == 0 &&
           kmr_ctl_lvm_is_volume(image->path) &&
           kmr_imagewatch_stat(image->path).id == image->id;
}

/* Returns the virtual size of a disk that can grow, and 0 for anything else. */
static uint64_t virtual_bytes(const struct kmr_ctl_image *image)
{
    struct kmr_image content = { 0 };

    if (image->kind == KMR_CTL_IMAGE_DISK &&
        (is_recorded_file(image, image->path) || is_recorded_volume(image))) {
        QUIETLY(kmr_ctl_chain_inspect(image->path, image->format, 0, &content));
    }
    return content.virtual_bytes;
}

const char *kmr_ctl_image_size_measure(struct kmr_ctl_image *images)
{
    const char *sizes = "";

    KMR_CTL_EACH_IMAGE(image, images) {
        uint64_t bytes = virtual_bytes(image);

        if (bytes != 0) {
            sizes = kmr_ctl_text("%s,%s" VIRTUAL "=%" PRIu64, sizes,
                                 image->name, bytes);
        }
    }
    return sizes;
}

/* Returns by how much a resync will grow the files on the file system. */
static uint64_t growth_bytes(struct kmr_ctl_image *images, const char *sizes,
                             dev_t device)
{
    uint64_t total = 0;

    KMR_CTL_EACH_IMAGE(image, images) {
        uint64_t bytes = bytes_in(sizes, image, ALLOCATED);
        struct stat file;

        if (stat(image->path, &file) == 0 && S_ISREG(file.st_mode) &&
            file.st_dev == device) {
            total += bytes - MIN(bytes, (uint64_t)file.st_blocks * 512);
        }
    }
    return total;
}

kmr_err kmr_ctl_image_size_check_room(struct kmr_ctl_image *images,
                                      const char *sizes)
{
    KMR_CTL_EACH_IMAGE(image, images) {
        struct kmr_ctl_free_space space;
        uint64_t needed;

        /* A resync would skip this disk, but then count it as up to date. */
        if (image->kind == KMR_CTL_IMAGE_DISK && !image->empty &&
            !find_size(sizes, image, ALLOCATED)) {
            return kmr_ctl_fail(
                -EINVAL,
                "disk %s has data here, and the primary has no such "
                "disk; the XML files have to name the same disks",
                image->name);
        }
        if (QUIETLY(kmr_ctl_free_space_get(image->path, &space)) != 0) {
            continue;
        }
        needed = growth_bytes(images, sizes, space.device);
        if (needed > space.bytes) {
            return kmr_ctl_fail(
                -ENOSPC,
                "disk %s: not enough space for %s: it needs %" PRIu64
                " MiB more, and %" PRIu64 " MiB are free",
                image->name, image->path, (needed >> 20) + 1,
                space.bytes >> 20);
        }
    }
    return 0;
}

static kmr_err resize(const struct kmr_ctl_image *image, uint64_t bytes)
{
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *file = NULL;

    if (is_recorded_volume(image)) {
        return kmr_ctl_lvm_extend(image->path, bytes);
    }
    file = kmr_ctl_chain_new(kmr_safepath_open(image->path, O_PATH),
                             image->path, image->format);
    if (!is_recorded_file(image, KMR_CTL_FD_PATH(file->fd))) {
        return kmr_ctl_fail(-ESTALE, "the file was replaced");
    }
    return kmr_ctl_image_tool_resize(file, bytes);
}

kmr_err kmr_ctl_image_size_grow(struct kmr_ctl_image *images, const char *sizes)
{
    KMR_CTL_EACH_IMAGE(image, images) {
        uint64_t wanted = bytes_in(sizes, image, VIRTUAL);
        uint64_t bytes = wanted ? virtual_bytes(image) : 0;

        if (bytes != 0 && bytes < wanted) {
            TRY(kmr_ctl_error_prefix(resize(image, wanted),
                                     "disk %s: cannot grow %s: ", image->name,
                                     image->path));
        }
    }
    return 0;
}
