/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Restores one image of a VM from a backup; see restore_image.h. */
#include "kemarictl/disk/restore_image.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <glib.h>

#include "common/file.h"
#include "common/safepath.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/disk_copy.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/free_space.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/disk/replica_images.h"
#include "storage/image.h"

#define UNPACKED_SUFFIX ".kemari-restore"
#define MEASURE_TIMEOUT_MS 600000u

struct kmr_ctl_restore_image {
    const xmlNode *disk; /* NULL for the UEFI variables */
    enum kmr_ctl_storage storage;
    char target[64], format[16];
    char *source, *path;
    char *unpacked;    /* the new file, once it exists */
    bool in_place;     /* `path` is overwritten, and not renamed. */
    char *shared_file; /* the name of `fd`, or NULL */
    int fd;            /* the file that is overwritten */
    uint64_t bytes;    /* the virtual size after the restore */
    uint64_t room;     /* the size of a block device or an NBD export */
};

static int fail(const char *verb, const char *path, int err, char **ret_error)
{
    return kmr_ctl_error_set(ret_error, err, "cannot %s %s: %s", verb, path,
                             err == -ELOOP ? KMR_SAFEPATH_REFUSED
                                           : strerror(-err));
}

static bool is_device(const struct kmr_ctl_restore_image *image)
{
    return image->in_place && !image->shared_file;
}

static const char *in_place_path(const struct kmr_ctl_restore_image *image)
{
    return image->shared_file ? image->shared_file : image->path;
}

static bool is_raw(const struct kmr_ctl_restore_image *image)
{
    return strcmp(image->format, "raw") == 0;
}

char *kmr_ctl_restore_image_location(const xmlNode *layer)
{
    const xmlNode *source = kmr_xml_child(layer, "source");
    const xmlNode *server = kmr_xml_child(source, "host");
    char name[PATH_MAX], host[256], port[8];

    if (kmr_ctl_replica_images_source_path(layer, name)) {
        return g_strdup(name);
    }
    if (!kmr_xml_prop_is(source, "protocol", "nbd") ||
        !kmr_xml_prop(server, "name", host, sizeof(host))) {
        return NULL;
    }
    name[0] = '/';
    kmr_xml_prop(source, "name", name + 1, sizeof(name) - 1);
    return g_uri_join(G_URI_FLAGS_NONE, "nbd", NULL, host,
                      kmr_xml_prop(server, "port", port, sizeof(port))
                          ? (int)g_ascii_strtoll(port, NULL, 10)
                          : -1,
                      name, NULL, NULL);
}

/*
 * Returns a name of `fd` for other programs. QEMU's user might replace the
 * file's own name with a link to a file of the host.
 */
static char *name_of(int fd)
{
    return g_strdup_printf("/proc/%d/fd/%d", getpid(), fd);
}

/* Resolves a local path, and reads its sizes. A file may be lost or damaged. */
static int inspect_path(struct kmr_ctl_restore_image *image, char **ret_error)
{
    int fd = kmr_safepath_open(image->path, O_RDONLY | O_NONBLOCK);
    g_autofree char *link = name_of(fd);
    char why[KMR_IMAGE_WHY_MAX];
    struct kmr_image present;
    struct stat status;

    if (fd < 0) {
        return fd == -ENOENT && kmr_xml_find(image->disk, "source[@file]")
                   ? 0
                   : fail("open", image->path, fd, ret_error);
    }
    image->in_place = fstat(fd, &status) == 0 && S_ISBLK(status.st_mode);
    image->room = (uint64_t)lseek(fd, 0, SEEK_END);
    g_free(image->path);
    image->path = g_file_read_link(link, NULL);
    if (image->in_place || image->storage == KMR_CTL_STORAGE_REPLICATED) {
        close(fd);
    } else {
        image->in_place = true;
        image->shared_file = g_steal_pointer(&link);
        image->fd = fd;
    }
    /* A disk that has grown keeps its size, which the other replicas have. */
    if (kmr_image_inspect(image->path, image->format, 0, &present, why) == 0) {
        image->bytes = MAX(image->bytes, present.virtual_bytes);
    }
    return 0;
}

static int inspect(struct kmr_ctl_restore_image *image, char **ret_error)
{
    const struct kmr_ctl_disk source = { .path = image->source,
                                         .format = "qcow2" };
    const struct kmr_ctl_disk export = { .path = image->path, .format = "raw" };
    int err;

    if (!image->path) {
        return kmr_ctl_error_set(
            ret_error, -ENOTSUP,
            "disk %s is not a file, a block device or an NBD export",
            image->target);
    }
    if ((err = kmr_ctl_disk_copy_size(&source, &image->bytes, ret_error))) {
        return err;
    }
    image->in_place = image->path[0] != '/';
    err = image->in_place
              ? kmr_ctl_disk_copy_size(&export, &image->room, ret_error)
              : inspect_path(image, ret_error);
    if (!err && is_device(image) && image->room < image->bytes) {
        return kmr_ctl_error_set(ret_error, -ENOSPC,
                                 "disk %s needs %" PRIu64
                                 " bytes, but %s has only %" PRIu64
                                 "; enlarge it",
                                 image->target, image->bytes, image->path,
                                 image->room);
    }
    return err;
}

int kmr_ctl_restore_image_disk(const xmlNode *disk,
                               enum kmr_ctl_storage storage, const char *source,
                               struct kmr_ctl_restore_image **ret_image,
                               char **ret_error)
{
    struct kmr_ctl_restore_image *image =
        g_new0(struct kmr_ctl_restore_image, 1);
    int err;

    image->disk = disk;
    image->storage = storage;
    image->source = g_strdup(source);
    image->path = kmr_ctl_restore_image_location(disk);
    kmr_xml_prop(kmr_xml_child(disk, "target"), "dev", image->target,
                 sizeof(image->target));
    if (!kmr_xml_prop(kmr_xml_child(disk, "driver"), "type", image->format,
                      sizeof(image->format))) {
        strcpy(image->format, "raw");
    }
    if ((err = inspect(image, ret_error))) {
        kmr_ctl_restore_image_free(image);
        return err;
    }
    *ret_image = image;
    return 0;
}

struct kmr_ctl_restore_image *kmr_ctl_restore_image_nvram(const char *path,
                                                          const char *source)
{
    struct kmr_ctl_restore_image image = { .source = g_strdup(source),
                                           .path = g_strdup(path) };

    return g_memdup2(&image, sizeof(image));
}

const char *kmr_ctl_restore_image_path(
    const struct kmr_ctl_restore_image *image)
{
    return image->path;
}

/*
 * Writes the backup's data to `path`. QEMU puts the backing image of the XML
 * under any image, so the result must be an overlay on it.
 */
static int write_disk(const struct kmr_ctl_restore_image *image,
                      const char *path, char **ret_error)
{
    const xmlNode *below = kmr_xml_child(image->disk, "backingStore");
    g_autofree char *label = g_strconcat("unpacking ", image->target, NULL);
    g_autofree char *base = kmr_ctl_restore_image_location(below),
                    *error = NULL;
    char format[16];
    const struct kmr_ctl_disk source = { .path = image->source,
                                         .format = "qcow2" };
    const struct kmr_ctl_disk backing = { .path = base, .format = format };
    const struct kmr_ctl_disk target = { .path = path,
                                         .format = image->format };
    int err = 0;

    kmr_xml_prop(kmr_xml_child(below, "format"), "type", format,
                 sizeof(format));
    if (!is_device(image) || !is_raw(image)) {
        err = kmr_ctl_disk_copy_create(&target, image->bytes,
                                       base ? &backing : NULL, &error);
    }
    err = err ? err : kmr_ctl_disk_copy(&source, &target, label, &error);
    return err ? kmr_ctl_error_set(ret_error, err,
                                   "cannot unpack the new %s: %s", image->path,
                                   error)
               : 0;
}

/* Checks that the data fits into the file `path`, in place of its content. */
static int check_space(const struct kmr_ctl_restore_image *image,
                       const char *path, char **ret_error)
{
    g_autofree char *out = NULL;
    json_auto_t *sizes = NULL;
    uint64_t needed;
    struct stat old;
    int err = kmr_ctl_program_run(KMR_ARGV("qemu-img", "measure",
                                           "--output=json", "-f", "qcow2", "-O",
                                           "qcow2", image->source),
                                  NULL, MEASURE_TIMEOUT_MS, &out, ret_error);

    if (err || stat(path, &old) != 0) {
        return err;
    }
    sizes = json_loads(out, 0, NULL);
    needed = (uint64_t)kmr_ctl_json_int(sizes, "required");
    needed -= MIN(needed, (uint64_t)old.st_blocks * S_BLKSIZE);
    return kmr_ctl_free_space_check(path, image->path, needed, ret_error);
}

int kmr_ctl_restore_image_unpack(struct kmr_ctl_restore_image *image,
                                 char **ret_error)
{
    g_autofree char *opened = NULL;
    struct stat old;
    int fd, err;

    if (image->in_place) {
        return is_device(image)
                   ? 0
                   : check_space(image, image->shared_file, ret_error);
    }
    image->unpacked = g_strconcat(image->path, UNPACKED_SUFFIX, NULL);
    unlink(image->unpacked);
    if (!image->disk) {
        return kmr_ctl_disk_copy_nvram(image->source, image->unpacked,
                                       ret_error);
    }
    fd = open(image->unpacked, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return fail("create", image->unpacked, -errno, ret_error);
    }
    opened = name_of(fd);
    err = check_space(image, opened, ret_error);
    err = err ? err : write_disk(image, opened, ret_error);
    if (!err && stat(image->path, &old) == 0 &&
        (fchown(fd, old.st_uid, old.st_gid) != 0 ||
         fchmod(fd, old.st_mode & 0666) != 0)) {
        err = fail("set the owner of", image->unpacked, -errno, ret_error);
    }
    close(fd);
    return err;
}

static int sync_directory_of(const char *path)
{
    g_autofree char *directory = g_path_get_dirname(path);

    return kmr_file_sync(directory);
}

/* Saves the bytes of a disk as they are, because its image may be damaged. */
static int save_disk(const struct kmr_ctl_restore_image *image,
                     const char *kept, char **ret_error)
{
    g_autofree char *label = g_strconcat("saving ", image->path, NULL);
    g_autofree char *store = g_path_get_dirname(kept);
    g_autofree char *partial =
        g_strdup_printf("%s/%s" UNPACKED_SUFFIX, store, image->target);
    const struct kmr_ctl_disk disk = { .path = in_place_path(image),
                                       .format = "raw" };
    const struct kmr_ctl_disk file = { .path = partial, .format = "raw" };
    uint64_t bytes;
    int err = kmr_ctl_disk_copy_size(&disk, &bytes, ret_error);

    err = err ? err : kmr_ctl_disk_copy_create(&file, bytes, NULL, ret_error);
    err = err ? err : kmr_ctl_disk_copy(&disk, &file, label, ret_error);
    if (!err && rename(partial, kept) != 0) {
        err = fail("create", kept, -errno, ret_error);
    }
    unlink(partial);
    return err;
}

int kmr_ctl_restore_image_keep(const struct kmr_ctl_restore_image *image,
                               const char *store, const char *suffix,
                               char **ret_error)
{
    g_autofree char *kept =
        image->in_place ? g_strdup_printf("%s/%s.%s%s", store, image->target,
                                          image->format, suffix)
                        : g_strconcat(image->path, suffix, NULL);
    int err;

    if (image->in_place && (err = save_disk(image, kept, ret_error))) {
        return err;
    }
    /* With a link, the path has a complete image at all times. */
    if (!image->in_place && link(image->path, kept) != 0) {
        return errno == ENOENT ? 0 : fail("create", kept, -errno, ret_error);
    }
    if ((err = sync_directory_of(kept))) {
        return fail("flush", kept, err, ret_error);
    }
    printf("the old data is kept in %s\n", kept);
    return 0;
}

int kmr_ctl_restore_image_replace(const struct kmr_ctl_restore_image *image,
                                  char **ret_error)
{
    int err;

    printf("replacing %s\n", image->path);
    if (image->in_place) {
        return write_disk(image, in_place_path(image), ret_error);
    }
    err = rename(image->unpacked, image->path) == 0
              ? sync_directory_of(image->path)
              : -errno;
    return err ? fail("replace", image->path, err, ret_error) : 0;
}

void kmr_ctl_restore_image_free(void *data)
{
    struct kmr_ctl_restore_image *image = data;

    if (image->unpacked) {
        unlink(image->unpacked);
    }
    if (image->shared_file) {
        close(image->fd);
    }
    g_free(image->shared_file);
    g_free(image->unpacked);
    g_free(image->source);
    g_free(image->path);
    g_free(image);
}
