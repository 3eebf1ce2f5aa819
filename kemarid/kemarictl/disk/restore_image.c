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
#include "kemarictl/disk/backup_image.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/disk/image_tool.h"
#include "kemarictl/util/effect.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/free_space.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/scratch.h"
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
    bool is_by_digests;  /* The backup's images were not read to find them. */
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

/* Returns how messages name a disk, or NULL. */
static const char *location_of(const struct kmr_ctl_disk *disk)
{
    if (disk->kind == KMR_CTL_DISK_RBD) {
        return kmr_ctl_text("rbd:%s",
                            kmr_ctl_xml_str(disk->element, "source/@name"));
    }
    return kmr_ctl_chain_location(disk);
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
                            const struct kmr_ctl_disk *disk, bool replicated)
{
    struct kmr_image present;
    int err = kmr_ctl_chain_open_top(disk, &image->result);

    if (err == -ENOENT && disk->kind == KMR_CTL_DISK_FILE) {
        image->result = kmr_ctl_chain_new(-1, image->path, disk->format);
        return 0;
    }
    TRY(err);
    image->in_place = !replicated || is_device(image);
    if (is_remote(image)) {
        image->usable = true;
        return 0;
    }
    g_free(image->path);
    image->path = g_file_read_link(KMR_CTL_FD_PATH(image->result->fd), NULL);
    /* A disk that has grown keeps its size, which the other replicas have. */
    if (QUIETLY(kmr_ctl_chain_inspect(image->path, disk->format, 0,
                                      &present)) == 0) {
        image->usable = present.virtual_bytes >= image->bytes &&
                        (!present.has_backing || disk->backing);
        image->bytes = MAX(image->bytes, present.virtual_bytes);
    }
    return 0;
}

static kmr_err check_device(const struct kmr_ctl_restore_image *image)
{
    const struct kmr_ctl_chain device = raw_view(image);
    struct kmr_image room = { 0 };

    /* The running QEMU has locked a local device against the tools. */
    if (is_remote(image)) {
        TRY(kmr_ctl_disk_copy_size(KMR_CTL_COPY_END(&device),
                                   &room.virtual_bytes));
    } else {
        TRY(kmr_ctl_chain_inspect(image->path, "raw", 0, &room));
    }
    if (room.virtual_bytes < image->bytes) {
        return kmr_ctl_fail(-ENOSPC,
                            "disk %s needs %" PRIu64
                            " bytes, but %s has only %" PRIu64 "; enlarge it",
                            image->target, image->bytes, image->path,
                            room.virtual_bytes);
    }
    return 0;
}

static kmr_err inspect(struct kmr_ctl_restore_image *image,
                       const struct kmr_ctl_disk *disk, bool replicated,
                       const char *backup)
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
    int err = kmr_ctl_chain_open(disk->backing, &image->result->backing);

    if (err) {
        return kmr_ctl_fail(
            err,
            "%s; put this base image back, or undefine the VM and "
            "use `kemarictl recover`, which needs none",
            kmr_ctl_last_error());
    }
    return is_device(image) ? check_device(image) : 0;
}

kmr_err kmr_ctl_restore_image_disk(const struct kmr_ctl_disk *disk,
                                   bool replicated, const char *backup,
                                   struct kmr_ctl_restore_image **ret_image)
{
    struct kmr_ctl_restore_image *image =
        g_new0(struct kmr_ctl_restore_image, 1);

    image->path = g_strdup(location_of(disk));
    g_strlcpy(image->target, disk->target, sizeof(image->target));
    image->file = g_strconcat(disk->target, KMR_CTL_BACKUP_IMAGE_SUFFIX, NULL);
    int err = inspect(image, disk, replicated, backup);

    if (err) {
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

    if (image->variables) {
        return 0;
    }
    TRY(kmr_ctl_error_prefix(kmr_ctl_image_tool_check(image->result),
                             "%s: ", image->path));
    TRY(kmr_ctl_error_prefix(
        kmr_ctl_disk_copy_size(KMR_CTL_COPY_END(image->result), &bytes),
        "%s: ", image->path));
    if (bytes < image->bytes) {
        return kmr_ctl_fail(-ENOSPC, "%s is smaller than its backup",
                            image->path);
    }
    return 0;
}

/* An overlay on the backup ends up with exactly the blocks that differ. */
kmr_err kmr_ctl_restore_image_compare(struct kmr_ctl_restore_image *image,
                                      const char *path, const char *parent,
                                      uint64_t *bytes)
{
    const struct kmr_ctl_copy_end present = { .chain = image->result };
    struct kmr_ctl_backup_image overlay = {
        .path = path,
        .target = image->target,
        .parent = kmr_ctl_text("../%s", parent),
        .backing = image->source,
    };

    if (image->variables) {
        KMR_CTL_FD_AUTO int fd = kmr_ctl_root_dir_create(path, image->file);

        return fd < 0 ? fd : kmr_ctl_disk_copy_nvram(image->path, fd);
    }
    g_autoptr(GArray) ranges =
        g_array_new(false, false, sizeof(struct kmr_ctl_disk_range));
    struct kmr_ctl_copy copy = {
        .label = kmr_ctl_text("comparing %s for the undo point", image->target),
        .differences = ranges,
    };

    TRY(kmr_ctl_disk_copy_size(&present, &overlay.bytes));
    TRY(kmr_ctl_backup_image_write(&overlay, &present, &copy));
    image->differences = g_steal_pointer(&ranges);
    image->is_by_digests = copy.is_by_digests;
    *bytes += copy.written;
    return 0;
}

static kmr_err open_digests(const struct kmr_ctl_restore_image *image,
                            struct kmr_ctl_digest_list **ret_list)
{
    g_autofree char *backup = g_path_get_dirname(image->source->name);

    return kmr_ctl_backup_image_digests(backup, image->target, ret_list);
}

void kmr_ctl_restore_image_find_rest(struct kmr_ctl_restore_image *image)
{
    KMR_CTL_DIGEST_LIST_AUTO struct kmr_ctl_digest_list *known = NULL;

    if (image->variables || QUIETLY(open_digests(image, &known)) != 0) {
        return;
    }
    const struct kmr_ctl_copy_end present = { .chain = image->result };
    g_autoptr(GArray) ranges =
        g_array_new(false, false, sizeof(struct kmr_ctl_disk_range));
    struct kmr_ctl_copy copy = {
        .label = kmr_ctl_text("comparing %s", image->target),
        .known = known,
        .differences = ranges,
    };

    if (QUIETLY(kmr_ctl_disk_copy_compare(&present, &copy)) == 0) {
        image->differences = g_steal_pointer(&ranges);
        image->is_by_digests = true;
    }
}

void kmr_ctl_restore_image_roll_back(struct kmr_ctl_restore_image *image)
{
    image->rolls_back = true;
}

bool kmr_ctl_restore_image_needs_all(const struct kmr_ctl_restore_image *image)
{
    return !image->variables && !(image->rolls_back && image->is_by_digests);
}

kmr_err kmr_ctl_restore_image_verify(const struct kmr_ctl_restore_image *image)
{
    KMR_CTL_DIGEST_LIST_AUTO struct kmr_ctl_digest_list *known = NULL;
    const struct kmr_ctl_copy_end used = { .chain = image->source,
                                           .ranges = image->differences };

    if (image->variables) {
        return 0;
    }
    TRY(open_digests(image, &known));
    return kmr_ctl_disk_copy_verify(&used, known,
                                    kmr_ctl_text("checking the data for %s",
                                                 image->target));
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
    const char *label = kmr_ctl_text("unpacking %s", image->target);
    int err = 0;

    if (!is_device(image) || strcmp(image->result->format, "raw") != 0) {
        err = kmr_ctl_image_tool_create(image->result, image->bytes);
    }
    if (!err) {
        err = kmr_ctl_disk_copy(KMR_CTL_COPY_END(image->source), image->result,
                                label);
    }
    return kmr_ctl_error_prefix(err, "cannot unpack the new %s: ", image->path);
}

/*
 * Checks that the data fits into the resulting file, in place of its content.
 */
static kmr_err check_space(const struct kmr_ctl_restore_image *image)
{
    uint64_t needed;
    struct stat old;

    TRY(kmr_ctl_image_tool_measure(image->source, &needed));
    if (fstat(image->result->fd, &old) != 0) {
        return 0;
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

/* Copies the present image's bytes to the new file `fd`, which it closes. */
static kmr_err save_disk(const struct kmr_ctl_restore_image *image, int fd,
                         const char *path)
{
    const struct kmr_ctl_chain disk = raw_view(image);
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *file =
        kmr_ctl_chain_new(fd, path, "raw");
    uint64_t bytes;

    TRY(MIN(fd, 0));
    TRY(kmr_ctl_disk_copy_size(KMR_CTL_COPY_END(&disk), &bytes));
    TRY(kmr_ctl_image_tool_create(file, bytes));
    return kmr_ctl_disk_copy(KMR_CTL_COPY_END(&disk), file,
                             kmr_ctl_text("saving %s", image->path));
}

kmr_err kmr_ctl_restore_image_keep(struct kmr_ctl_restore_image *image,
                                   const char *store, const char *suffix)
{
    const char *partial = kmr_ctl_text("%s" UNPACKED_SUFFIX, image->target);
    const char *kept =
        kmr_ctl_text("%s.%s%s", image->target, image->result->format, suffix);
    const char *path = kmr_ctl_text("%s/%s", store, kept);

    g_strlcpy(image->suffix, suffix, sizeof(image->suffix));
    if (!image->in_place || image->rolls_back) {
        return 0;
    }
    int err = save_disk(image, kmr_ctl_root_dir_create(store, partial), path);

    if (err) {
        kmr_ctl_root_dir_remove(store, partial);
        return err;
    }
    TRY(kmr_ctl_root_dir_rename(store, partial, kept));
    printf("the old data is kept in %s\n", path);
    /* The saved copy may have taken the room that the new data needs. */
    return is_device(image) ? 0 : check_space(image);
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
        if (errno == ENOENT) {
            return 0;
        }
        return kmr_ctl_error_file("keep", image->path, -errno);
    }
    printf("the old data is kept in %s%s\n", image->path, image->suffix);
    return 0;
}

kmr_err kmr_ctl_restore_image_create(const struct kmr_ctl_restore_image *image)
{
    int dir = image->directory;

    printf("creating %s\n", image->path);
    /* NFS has no RENAME_NOREPLACE. */
    if (linkat(dir, image->unpacked, dir, image->name, 0) != 0 ||
        unlinkat(dir, image->unpacked, 0) != 0 || fsync(dir) != 0) {
        return kmr_ctl_error_file("create", image->path, -errno);
    }
    return 0;
}

kmr_err kmr_ctl_restore_image_replace(const struct kmr_ctl_restore_image *image)
{
    int dir = image->directory;

    TRY(kmr_ctl_effect_begin(KMR_CTL_OVERWRITE, image->path));
    printf("replacing %s\n", image->path);
    if (image->rolls_back && !image->variables) {
        return write_differences(image);
    }
    if (image->in_place) {
        return write_disk(image);
    }
    if (!image->rolls_back) {
        TRY(link_old_file(image));
    }
    if (renameat(dir, image->unpacked, dir, image->name) != 0 ||
        fsync(dir) != 0) {
        return kmr_ctl_error_file("replace", image->path, -errno);
    }
    return 0;
}

bool kmr_ctl_restore_image_list_writes(
    const struct kmr_ctl_restore_image *image, GHashTable *written)
{
    if (image->rolls_back && image->differences) {
        g_hash_table_insert(written, (char *)image->target, image->differences);
        return true;
    }
    return image->variables;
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
    KMR_CTL_FD_AUTO int image = kmr_safepath_open(path, O_PATH);
    g_autofree char *real =
        image >= 0 ? g_file_read_link(KMR_CTL_FD_PATH(image), NULL) : NULL;
    g_autofree char *file =
        g_strconcat(real ? real : path, UNPACKED_SUFFIX, NULL);
    g_autofree char *parent = g_path_get_dirname(file);
    g_autofree char *name = g_path_get_basename(file);
    KMR_CTL_FD_AUTO int directory =
        kmr_safepath_open(parent, O_RDONLY | O_DIRECTORY);

    if (directory >= 0 && unlinkat(directory, name, 0) == 0) {
        printf("deleted %s\n", file);
    }
}

void kmr_ctl_restore_image_remove_unpacked(const struct kmr_ctl_domain *domain)
{
    if (domain->nvram) {
        remove_unpacked(domain->nvram);
    }
    KMR_CTL_EACH_DISK(disk, domain) {
        if (disk->kind == KMR_CTL_DISK_FILE && g_path_is_absolute(disk->path)) {
            remove_unpacked(disk->path);
        }
    }
}
