/*
 * Kemari: whether both sides have the same disks
 *
 * Two hosts may well have a file of the same name each.  Nothing would show
 * that before a takeover, after which the guest finds a disk that is as old as
 * the copy.  So the primary locks a byte of each file, far behind its end, at
 * an offset that nobody could guess: who has the same file sees the lock, from
 * any host.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari.h"
#include "block/block_int.h"
#include "hw/qdev-core.h"
#include "qapi/error.h"
#include "qemu/cutils.h"
#include "qemu/error-report.h"
#include "qemu/main-loop.h"
#include "system/block-backend.h"

/* Behind all that a file may have, and the bytes that the block layer locks */
#define MARK_FIRST (1ULL << 61)

typedef struct KemariImage {
    char *disk;                 /* its name, for people */
    char *key;                  /* its device, the same on both sides */
    char *kind;                 /* of the protocol */
    char *name;                 /* of the file, or the address */
    int64_t size;
    int fd;                     /* of a file, else -1 */
    uint64_t mark;              /* what is locked, or 0 */
} KemariImage;

static void kemari_image_free(void *opaque)
{
    KemariImage *image = opaque;

    if (image->mark) {
        /* the block layer has the same open file, and keeps it */
        qemu_unlock_fd(image->fd, image->mark, 1);
    }
    if (image->fd >= 0) {
        close(image->fd);
    }
    g_free(image->disk);
    g_free(image->key);
    g_free(image->kind);
    g_free(image->name);
    g_free(image);
}

/* The device's, or that of the one that it is a part of; or the node's */
const char *kemari_disk_name(BlockBackend *blk)
{
    DeviceState *dev = blk_get_attached_dev(blk);

    while (!dev->id && dev->parent_bus && dev->parent_bus->parent) {
        dev = dev->parent_bus->parent;
    }
    return dev->id ?: bdrv_get_node_name(blk_bs(blk));
}

/* A server that reserves its exports tells the writers apart: EXPORT@INSTANCE */
static void drop_writer(char *name)
{
    char *at = strrchr(name, '@');
    QemuUUID writer;

    if (at && !qemu_uuid_parse(at + 1, &writer) &&
        qemu_uuid_is_equal(&writer, &kemari.instance)) {
        *at = '\0';
    }
}

static KemariImage *kemari_image_new(BlockBackend *blk)
{
    DeviceState *dev = blk_get_attached_dev(blk);
    BlockDriverState *bs = blk_bs(blk);
    KemariImage *image = g_new0(KemariImage, 1);
    const char *socket;

    image->disk = g_strdup(kemari_disk_name(blk));
    image->key = object_get_canonical_path(OBJECT(dev));
    image->size = bs->total_sectors * BDRV_SECTOR_SIZE;
    bdrv_graph_rdlock_main_loop();
    while (bs->file) {
        bs = bs->file->bs;
    }
    bdrv_refresh_filename(bs);
    bdrv_graph_rdunlock_main_loop();

    image->kind = g_strdup(bs->drv ? bs->drv->format_name : "none");
    /* each side may have a proxy of its own behind a socket */
    socket = strstr(bs->exact_filename, "?socket=");
    image->name = socket ? g_strndup(bs->exact_filename,
                                     socket - bs->exact_filename) :
                           g_strdup(bs->exact_filename);
    if (!strcmp(image->kind, "nbd")) {
        drop_writer(image->name);
    }
    image->fd = !strcmp(image->kind, "file") ? file_posix_dup_fd(bs) : -1;
    return image;
}

GPtrArray *kemari_list_images(void)
{
    GPtrArray *images = g_ptr_array_new_with_free_func(kemari_image_free);
    BlockBackend *blk;

    g_assert(bql_locked());
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (!kemari.own_disks && kemari_holds_writes(blk) && blk_bs(blk)) {
            g_ptr_array_add(images, kemari_image_new(blk));
        }
    }
    return images;
}

/* The number is the same wherever the file is seen; others may have it, too. */
static char *describe_file(const KemariImage *image)
{
    struct stat st;

    if (fstat(image->fd, &st) < 0) {
        st.st_ino = 0;
    }
    return g_strdup_printf("inode %" PRIu64 " size %" PRId64,
                           (uint64_t)st.st_ino, image->size);
}

/* Without the BQL: a file server may take its time. */
void kemari_mark_images(GPtrArray *images, GHashTable *machine)
{
    for (unsigned i = 0; i < images->len; i++) {
        KemariImage *image = images->pdata[i];
        char *value;

        if (image->fd < 0) {
            value = g_strdup_printf("%s %s", image->kind, image->name);
        } else {
            uint64_t mark = MARK_FIRST + ((uint64_t)g_random_int() << 28) +
                            (g_random_int() >> 4);

            if (qemu_lock_fd(image->fd, mark, 1, false) == 0) {
                image->mark = mark;
                value = g_strdup_printf("file lock %" PRIu64, mark);
            } else {
                g_autofree char *file = describe_file(image);

                value = g_strdup_printf("file %s", file);
            }
        }
        g_hash_table_insert(machine, g_strconcat(KEMARI_IMAGE, image->key,
                                                 NULL), value);
    }
}

static bool check_file(const KemariImage *image, const char *theirs,
                       Error **errp)
{
    g_autofree char *ours = NULL;
    const char *offset;
    uint64_t mark;
    int ret;

    if (!strstart(theirs, "lock ", &offset)) {
        warn_report("the file system of '%s' has no locks: whether disk '%s' "
                    "is the same in the primary is only known by its inode",
                    image->name, image->disk);
        ours = describe_file(image);
        ret = strcmp(ours, theirs) ? 0 : -EAGAIN;
    } else if (qemu_strtou64(offset, NULL, 10, &mark) < 0 ||
               mark < MARK_FIRST || mark >= 2 * MARK_FIRST) {
        error_setg(errp, "disk '%s': the primary has locked nothing",
                   image->disk);
        return false;
    } else {
        ret = qemu_lock_fd_test(image->fd, mark, 1, true);
    }
    if (ret == 0) {
        error_setg(errp, "disk '%s': %s is not the file that the primary has, "
                   "or its file system keeps locks to itself", image->disk,
                   image->name);
    } else if (ret != -EAGAIN) {
        error_setg_errno(errp, -ret, "disk '%s': the lock of the primary on %s "
                         "can't be looked for", image->disk, image->name);
    }
    return ret == -EAGAIN;
}

/* Without the BQL, too */
bool kemari_compare_images(GPtrArray *images, GHashTable *theirs, Error **errp)
{
    for (unsigned i = 0; i < images->len; i++) {
        KemariImage *image = images->pdata[i];
        g_autofree char *key = g_strconcat(KEMARI_IMAGE, image->key, NULL);
        g_autofree char *ours = NULL;
        const char *value = g_hash_table_lookup(theirs, key);
        const char *file;

        if (value && image->fd >= 0 && strstart(value, "file ", &file)) {
            if (!check_file(image, file, errp)) {
                return false;
            }
            continue;
        }
        ours = g_strdup_printf("%s %s", image->kind, image->name);
        /* the nodes of a block device are for management to compare */
        if (!value || (strcmp(value, ours) &&
                       !(g_str_has_prefix(value, "host_device ") &&
                         g_str_has_prefix(ours, "host_device ")))) {
            error_setg(errp, "disk '%s' is on '%s' in the primary, and on '%s' "
                       "here", image->disk, value ?: "nothing", ours);
            return false;
        }
    }
    return true;
}
