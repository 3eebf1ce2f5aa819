/*
 * Kemari: comparison of the images that are not replicated
 *
 * Two hosts may have different files under the same path, and the guest would
 * find stale data after a takeover.  So the primary locks one byte of each
 * file, at a random offset far beyond its end.  The standby sees that lock
 * only if it has opened the same file.
 *
 * The offset travels in the machine description, the table of strings that the
 * primary sends in the handshake (machine.h).
 *
 * An RBD image has a unique ID instead, which is read when QEMU starts.
 *
 * Each host may have its own copy of a read-only file, such as an ISO image.
 * Management compares all of it when it is configured, but a host may get
 * another file later.  So each handshake compares the size and some samples.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "block/rbd-fence.h"
#include "hw/block/flash.h"
#include "hw/qdev-core.h"
#include "migration/migration.h"
#include "qapi/error.h"
#include "qemu/cutils.h"
#include "qemu/error-report.h"
#include "qemu/main-loop.h"
#include "qemu/memalign.h"
#include "qemu/units.h"
#include "system/block-backend.h"
#include "system/runstate.h"
#include "system/system.h"
#include "migration/kemari/base/devices.h"
#include "migration/kemari/base/machine.h"
#include "migration/kemari/base/settings.h"
#include "shared-images.h"

/*
 * This is beyond any file's data, and beyond the bytes that file-posix.c
 * locks.
 */
#define LOCK_OFFSET_MIN (1ULL << 61)

/*
 * The head has the IDs and timestamps of an ISO image or of the first file
 * system.  The other samples are evenly spaced, up to the file's end.
 */
#define HEAD_BYTES (2 * MiB)
#define SAMPLE_BYTES (64 * KiB)
#define SAMPLES 8

typedef struct KemariImage {
    char *disk;                 /* name for messages */
    char *key; /* QOM path of the device; equal on both sides */
    char *driver;               /* protocol driver */
    char *name;                 /* file name or URI */
    int64_t size;
    int fd;                     /* -1 unless the image is a file */
    uint64_t lock_offset;       /* offset of the locked byte, or 0 */
    int inherit_error;          /* from file_posix_inherit_locks() */
    bool read_only;             /* The device does not write. */
    bool is_copy;               /* The file is read-only, and is sampled. */
} KemariImage;

static void kemari_image_free(void *opaque)
{
    KemariImage *image = opaque;

    if (image->lock_offset) {
        /*
         * The block layer keeps the file open, so close() would not unlock it.
         */
        qemu_unlock_fd(image->fd, image->lock_offset, 1);
    }
    if (image->fd >= 0) {
        close(image->fd);
    }
    g_free(image->disk);
    g_free(image->key);
    g_free(image->driver);
    g_free(image->name);
    g_free(image);
}

const char *kemari_blk_name(BlockBackend *blk)
{
    DeviceState *dev = blk_get_attached_dev(blk);

    while (!dev->id && dev->parent_bus && dev->parent_bus->parent) {
        dev = dev->parent_bus->parent;
    }
    return dev->id ?: bdrv_get_node_name(blk_bs(blk));
}

BlockDriverState *kemari_blk_rbd_node(BlockBackend *blk)
{
    BlockDriverState *bs = blk_bs(blk);

    GRAPH_RDLOCK_GUARD_MAINLOOP();

    if (!kemari_blk_can_hold_writes(blk) || !blk_supports_write_perm(blk)) {
        return NULL;
    }
    while (bs && bs->drv && strcmp(bs->drv->format_name, "rbd")) {
        bs = bdrv_primary_bs(bs);
    }
    return bs && bs->drv ? bs : NULL;
}

bool kemari_blk_init_rbd_fence(BlockBackend *blk, Error **errp)
{
    BlockDriverState *rbd = kemari_blk_rbd_node(blk);
    g_autofree char *vm = qemu_uuid_unparse_strdup(&qemu_uuid);
    const char *format;

    if (!rbd || qemu_rbd_fence_identity(rbd)) {
        return true;
    }
    format = bdrv_get_format_name(blk_bs(blk));
    /* The format's driver has read metadata that a late write may change. */
    if (blk_bs(blk) != rbd && strcmp(format, "raw")) {
        error_setg(errp, "the RBD image has format '%s': use raw", format);
        return false;
    }
    return qemu_rbd_fence_init(rbd, vm, errp);
}

/* Calls to Ceph block, so they are made before the guest runs. */
static void init_rbd_images(Notifier *notifier, void *data)
{
    BlockBackend *blk;

    if (!migrate_get_current()->kemari_fence_rbd) {
        return;
    }
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        Error *err = NULL;

        if (!kemari_blk_init_rbd_fence(blk, &err)) {
            error_reportf_err(err, "disk '%s': ", kemari_blk_name(blk));
            exit(1);
        }
    }
}

static void __attribute__((constructor)) kemari_shared_images_init(void)
{
    static Notifier machine_done = { .notify = init_rbd_images };

    qemu_add_machine_init_done_notifier(&machine_done);
}

/*
 * Strips the suffix of EXPORT@INSTANCE, by which an NBD server with
 * reservations identifies its clients.
 */
static void strip_instance(char *name)
{
    char *at = strrchr(name, '@');
    QemuUUID writer;

    if (at && !qemu_uuid_parse(at + 1, &writer) &&
        qemu_uuid_is_equal(&writer, &kemari_settings->instance)) {
        *at = '\0';
    }
}

static KemariImage *kemari_image_new(BlockBackend *blk, BlockDriverState *bs)
{
    DeviceState *dev = blk_get_attached_dev(blk);
    KemariImage *image = g_new0(KemariImage, 1);
    bool is_written = blk_supports_write_perm(blk) && bs == blk_bs(blk);
    const char *socket;

    image->disk = g_strdup(kemari_blk_name(blk));
    image->key = object_get_canonical_path(OBJECT(dev));
    image->read_only = !blk_supports_write_perm(blk);
    image->size = bs->total_sectors * BDRV_SECTOR_SIZE;
    bdrv_graph_rdlock_main_loop();
    while (bs->file) {
        bs = bs->file->bs;
    }
    bdrv_refresh_filename(bs);
    bdrv_graph_rdunlock_main_loop();

    image->driver = g_strdup(bs->drv ? bs->drv->format_name : "none");
    /* Each side may use its own proxy behind a UNIX socket. */
    socket = strstr(bs->exact_filename, "?socket=");
    image->name = socket ? g_strndup(bs->exact_filename,
                                     socket - bs->exact_filename) :
                           g_strdup(bs->exact_filename);
    if (!strcmp(image->driver, "nbd")) {
        strip_instance(image->name);
    } else if (!strcmp(image->driver, "rbd")) {
        g_free(image->name);
        image->name = g_strdup(qemu_rbd_fence_identity(bs) ?: "");
    }
    image->fd = !strcmp(image->driver, "file") ? file_posix_dup_fd(bs) : -1;
    if (image->fd >= 0 && is_written && runstate_check(RUN_STATE_INMIGRATE)) {
        image->inherit_error = file_posix_inherit_locks(bs);
    }
    return image;
}

/* Adds the read-only files in the backing chain of @blk to @images. */
static void add_copies(GPtrArray *images, BlockBackend *blk)
{
    Object *dev = OBJECT(blk_get_attached_dev(blk));
    bool writable = blk_supports_write_perm(blk);
    unsigned depth = 0;

    GRAPH_RDLOCK_GUARD_MAINLOOP();

    /* Firmware is sent as RAM, and a resync covers a replica's whole chain. */
    if (!dev || object_dynamic_cast(dev, TYPE_PFLASH_CFI01) ||
        (writable && kemari_settings->replicated_disks)) {
        return;
    }
    for (BlockDriverState *bs = bdrv_skip_filters(blk_bs(blk)); bs;
         bs = bdrv_backing_chain_next(bs), depth++) {
        KemariImage *image = kemari_image_new(blk, bs);
        g_autofree char *path = image->key;

        image->key = g_strdup_printf("%s[%u]", path, depth);
        image->is_copy = image->fd >= 0 && (depth || !writable);
        if (image->is_copy) {
            g_ptr_array_add(images, image);
        } else {
            kemari_image_free(image);
        }
    }
}

GPtrArray *kemari_shared_images_list(void)
{
    GPtrArray *images = g_ptr_array_new_with_free_func(kemari_image_free);
    BlockBackend *blk;

    g_assert(bql_locked());
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (!kemari_settings->replicated_disks &&
            kemari_blk_can_hold_writes(blk) && blk_bs(blk)) {
            g_ptr_array_add(images, kemari_image_new(blk, blk_bs(blk)));
        }
        add_copies(images, blk);
    }
    return images;
}

/* An inode number is the same on all hosts, but is not unique. */
static char *describe_file(const KemariImage *image)
{
    struct stat st;

    if (fstat(image->fd, &st) < 0) {
        st.st_ino = 0;
    }
    return g_strdup_printf("inode %" PRIu64 " size %" PRId64,
                           (uint64_t)st.st_ino, image->size);
}

/* Returns the size and a digest of the samples, or NULL after a read error. */
static char *describe_copy(const KemariImage *image)
{
    g_autoptr(GChecksum) sum = g_checksum_new(G_CHECKSUM_SHA256);
    QEMU_AUTO_VFREE uint8_t *data = qemu_memalign(SAMPLE_BYTES, HEAD_BYTES);
    struct stat st;

    if (fstat(image->fd, &st) < 0) {
        return NULL;
    }
    for (int i = 0; i <= SAMPLES && st.st_size; i++) {
        off_t at = (st.st_size - 1) / SAMPLE_BYTES * i / SAMPLES * SAMPLE_BYTES;
        ssize_t len = RETRY_ON_EINTR(
            pread(image->fd, data, i ? SAMPLE_BYTES : HEAD_BYTES, at));

        if (len < 0) {
            return NULL;
        }
        g_checksum_update(sum, data, len);
    }
    return g_strdup_printf("size %" PRId64 " samples %s", (int64_t)st.st_size,
                           g_checksum_get_string(sum));
}

void kemari_shared_images_lock(GPtrArray *images, GHashTable *machine)
{
    for (unsigned i = 0; i < images->len; i++) {
        KemariImage *image = images->pdata[i];
        char *value;

        if (image->is_copy) {
            value = describe_copy(image);
            if (!value) {
                continue; /* A guest on failing storage needs its standby. */
            }
        } else if (image->fd < 0) {
            value = g_strdup_printf("%s %s", image->driver, image->name);
        } else {
            /* Add 60 random bits: 32 high ones and 28 low ones. */
            uint64_t lock_offset = LOCK_OFFSET_MIN +
                                   ((uint64_t)g_random_int() << 28) +
                                   (g_random_int() >> 4);

            /* Take a shared lock.  The standby tests for an exclusive one. */
            if (qemu_lock_fd(image->fd, lock_offset, 1, false) == 0) {
                image->lock_offset = lock_offset;
                value = g_strdup_printf("file lock %" PRIu64, lock_offset);
            } else {
                g_autofree char *file = describe_file(image);

                value = g_strdup_printf("file %s", file);
            }
        }
        g_hash_table_insert(machine, g_strconcat(KEMARI_IMAGE, image->key,
                                                 NULL), value);
    }
}

/*
 * With NFS version 3, a test can miss a lock that an attempt runs into.
 * Returns -EAGAIN for such a conflict, and otherwise 0.
 */
static int try_lock(const KemariImage *image, uint64_t offset)
{
    g_autofree char *path = g_strdup_printf("/proc/self/fd/%d", image->fd);
    int fd = qemu_open(path, O_RDWR, NULL);
    int ret = 0;

    if (fd >= 0) {
        ret = qemu_lock_fd(fd, offset, 1, true);
        close(fd);
    }
    return ret == -EAGAIN ? ret : 0;
}

/*
 * Checks that @image is the primary's file.  @theirs is "lock OFFSET", or the
 * result of describe_file() if the primary could not lock.
 *
 * A conflict with the primary's lock is the proof, so -EAGAIN means success
 * here, and 0 means another file.  The fallback uses the same two values.
 */
static bool check_file(const KemariImage *image, const char *theirs,
                       Error **errp)
{
    g_autofree char *ours = NULL;
    const char *offset;
    uint64_t lock_offset;
    int ret;

    if (image->inherit_error) {
        error_setg_errno(errp, -image->inherit_error,
                         "disk '%s': cannot open %s for writing", image->disk,
                         image->name);
        return false;
    }
    if (!strstart(theirs, "lock ", &offset)) {
        warn_report("the file system of '%s' has no locks: disk '%s' is "
                    "compared with the primary's only by inode and size",
                    image->name, image->disk);
        ours = describe_file(image);
        ret = strcmp(ours, theirs) ? 0 : -EAGAIN;
    } else if (qemu_strtou64(offset, NULL, 10, &lock_offset) < 0 ||
               lock_offset < LOCK_OFFSET_MIN ||
               lock_offset >= 2 * LOCK_OFFSET_MIN) {
        error_setg(errp, "disk '%s': the primary sent an invalid lock offset",
                   image->disk);
        return false;
    } else {
        ret = qemu_lock_fd_test(image->fd, lock_offset, 1, true) ?:
              try_lock(image, lock_offset);
    }
    if (ret == 0) {
        error_setg(errp,
                   "disk '%s': %s is not the file that the primary has, or its "
                   "file system has only local locks",
                   image->disk, image->name);
    } else if (ret != -EAGAIN) {
        error_setg_errno(errp, -ret,
                         "disk '%s': cannot test the primary's lock on %s",
                         image->disk, image->name);
    }
    return ret == -EAGAIN;
}

/* @theirs is NULL if the primary could not read its copy. */
static bool check_copy(const KemariImage *image, const char *theirs,
                       Error **errp)
{
    g_autofree char *ours = theirs ? describe_copy(image) : NULL;

    if (g_strcmp0(ours, theirs)) {
        error_setg(errp, "disk '%s': %s %s; copy the primary's file here",
                   image->disk, image->name,
                   ours ? "has other contents" : "is unreadable");
        return false;
    }
    return true;
}

/*
 * A read-only disk is described both as a shared image and as a copy.  The
 * latter suffices, but is missing if the primary could not read the file.
 */
static bool may_be_copy(const KemariImage *image, const char *key,
                        GHashTable *theirs)
{
    g_autofree char *copy_key = g_strconcat(key, "[0]", NULL);

    return image->read_only && g_hash_table_contains(theirs, copy_key);
}

bool kemari_shared_images_compare(GPtrArray *images, GHashTable *theirs,
                                  Error **errp)
{
    for (unsigned i = 0; i < images->len; i++) {
        KemariImage *image = images->pdata[i];
        g_autofree char *key = g_strconcat(KEMARI_IMAGE, image->key, NULL);
        g_autofree char *ours = NULL;
        const char *value = g_hash_table_lookup(theirs, key);
        const char *file;

        if (image->is_copy) {
            if (!check_copy(image, value, errp)) {
                return false;
            }
            continue;
        }
        if (value && image->fd >= 0 && strstart(value, "file ", &file)) {
            if (!may_be_copy(image, key, theirs) &&
                !check_file(image, file, errp)) {
                return false;
            }
            continue;
        }
        ours = g_strdup_printf("%s %s", image->driver, image->name);
        /* Management compares block devices, whose paths may differ. */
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
