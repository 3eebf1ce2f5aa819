/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Restores one image of a VM from a backup; see restore_image.h. */
#include "kemarictl/disk/restore_image.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <glib.h>

#include "common/safepath.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/disk/disk_copy.h"
#include "kemarictl/disk/image_tool.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/free_space.h"
#include "kemarictl/util/root_dir.h"
#include "storage/image.h"

#define UNPACKED_SUFFIX ".kemari-restore"

struct kmr_ctl_restore_image {
    char target[64]; /* "" for the UEFI variables */
    char *path;
    char *file;                   /* its name in a backup */
    char *variables;              /* their file in the backup */
    struct kmr_ctl_chain *source; /* the disk in the backup */
    /* QEMU puts the XML's backing images under any image, so this has them. */
    struct kmr_ctl_chain *result;
    bool usable;         /* The present image has a good header. */
    bool rolls_back;     /* An undo point has its content. */
    GArray *differences; /* the ranges that a rollback writes, if known */
    bool in_place;       /* `path` is overwritten, and not renamed. */
    /* Otherwise this is its directory, which QEMU's user might replace. */
    int directory;
    char *name, *unpacked; /* the old and the new file in it */
    char suffix[64];       /* what the old file's name gains */
    uint64_t bytes;        /* the virtual size after the restore */
};

static bool is_device(const struct kmr_ctl_restore_image *image)
{
    return image->result->kind != KMR_CTL_CHAIN_FILE;
}

static bool is_remote(const struct kmr_ctl_restore_image *image)
{
    return image->result->kind == KMR_CTL_CHAIN_NBD ||
           image->result->kind == KMR_CTL_CHAIN_RBD;
}

/* Returns how messages name a disk, to g_free(), or NULL. */
static char *location_of(const xmlNode *disk)
{
    g_autofree char *image =
        kmr_xml_text(kmr_xml_find(disk, "source[@protocol='rbd']/@name"));

    return image ? g_strconcat("rbd:", image, NULL)
                 : kmr_ctl_chain_location(disk);
}

/* Returns a view of the present image's bytes, which may be damaged. */
static struct kmr_ctl_chain raw_view(const struct kmr_ctl_restore_image *image)
{
    struct kmr_ctl_chain view = *image->result;

    view.format = "raw";
    view.backing = NULL;
    return view;
}

/* Opens the present image, and reads its size. A file may be lost. */
static kmr_err open_present(struct kmr_ctl_restore_image *image,
                            const xmlNode *disk, bool replicated)
{
    const char *format = kmr_ctl_chain_format(disk);
    g_autofree char *error = NULL;
    char why[KMR_IMAGE_WHY_MAX];
    struct kmr_image present;
    int err = CATCH(&error, kmr_ctl_chain_open_top(disk, &image->result));

    if (err == -ENOENT && kmr_xml_find(disk, "source[@file]")) {
        image->result = kmr_ctl_chain_new(-1, image->path, format);
        return 0;
    }
    if (err) {
        return kmr_ctl_fail(err, "%s", error);
    }
    image->in_place = !replicated || is_device(image);
    if (is_remote(image)) {
        image->usable = true;
        return 0;
    }
    g_free(image->path);
    image->path = g_file_read_link(KMR_CTL_FD_PATH(image->result->fd), NULL);
    /* A disk that has grown keeps its size, which the other replicas have. */
    if (kmr_image_inspect(image->path, format, 0, &present, why) == 0) {
        image->usable =
            present.virtual_bytes >= image->bytes &&
            (!present.has_backing || kmr_xml_find(disk, "backingStore/source"));
        image->bytes = MAX(image->bytes, present.virtual_bytes);
    }
    return 0;
}

static kmr_err check_device(const struct kmr_ctl_restore_image *image)
{
    const struct kmr_ctl_chain device = raw_view(image);
    char why[KMR_IMAGE_WHY_MAX];
    struct kmr_image room = { 0 };
    int err;

    /* The running QEMU has locked a local device against the tools. */
    if (is_remote(image)) {
        err = kmr_ctl_disk_copy_size(KMR_CTL_COPY_END(&device),
                                     &room.virtual_bytes);
    } else if ((err = kmr_image_inspect(image->path, "raw", 0, &room, why))) {
        err = kmr_ctl_fail(err, "%s", why);
    }
    if (!err && room.virtual_bytes < image->bytes) {
        return kmr_ctl_fail(-ENOSPC,
                            "disk %s needs %" PRIu64
                            " bytes, but %s has only %" PRIu64 "; enlarge it",
                            image->target, image->bytes, image->path,
                            room.virtual_bytes);
    }
    return err;
}

static kmr_err open_base(struct kmr_ctl_restore_image *image,
                         const xmlNode *disk)
{
    g_autofree char *error = NULL;
    int err =
        CATCH(&error, kmr_ctl_chain_open(kmr_xml_child(disk, "backingStore"),
                                         &image->result->backing));

    return err ? kmr_ctl_fail(
                     err,
                     "%s; put this base image back, or undefine the VM and "
                     "use `kemarictl recover`, which needs none",
                     error)
               : 0;
}

static kmr_err inspect(struct kmr_ctl_restore_image *image, const xmlNode *disk,
                       bool replicated, const char *backup)
{
    if (!image->path) {
        return kmr_ctl_fail(
            -ENOTSUP,
            "disk %s is not a file, a block device, an NBD export or an RBD "
            "image",
            image->target);
    }
    TRY(kmr_ctl_backup_store_chain(backup, image->target, &image->source,
                                   &image->bytes));
    TRY(open_present(image, disk, replicated));
    TRY(open_base(image, disk));
    return is_device(image) ? check_device(image) : 0;
}

kmr_err kmr_ctl_restore_image_disk(const xmlNode *disk, bool replicated,
                                   const char *backup,
                                   struct kmr_ctl_restore_image **ret_image)
{
    struct kmr_ctl_restore_image *image =
        g_new0(struct kmr_ctl_restore_image, 1);
    int err;

    image->path = location_of(disk);
    kmr_xml_prop(kmr_xml_child(disk, "target"), "dev", image->target,
                 sizeof(image->target));
    image->file = g_strconcat(image->target, KMR_CTL_BACKUP_IMAGE_SUFFIX, NULL);
    if ((err = inspect(image, disk, replicated, backup))) {
        kmr_ctl_restore_image_free(image);
        return err;
    }
    *ret_image = image;
    return 0;
}

struct kmr_ctl_restore_image *kmr_ctl_restore_image_nvram(const char *path,
                                                          const char *source)
{
    struct kmr_ctl_restore_image image = {
        .path = g_strdup(path),
        .file = g_strdup(KMR_CTL_BACKUP_NVRAM),
        .variables = g_strdup(source),
        .usable = true,
        .result = kmr_ctl_chain_new(-1, path, "raw"),
    };

    return g_memdup2(&image, sizeof(image));
}

const char *kmr_ctl_restore_image_path(
    const struct kmr_ctl_restore_image *image)
{
    return image->path;
}

const char *kmr_ctl_restore_image_file(
    const struct kmr_ctl_restore_image *image)
{
    return image->file;
}

/* ---- A rollback ---- */

bool kmr_ctl_restore_image_is_usable(const struct kmr_ctl_restore_image *image)
{
    return image->usable;
}

kmr_err kmr_ctl_restore_image_check(const struct kmr_ctl_restore_image *image)
{
    uint64_t bytes;
    int err;

    if (image->variables) {
        return 0;
    }
    if ((err = kmr_ctl_image_tool_check(image->result)) ||
        (err =
             kmr_ctl_disk_copy_size(KMR_CTL_COPY_END(image->result), &bytes))) {
        return kmr_ctl_error_prefix(err, "%s: ", image->path);
    }
    return bytes >= image->bytes
               ? 0
               : kmr_ctl_fail(-ENOSPC, "%s is smaller than its backup",
                              image->path);
}

/* An overlay on the backup ends up with exactly the blocks that differ. */
kmr_err kmr_ctl_restore_image_compare(struct kmr_ctl_restore_image *image,
                                      const char *path, const char *parent,
                                      uint64_t *bytes)
{
    g_autofree char *label =
        g_strconcat("comparing ", image->target, " for the undo point", NULL);
    g_autofree char *name = g_build_filename(path, image->file, NULL);
    g_autofree char *link = g_build_filename("..", parent, image->file, NULL);
    KMR_CTL_FD_AUTO int fd = kmr_ctl_root_dir_create(path, image->file);
    const struct kmr_ctl_copy_end present = { .chain = image->result };
    struct kmr_ctl_chain below, overlay = {
        .name = name, .format = "qcow2", .fd = fd, .backing = &below
    };
    uint64_t size, differing;

    if (fd < 0) {
        return fd;
    }
    if (image->variables) {
        return kmr_ctl_disk_copy_nvram(image->path, fd);
    }
    below = *image->source;
    below.name = link;
    TRY(kmr_ctl_disk_copy_size(&present, &size));
    TRY(kmr_ctl_image_tool_create(&overlay, size));
    TRY(kmr_ctl_disk_copy_noting(&present, &overlay, label, &image->differences,
                                 &differing));
    *bytes += differing;
    return 0;
}

void kmr_ctl_restore_image_roll_back(struct kmr_ctl_restore_image *image)
{
    image->rolls_back = true;
}

/* Only a sparse file grows, but then the rollback must not fail halfway. */
static kmr_err check_growth(const struct kmr_ctl_restore_image *image)
{
    uint64_t bytes = 0;

    for (unsigned i = 0; image->differences && i < image->differences->len;
         i++) {
        struct kmr_ctl_disk_range range =
            g_array_index(image->differences, struct kmr_ctl_disk_range, i);

        bytes += range.end - range.start;
    }
    return kmr_ctl_free_space_check(KMR_CTL_FD_PATH(image->result->fd),
                                    image->path, bytes);
}

static kmr_err write_differences(const struct kmr_ctl_restore_image *image)
{
    g_autofree char *label = g_strconcat("rolling back ", image->target, NULL);
    const struct kmr_ctl_copy_end backup = { .chain = image->source,
                                             .ranges = image->differences };

    return kmr_ctl_disk_copy(&backup, image->result, label);
}

/* ---- A new image ---- */

static kmr_err write_disk(const struct kmr_ctl_restore_image *image)
{
    g_autofree char *label = g_strconcat("unpacking ", image->target, NULL);
    g_autofree char *error = NULL;
    int err = 0;

    if (!is_device(image) || strcmp(image->result->format, "raw") != 0) {
        err = CATCH(&error,
                    kmr_ctl_image_tool_create(image->result, image->bytes));
    }
    err = err ? err
              : CATCH(&error, kmr_ctl_disk_copy(KMR_CTL_COPY_END(image->source),
                                                image->result, label));
    return err ? kmr_ctl_fail(err, "cannot unpack the new %s: %s", image->path,
                              error)
               : 0;
}

/*
 * Checks that the data fits into the resulting file, in place of its content.
 */
static kmr_err check_space(const struct kmr_ctl_restore_image *image)
{
    uint64_t needed;
    struct stat old;
    int err = kmr_ctl_image_tool_measure(image->source, &needed);

    if (err || fstat(image->result->fd, &old) != 0) {
        return err;
    }
    needed -= MIN(needed, (uint64_t)old.st_blocks * S_BLKSIZE);
    return kmr_ctl_free_space_check(KMR_CTL_FD_PATH(image->result->fd),
                                    image->path, needed);
}

/* Makes the result a new file beside the old one. */
static kmr_err create_beside(struct kmr_ctl_restore_image *image)
{
    g_autofree char *parent = g_path_get_dirname(image->path);
    struct kmr_ctl_chain *file = image->result;

    image->directory = kmr_safepath_open(parent, O_RDONLY | O_DIRECTORY);
    if (image->directory < 0) {
        return kmr_ctl_error_file("open", parent, image->directory);
    }
    image->name = g_path_get_basename(image->path);
    image->unpacked = g_strconcat(image->name, UNPACKED_SUFFIX, NULL);
    kmr_ctl_fd_close(&file->fd);
    file->direct = false;
    file->fd = kmr_image_create_file(image->directory, image->unpacked);
    return file->fd < 0 ? kmr_ctl_error_file("create a file in", parent, -errno)
                        : 0;
}

static kmr_err fill_file(const struct kmr_ctl_restore_image *image)
{
    int fd = image->result->fd;
    struct stat old;

    if (image->variables) {
        return kmr_ctl_disk_copy_nvram(image->variables, fd);
    }
    TRY(check_space(image));
    TRY(write_disk(image));
    if (fstatat(image->directory, image->name, &old, AT_SYMLINK_NOFOLLOW) ==
            0 &&
        S_ISREG(old.st_mode) &&
        (fchown(fd, old.st_uid, old.st_gid) != 0 ||
         fchmod(fd, old.st_mode & 0666) != 0)) {
        return kmr_ctl_error_file("set the owner of the new", image->path,
                                  -errno);
    }
    return 0;
}

kmr_err kmr_ctl_restore_image_unpack(struct kmr_ctl_restore_image *image)
{
    if (image->rolls_back && !image->variables) {
        return check_growth(image);
    }
    if (image->in_place) {
        return is_device(image) ? 0 : check_space(image);
    }
    TRY(create_beside(image));
    return fill_file(image);
}

static kmr_err save_disk(const struct kmr_ctl_restore_image *image,
                         const char *store, const char *suffix)
{
    g_autofree char *label = g_strconcat("saving ", image->path, NULL);
    g_autofree char *partial =
        g_strconcat(image->target, UNPACKED_SUFFIX, NULL);
    g_autofree char *kept = g_strdup_printf("%s.%s%s", image->target,
                                            image->result->format, suffix);
    g_autofree char *path = g_build_filename(store, kept, NULL);
    const struct kmr_ctl_chain disk = raw_view(image);
    int fd = kmr_ctl_root_dir_create(store, partial), err;
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *file =
        kmr_ctl_chain_new(fd, path, "raw");
    uint64_t bytes;

    if ((err = MIN(fd, 0)) ||
        (err = kmr_ctl_disk_copy_size(KMR_CTL_COPY_END(&disk), &bytes)) ||
        (err = kmr_ctl_image_tool_create(file, bytes)) ||
        (err = kmr_ctl_disk_copy(KMR_CTL_COPY_END(&disk), file, label)) ||
        (err = kmr_ctl_root_dir_rename(store, partial, kept))) {
        kmr_ctl_root_dir_remove(store, partial);
        return err;
    }
    printf("the old data is kept in %s\n", path);
    return 0;
}

kmr_err kmr_ctl_restore_image_keep(struct kmr_ctl_restore_image *image,
                                   const char *store, const char *suffix)
{
    int err;

    g_strlcpy(image->suffix, suffix, sizeof(image->suffix));
    if (!image->in_place || image->rolls_back) {
        return 0;
    }
    /* The saved copy may have taken the room that the new data needs. */
    err = save_disk(image, store, suffix);
    return err || is_device(image) ? err : check_space(image);
}

/*
 * With a link, the path has a complete image at all times. The link must not
 * exist while the VM may still boot, or the guest would write to the kept file.
 */
static kmr_err link_old_file(const struct kmr_ctl_restore_image *image)
{
    g_autofree char *kept = g_strconcat(image->name, image->suffix, NULL);
    int dir = image->directory;

    if (linkat(dir, image->name, dir, kept, 0) != 0 || fsync(dir) != 0) {
        return errno == ENOENT
                   ? 0
                   : kmr_ctl_error_file("keep", image->path, -errno);
    }
    printf("the old data is kept in %s%s\n", image->path, image->suffix);
    return 0;
}

kmr_err kmr_ctl_restore_image_replace(const struct kmr_ctl_restore_image *image)
{
    int dir = image->directory, err;

    printf("replacing %s\n", image->path);
    if (image->rolls_back && !image->variables) {
        return write_differences(image);
    }
    if (image->in_place) {
        return write_disk(image);
    }
    if (!image->rolls_back && (err = link_old_file(image))) {
        return err;
    }
    if (renameat(dir, image->unpacked, dir, image->name) != 0 ||
        fsync(dir) != 0) {
        return kmr_ctl_error_file("replace", image->path, -errno);
    }
    return 0;
}

void kmr_ctl_restore_image_free(void *data)
{
    struct kmr_ctl_restore_image *image = data;

    if (image->unpacked) {
        unlinkat(image->directory, image->unpacked, 0);
        close(image->directory);
    }
    kmr_ctl_chain_cleanup(&image->source);
    kmr_ctl_chain_cleanup(&image->result);
    g_clear_pointer(&image->differences, g_array_unref);
    g_free(image->file);
    g_free(image->variables);
    g_free(image->unpacked);
    g_free(image->name);
    g_free(image->path);
    g_free(image);
}

static void remove_unpacked(const char *path)
{
    int image = kmr_safepath_open(path, O_PATH);
    g_autofree char *real =
        image >= 0 ? g_file_read_link(KMR_CTL_FD_PATH(image), NULL) : NULL;
    g_autofree char *file =
        g_strconcat(real ? real : path, UNPACKED_SUFFIX, NULL);
    g_autofree char *parent = g_path_get_dirname(file);
    g_autofree char *name = g_path_get_basename(file);
    int directory = kmr_safepath_open(parent, O_RDONLY | O_DIRECTORY);

    if (directory >= 0 && unlinkat(directory, name, 0) == 0) {
        printf("deleted %s\n", file);
    }
    kmr_ctl_fd_close(&image);
    kmr_ctl_fd_close(&directory);
}

void kmr_ctl_restore_image_remove_unpacked(const char *xml)
{
    xmlDoc *doc = kmr_xml_parse(xml, strlen(xml));
    xmlNode *node;

    while ((node = kmr_xml_find(xmlDocGetRootElement(doc),
                                "os/nvram | devices/disk[source/@file]"))) {
        const xmlNode *file = kmr_xml_find(node, "source/@file");
        g_autofree char *path = kmr_xml_text(file ? file : node);

        if (path && g_path_is_absolute(path)) {
            remove_unpacked(path);
        }
        kmr_xml_drop(node);
    }
    xmlFreeDoc(doc);
}
