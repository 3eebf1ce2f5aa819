/*
 * Kemari: the file that keeps a coarse write-intent bitmap across a crash
 *
 * A thread of its own overwrites the whole file in place, so a slow file delays
 * only the writes that need a new mark.  A torn file fails its checksum.
 *
 * A file that cannot be written would lack marks, and must never be believed.
 * A write without a durable mark therefore waits until one of these is done:
 *
 * 1. The file is durably empty.  That also works on a full file system.
 * 2. The standby has emptied its file, after a REVOKE record.  Ours is useless
 *    without it.
 * 3. An image has the flag of image-flag.h.
 *
 * The last one works whenever the write itself can.  So a replica uses the file
 * only if one of its images supports that flag.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "qapi/error.h"
#include "qapi/qapi-events-kemari-common.h"
#include "qemu/bswap.h"
#include "qemu/error-report.h"
#include "qemu/lockable.h"
#include "qemu/timer.h"
#include "system/block-backend.h"
#include "migration/kemari/base/state.h"
#include "bitmap-file.h"
#include "image-flag.h"
#include "journal-queue.h"

/* A QEMU that knows only the old magic would ignore an image's flag. */
#define FILE_MAGIC "KMRBMAP2"
#define FILE_MAGIC_OLD "KMRBMAP1"
#define FILE_MAX_BYTES (1 * MiB)

/* A file that takes this long for one write counts as stuck. */
#define STUCK_MS 2000
#define RETRY_US G_USEC_PER_SEC

/* After this time, no revocation is expected any more. */
#define GIVE_UP_US (3 * G_USEC_PER_SEC)

/* A later ctime means that another program has written or copied the file. */
#define CTIME_SLACK_US G_USEC_PER_SEC

typedef struct QEMU_PACKED KemariFileDisk {
    uint64_t sample;
    KemariMarks marks;
} KemariFileDisk;

/* All numbers are big-endian. */
typedef struct QEMU_PACKED KemariFile {
    KemariDigest checksum;      /* of all that follows */
    char magic[8];
    uint64_t written_us;        /* since 1970 */
    QemuUUID data_id;
    QemuUUID writer;
    KemariDigest layout;        /* see describe_disks() */
    KemariPairing pairing;
    uint32_t n_disks;
    KemariFileDisk disk[];
} KemariFile;

KemariBitmap kemari_bitmap;

/* Protected by kemari_disks.lock */
static struct {
    int fd;
    QemuUUID data_id, writer, previous;
    KemariDigest layout;
    KemariFile *loaded;         /* until the disks are known */
    GPtrArray *images;          /* the paths that can be flagged */
    QemuThread thread, watchdog;
    QemuCond cond;              /* for @due, @busy and kemari_bitmap.binding */
    bool due;                   /* The thread has to store kemari_bitmap. */
    bool busy;                  /* It is doing so. */
    int64_t give_up_us;         /* valid while @busy */
    uint64_t generation;        /* changes with the pairing's ID */
    QEMUTimer *stuck_timer;
    bool stuck;                 /* This attempt was reported as stuck. */
} file;

void kemari_bitmap_file_report(KemariBitmapFileStatus status, const char *fmt,
                               ...)
{
    g_autofree char *reason = NULL;
    va_list ap;

    va_start(ap, fmt);
    reason = g_strdup_vprintf(fmt, ap);
    va_end(ap);
    if (status == KEMARI_BITMAP_FILE_STATUS_FAILED) {
        warn_report("%s", reason);
    }
    qapi_event_send_kemari_bitmap_file(status, reason);
}

static size_t file_size(uint32_t n_disks)
{
    return sizeof(KemariFile) + (size_t)n_disks * sizeof(KemariFileDisk);
}

static KemariDigest checksum(const KemariFile *f)
{
    KemariDigest digest;

    kemari_block_digest((const uint8_t *)f + sizeof(digest),
                        file_size(be32_to_cpu(f->n_disks)) - sizeof(digest),
                        &digest);
    return digest;
}

/* Identifies the disks by their devices, images and sizes. */
static void describe_disks(void)
{
    g_autoptr(GString) text = g_string_new("");

    g_clear_pointer(&file.images, g_ptr_array_unref);
    file.images = g_ptr_array_new_with_free_func(g_free);
    GRAPH_RDLOCK_GUARD_MAINLOOP();
    for (unsigned i = 0; i < kemari_bitmap.n; i++) {
        KemariDisk *disk = kemari_bitmap.disk[i].disk;
        BlockDriverState *bs = blk_bs(disk->blk);

        while (bdrv_primary_bs(bs)) {
            bs = bdrv_primary_bs(bs);
        }
        g_string_append_printf(text, "%s %" PRId64 " %s\n", disk->key,
                               disk->size, bs->filename);
        if (kemari_image_flag_is_supported(bs->filename)) {
            g_ptr_array_add(file.images, g_strdup(bs->filename));
        }
    }
    kemari_block_digest((uint8_t *)text->str, text->len, &file.layout);
    kemari_bitmap.supported = file.images->len;
}

void kemari_bitmap_file_get_marks(const KemariBitmapDisk *disk,
                                  KemariMarks *marks)
{
    *marks = (KemariMarks) {};
    for (size_t e = 0; e < KEMARI_MAX_EXTENTS; e++) {
        marks->bits[e / 8] |= disk->extent[e].marked << e % 8;
    }
}

/* Returns new contents for the file, or NULL if it has to be empty. */
static KemariFile *encode(void)
{
    KemariFile *f;

    if (kemari_pairing_is_null(&kemari_bitmap.pairing)) {
        return NULL;
    }
    f = g_malloc0(file_size(kemari_bitmap.n));
    memcpy(f->magic, FILE_MAGIC, sizeof(f->magic));
    f->written_us = cpu_to_be64(g_get_real_time());
    f->data_id = file.data_id;
    f->writer = file.writer;
    f->layout = file.layout;
    f->pairing.id = kemari_bitmap.pairing.id;
    f->pairing.position = cpu_to_be64(kemari_bitmap.pairing.position);
    f->pairing.needed = cpu_to_be64(kemari_bitmap.pairing.needed);
    f->n_disks = cpu_to_be32(kemari_bitmap.n);
    for (unsigned i = 0; i < kemari_bitmap.n; i++) {
        f->disk[i].sample = cpu_to_be64(kemari_bitmap.disk[i].sample);
        kemari_bitmap_file_get_marks(&kemari_bitmap.disk[i], &f->disk[i].marks);
    }
    return f;
}

static void decode(const KemariFile *f)
{
    kemari_bitmap.pairing.id = f->pairing.id;
    kemari_bitmap.pairing.position = be64_to_cpu(f->pairing.position);
    kemari_bitmap.pairing.needed = be64_to_cpu(f->pairing.needed);
    for (unsigned i = 0; i < kemari_bitmap.n; i++) {
        KemariBitmapDisk *disk = &kemari_bitmap.disk[i];

        disk->sample = be64_to_cpu(f->disk[i].sample);
        for (size_t e = 0; e < KEMARI_MAX_EXTENTS; e++) {
            disk->extent[e].marked = kemari_marks_test(&f->disk[i].marks, e);
        }
    }
}

/* Stores @f, or with NULL empties the file.  Returns 0 or -errno. */
static int write_file(KemariFile *f)
{
    ssize_t size, written;

    if (!f) {
        return ftruncate(file.fd, 0) || fsync(file.fd) ? -errno : 0;
    }
    f->checksum = checksum(f);
    size = file_size(be32_to_cpu(f->n_disks));
    written = RETRY_ON_EINTR(pwrite(file.fd, f, size, 0));
    if (written != size) {
        return written < 0 ? -errno : -ENOSPC;
    }
    return qemu_fdatasync(file.fd) ? -errno : 0;
}

/* This may drop the lock. */
static void wake_waiters(void)
{
    CoQueue woken;

    /* A woken write may wait again, and must not be woken in a loop. */
    qemu_co_queue_init(&woken);
    QSIMPLEQ_CONCAT(&woken.entries, &kemari_bitmap.waiting.entries);
    qemu_cond_broadcast(&file.cond);
    qemu_co_enter_all(&woken, &kemari_disks.lock);
}

/* Notes that the file has the contents @f, which are of the present pairing. */
static void note_stored(const KemariFile *f)
{
    kemari_bitmap.others = false;
    kemari_bitmap.binding = f;
    for (unsigned i = 0; f && i < kemari_bitmap.n; i++) {
        for (size_t e = 0; e < KEMARI_MAX_EXTENTS; e++) {
            KemariExtent *extent = &kemari_bitmap.disk[i].extent[e];

            extent->durable = extent->marked &&
                              kemari_marks_test(&f->disk[i].marks, e);
        }
    }
}

/* Makes one attempt, without the lock.  Returns 0 or -errno. */
static int store_once(void)
{
    g_autofree KemariFile *f = encode();
    uint64_t generation = file.generation;
    int ret;

    file.due = false;
    qemu_mutex_unlock(&kemari_disks.lock);
    ret = write_file(f);
    qemu_mutex_lock(&kemari_disks.lock);
    if (!ret && generation == file.generation) {
        note_stored(f);
    }
    return ret;
}

static void store(void)
{
    int ret = store_once();

    if (!ret) {
        return;
    }
    kemari_bitmap_file_report(KEMARI_BITMAP_FILE_STATUS_FAILED,
                              "the bitmap file can't be written: %s",
                              strerror(-ret));
    for (;;) {
        kemari_bitmap_file_invalidate(KEMARI_DOUBT_IO_ERROR);
        if (!store_once()) {
            return;
        }
        timer_mod(file.stuck_timer, 0);
        qemu_mutex_unlock(&kemari_disks.lock);
        g_usleep(RETRY_US);
        qemu_mutex_lock(&kemari_disks.lock);
    }
}

static void arm_stuck_timer(void)
{
    timer_mod(file.stuck_timer,
              qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + STUCK_MS);
}

static void *store_thread(void *opaque)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (;;) {
        while (!file.due) {
            qemu_cond_wait(&file.cond, &kemari_disks.lock);
        }
        file.busy = true;
        file.give_up_us = g_get_monotonic_time() + GIVE_UP_US;
        qemu_cond_broadcast(&file.cond);
        arm_stuck_timer();
        store();
        file.busy = file.stuck = false;
        timer_del(file.stuck_timer);
        wake_waiters();
    }
    return NULL;
}

static void file_is_stuck(void *opaque)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (file.busy && kemari_bitmap.binding) {
        if (!kemari_bitmap.others) {
            kemari_journal_revoke();
        }
        arm_stuck_timer();
    }
}

/* Lets writes go on without marks.  @result completes the report. */
static void give_up(const char *result)
{
    if (kemari_bitmap.binding) {
        kemari_bitmap_file_report(KEMARI_BITMAP_FILE_STATUS_FAILED,
                                  "the bitmap file is stuck, so %s", result);
        kemari_bitmap_file_invalidate(KEMARI_DOUBT_IO_ERROR);
        kemari_bitmap.binding = kemari_bitmap.others = false;
        wake_waiters();
    }
}

/* This drops the lock. */
static void flag_image(void)
{
    g_autoptr(GPtrArray) images = g_ptr_array_ref(file.images);
    bool flagged;

    file.give_up_us = g_get_monotonic_time() + RETRY_US;
    qemu_mutex_unlock(&kemari_disks.lock);
    flagged = kemari_image_flag_set(images, &file.writer);
    qemu_mutex_lock(&kemari_disks.lock);
    if (!file.busy || images != file.images) {
        return;
    }
    if (flagged) {
        give_up("a crash will cause a full resync");
    } else if (!file.stuck) {
        file.stuck = true;
        kemari_bitmap_file_report(KEMARI_BITMAP_FILE_STATUS_FAILED,
                                  "the bitmap file and the images can't be "
                                  "written, and writes wait for either");
    }
}

/* The main loop cannot do this, because it may be draining a waiting write. */
static void *watchdog_thread(void *opaque)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (;;) {
        int64_t left_ms = (file.give_up_us - g_get_monotonic_time()) / 1000;

        if (!file.busy || !kemari_bitmap.binding) {
            qemu_cond_wait(&file.cond, &kemari_disks.lock);
        } else if (left_ms > 0) {
            qemu_cond_timedwait(&file.cond, &kemari_disks.lock, left_ms);
        } else {
            flag_image();
        }
    }
    return NULL;
}

void kemari_bitmap_file_store(void)
{
    if (kemari_bitmap.binding) {
        file.due = true;
        qemu_cond_broadcast(&file.cond);
    }
}

static void set_pairing(const QemuUUID *id)
{
    kemari_bitmap.pairing = (KemariPairing) { .id = *id };
    file.generation++;
    kemari_bitmap_file_store();
}

void kemari_bitmap_file_bind(const QemuUUID *id)
{
    if (!kemari_bitmap.binding) {
        if (file.busy) {
            return;
        }
        for (unsigned i = 0; i < kemari_bitmap.n; i++) {
            for (size_t e = 0; e < KEMARI_MAX_EXTENTS; e++) {
                kemari_bitmap.disk[i].extent[e].durable = false;
            }
        }
        kemari_bitmap.binding = true;
    }
    set_pairing(id);
}

void kemari_bitmap_file_invalidate(KemariDoubt doubt)
{
    if (kemari_bitmap.binding) {
        kemari_bitmap.doubt = doubt;
        set_pairing(&(QemuUUID) {});
    }
}

void kemari_bitmap_file_wait_unbound(void)
{
    while (kemari_bitmap.binding) {
        qemu_cond_wait(&file.cond, &kemari_disks.lock);
    }
}

void kemari_bitmap_file_revoked(void)
{
    give_up("the standby has emptied its own");
}

void kemari_bitmap_file_set_disks(void)
{
    g_autofree KemariFile *f = g_steal_pointer(&file.loaded);

    describe_disks();
    if (!kemari_bitmap.supported) {
        kemari_bitmap_file_invalidate(KEMARI_DOUBT_UNSUPPORTED);
        kemari_bitmap.doubt = KEMARI_DOUBT_UNSUPPORTED;
    } else if (!f) {
        kemari_bitmap_file_invalidate(KEMARI_DOUBT_DISKS_CHANGED);
    } else if (kemari_state->guest_ran) {
        /* An ordinary incoming migration has let the guest write unmarked. */
        kemari_bitmap.doubt = KEMARI_DOUBT_STALE;
    } else if (be32_to_cpu(f->n_disks) != kemari_bitmap.n ||
               memcmp(&f->layout, &file.layout, sizeof(file.layout))) {
        kemari_bitmap.doubt = KEMARI_DOUBT_DISKS_CHANGED;
    } else if (kemari_image_flag_test(file.images, &file.previous)) {
        kemari_bitmap.doubt = KEMARI_DOUBT_IO_ERROR;
    } else {
        /* The next QEMU believes the file only if this one has written it. */
        decode(f);
        kemari_bitmap.binding = true;
        kemari_bitmap_file_store();
    }
}

/*
 * Reads the file into file.loaded if the QEMU @previous has left it.  Otherwise
 * returns the reason for doubt.  Such a file need not be emptied, because it
 * does not name this QEMU.
 */
static KemariDoubt load(const QemuUUID *previous)
{
    g_autofree KemariFile *f = g_malloc0(FILE_MAX_BYTES);
    ssize_t size = RETRY_ON_EINTR(pread(file.fd, f, FILE_MAX_BYTES, 0));
    KemariDigest digest;
    struct stat st;

    if (size < 0 || fstat(file.fd, &st)) {
        return KEMARI_DOUBT_IO_ERROR;
    }
    if (!size) {
        return KEMARI_DOUBT_EMPTY;
    }
    if (size < file_size(be32_to_cpu(f->n_disks)) ||
        (memcmp(f->magic, FILE_MAGIC, sizeof(f->magic)) &&
         memcmp(f->magic, FILE_MAGIC_OLD, sizeof(f->magic)))) {
        return KEMARI_DOUBT_DAMAGED;
    }
    digest = checksum(f);
    if (memcmp(&f->checksum, &digest, sizeof(digest))) {
        return KEMARI_DOUBT_DAMAGED;
    }
    if (memcmp(&f->data_id, &file.data_id, sizeof(file.data_id))) {
        return KEMARI_DOUBT_FOREIGN;
    }
    if (qemu_uuid_is_null(previous) ||
        memcmp(&f->writer, previous, sizeof(*previous))) {
        return KEMARI_DOUBT_STALE;
    }
    /* An older copy from the same QEMU would pass all other checks. */
    if (st.st_ctim.tv_sec * G_USEC_PER_SEC + st.st_ctim.tv_nsec / 1000 >
        be64_to_cpu(f->written_us) + CTIME_SLACK_US) {
        return KEMARI_DOUBT_TOUCHED;
    }
    file.loaded = g_steal_pointer(&f);
    return KEMARI_DOUBT_EMPTY;
}

void kemari_bitmap_file_open(int fd, const QemuUUID *data_id,
                             const QemuUUID *writer, const QemuUUID *previous)
{
    KemariDoubt doubt;

    file.fd = fd;
    file.data_id = *data_id;
    file.writer = *writer;
    file.previous = *previous;
    doubt = load(previous);
    qemu_cond_init(&file.cond);
    file.stuck_timer = timer_new_ms(QEMU_CLOCK_REALTIME, file_is_stuck, NULL);
    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        qemu_co_queue_init(&kemari_bitmap.waiting);
        kemari_bitmap.doubt = doubt;
        kemari_bitmap.open = true;
    }
    qemu_thread_create(&file.thread, "kemari/bitmap", store_thread, NULL,
                       QEMU_THREAD_DETACHED);
    qemu_thread_create(&file.watchdog, "kemari/bmapwdt", watchdog_thread, NULL,
                       QEMU_THREAD_DETACHED);
}
