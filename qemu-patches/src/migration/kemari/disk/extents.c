/*
 * Kemari: the coarse write-intent bitmap that survives a crash
 *
 * Clearing a mark relies on the peer's data.  If the peer's host is restored
 * from a snapshot, its image and its file go back together, and the cleared
 * mark would hide a difference.  So each file has its position in the pairing,
 * and the position that it needs of the other one.  Marks are cleared a few
 * passes late, so that the peer has normally stored that position by then.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/bswap.h"
#include "qemu/cutils.h"
#include "qemu/host-utils.h"
#include "qemu/lockable.h"
#include "qemu/timer.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/stream/channel.h"
#include "bitmap-file.h"
#include "extents.h"

/*
 * Each new mark costs a synchronous write, and each mark costs a resync the
 * reading of its extent.  A disk has about USUAL_EXTENTS, unless they would
 * exceed USUAL_MAX_BYTES.  These numbers are part of the stream format.
 */
#define USUAL_EXTENTS 256
#define USUAL_MAX_BYTES (256 * MiB)

/* A mark is cleared when its regions have been clean for so many passes. */
#define CLEAR_PASSES 3

#define FOREACH_BITMAP_DISK(d)                                  \
    for (KemariBitmapDisk *d = kemari_bitmap.disk;              \
         d < kemari_bitmap.disk + kemari_bitmap.n; d++)

/* The standby appends the KemariMarks of each disk if it has a pairing. */
typedef struct QEMU_PACKED KemariWireBitmap {
    KemariPairing pairing;
    uint8_t open;
    uint8_t doubt;              /* KemariDoubt */
} KemariWireBitmap;

/* Protected by kemari_disks.lock */
static KemariWireBitmap peer;   /* in host byte order */
static uint64_t positions[CLEAR_PASSES]; /* at the last passes, newest first */
static QEMUTimer *pass_timer, *removal_timer;

static const char *const doubt_text[KEMARI_DOUBT__MAX] = {
    [KEMARI_DOUBT_NO_FILE] = "is not in use",
    [KEMARI_DOUBT_EMPTY] = "is empty",
    [KEMARI_DOUBT_DAMAGED] = "is damaged",
    [KEMARI_DOUBT_FOREIGN] = "belongs to another replica",
    [KEMARI_DOUBT_STALE] = "is older than the last change of the images",
    [KEMARI_DOUBT_TOUCHED] = "was changed by another program",
    [KEMARI_DOUBT_DISKS_CHANGED] = "does not cover a change of the disks",
    [KEMARI_DOUBT_IO_ERROR] = "has had an I/O error",
    [KEMARI_DOUBT_PEER] = "was emptied, because its peer had no usable one",
    [KEMARI_DOUBT_DIFFERENCE] = "has missed a difference between the replicas",
    [KEMARI_DOUBT_UNSUPPORTED] = "needs an image file with extended attributes",
};

static size_t extent_regions(const KemariDisk *disk)
{
    uint64_t usual = MIN(DIV_ROUND_UP(disk->n_regions, USUAL_EXTENTS),
                         USUAL_MAX_BYTES / KEMARI_REGION_SIZE);

    return pow2ceil(MAX(usual,
                        DIV_ROUND_UP(disk->n_regions, KEMARI_MAX_EXTENTS)));
}

static bool is_clean(const KemariBitmapDisk *d, size_t extent)
{
    size_t first = extent * d->extent_regions;

    QEMU_BUILD_BUG_ON(KEMARI_REGION_CLEAN != 0);
    return first >= d->disk->n_regions ||
           buffer_is_zero(d->disk->regions + first,
                          MIN(d->extent_regions, d->disk->n_regions - first));
}

/* Returns true if the replicas have been equal in @extent for long enough. */
static bool grow_older(KemariBitmapDisk *d, size_t extent)
{
    KemariExtent *e = &d->extent[extent];

    e->age = e->marked && is_clean(d, extent) ? e->age + 1 : 0;
    return e->age > CLEAR_PASSES;
}

static void schedule_pass(void)
{
    timer_mod(pass_timer, qemu_clock_get_ms(QEMU_CLOCK_REALTIME) +
                              kemari_settings->clean_ms);
}

static void run_pass(void *opaque)
{
    bool changed;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    changed = kemari_bitmap.pairing.position != positions[0];
    if (kemari_state->state == KEMARI_STATE_IN_SYNC ||
        kemari_state->state == KEMARI_STATE_PROTECTED ||
        kemari_state->state == KEMARI_STATE_SYNCHRONIZED) {
        FOREACH_BITMAP_DISK(d) {
            for (size_t e = 0; e < KEMARI_MAX_EXTENTS; e++) {
                if (grow_older(d, e)) {
                    d->sample = d->extent[e].last_region ?: d->sample;
                    d->extent[e] = (KemariExtent) {};
                    kemari_bitmap.pairing.needed = positions[CLEAR_PASSES - 1];
                    changed = true;
                }
            }
        }
    }
    schedule_pass();
    memmove(positions + 1, positions, sizeof(positions) - sizeof(*positions));
    positions[0] = kemari_bitmap.pairing.position;
    if (changed) {
        kemari_bitmap_file_store();
    }
}

static void removal_cb(void *opaque)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    kemari_bitmap_file_invalidate(KEMARI_DOUBT_DISKS_CHANGED);
}

void kemari_extents_disk_removed(void)
{
    /* An exiting QEMU removes all disks, too, but runs no more timers. */
    if (removal_timer) {
        timer_mod(removal_timer, 0);
    }
}

static bool has_same_disks(void)
{
    bool same = kemari_bitmap.n == kemari_disks.n;

    for (unsigned i = 0; same && i < kemari_disks.n; i++) {
        same = kemari_bitmap.disk[i].disk == kemari_disks.disk[i] &&
               kemari_bitmap.disk[i].size == kemari_disks.disk[i]->size;
    }
    return same;
}

void kemari_extents_attach(void)
{
    if (!kemari_bitmap.open || (pass_timer && has_same_disks())) {
        return;
    }
    if (!pass_timer) {
        pass_timer = timer_new_ms(QEMU_CLOCK_REALTIME, run_pass, NULL);
        removal_timer = timer_new_ms(QEMU_CLOCK_REALTIME, removal_cb, NULL);
    }
    g_free(kemari_bitmap.disk);
    kemari_bitmap.n = kemari_disks.n;
    kemari_bitmap.disk = g_new0(KemariBitmapDisk, kemari_disks.n);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariBitmapDisk *d = &kemari_bitmap.disk[i];

        d->disk = kemari_disks.disk[i];
        d->size = d->disk->size;
        d->extent_regions = extent_regions(d->disk);
    }
    kemari_bitmap_file_set_disks();
}

/* A new disk or range needs no mark: the file then describes other disks. */
bool kemari_extents_try_mark(const KemariDisk *disk, int64_t offset,
                             int64_t bytes)
{
    bool durable = true;

    FOREACH_BITMAP_DISK(d) {
        if (d->disk != disk || offset >= d->size) {
            continue;
        }
        KEMARI_FOREACH_REGION(r, offset, MIN(bytes, d->size - offset)) {
            KemariExtent *e = &d->extent[r / d->extent_regions];

            if (!e->marked) {
                e->marked = true;
                kemari_bitmap_file_store();
            }
            e->age = 0;
            e->last_region = r;
            durable &= e->durable;
        }
    }
    return durable || !kemari_bitmap.binding;
}

void coroutine_fn kemari_extents_mark(KemariDisk *disk, int64_t offset,
                                      int64_t bytes)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    while (!kemari_extents_try_mark(disk, offset, bytes)) {
        qemu_co_queue_wait(&kemari_bitmap.waiting, &kemari_disks.lock);
    }
}

static void swap_pairing(KemariPairing *pairing)
{
    pairing->position = cpu_to_be64(pairing->position);
    pairing->needed = cpu_to_be64(pairing->needed);
}

static bool send_marks(QIOChannel *ioc, Error **errp)
{
    FOREACH_BITMAP_DISK(d) {
        KemariMarks marks;

        WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
            kemari_bitmap_file_get_marks(d, &marks);
        }
        if (!kemari_channel_send(ioc, &marks, sizeof(marks), errp)) {
            return false;
        }
    }
    return true;
}

static bool recv_marks(QIOChannel *ioc, Error **errp)
{
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariMarks marks;

        if (!kemari_channel_recv(ioc, &marks, sizeof(marks), errp)) {
            return false;
        }
        QEMU_LOCK_GUARD(&kemari_disks.lock);
        if (kemari_bitmap.open) {
            kemari_bitmap.disk[i].peer = marks;
        }
    }
    return true;
}

bool kemari_extents_handshake(QIOChannel *ioc, Error **errp)
{
    KemariWireBitmap ours = {}, theirs = {};

    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        peer = theirs;
        ours = (KemariWireBitmap) {
            kemari_bitmap.pairing, kemari_bitmap.supported, kemari_bitmap.doubt,
        };
    }
    swap_pairing(&ours.pairing);
    if (!kemari_channel_send(ioc, &ours, sizeof(ours), errp) ||
        !kemari_channel_recv(ioc, &theirs, sizeof(theirs), errp)) {
        return false;
    }
    swap_pairing(&theirs.pairing);
    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        peer = theirs;
    }
    if (kemari_state->role == KEMARI_ROLE_STANDBY) {
        return kemari_pairing_is_null(&ours.pairing) || send_marks(ioc, errp);
    }
    return kemari_pairing_is_null(&theirs.pairing) || recv_marks(ioc, errp);
}

/* Returns a new text that says why the files don't apply, or NULL. */
static char *find_doubt(void)
{
    const KemariPairing *ours = &kemari_bitmap.pairing;

    if (kemari_pairing_is_null(ours)) {
        return g_strconcat("the primary's bitmap file ",
                           doubt_text[kemari_bitmap.doubt], NULL);
    }
    if (kemari_pairing_is_null(&peer.pairing)) {
        return g_strconcat("the standby's bitmap file ",
                           peer.doubt < KEMARI_DOUBT__MAX ?
                               doubt_text[peer.doubt] : "is in doubt", NULL);
    }
    if (!kemari_pairing_id_is_equal(ours, &peer.pairing)) {
        return g_strdup("the two bitmap files are from different pairs");
    }
    if (ours->position < peer.pairing.needed ||
        peer.pairing.position < ours->needed) {
        return g_strdup_printf("the %s's bitmap file is older than its peer "
                               "expects, as after a restore",
                               ours->position < peer.pairing.needed ?
                                   "primary" : "standby");
    }
    return NULL;
}

bool kemari_extents_plan(void)
{
    g_autofree char *doubt = NULL;

    if (!kemari_bitmap.open) {
        return false;
    }
    doubt = find_doubt();
    if (doubt) {
        kemari_bitmap_file_report(KEMARI_BITMAP_FILE_STATUS_UNUSED,
                                  "the resync compares all blocks: %s", doubt);
    } else {
        kemari_bitmap_file_report(KEMARI_BITMAP_FILE_STATUS_USED,
                                  "the resync compares only the extents that "
                                  "the bitmap files mark");
    }
    return !doubt;
}

bool kemari_extents_is_marked(const KemariDisk *disk, size_t region)
{
    const KemariBitmapDisk *d = &kemari_bitmap.disk[disk->index];
    size_t extent = region / d->extent_regions;

    return d->extent[extent].marked || kemari_marks_test(&d->peer, extent);
}

size_t kemari_extents_sample(const KemariDisk *disk)
{
    size_t sample = kemari_bitmap.disk[disk->index].sample;

    return sample < disk->n_regions ? sample : 0;
}

void kemari_extents_joined(void)
{
    if (!kemari_bitmap.supported) {
        return;
    }
    kemari_bitmap.others |= kemari_bitmap.binding &&
        (kemari_pairing_is_null(&peer.pairing) ||
         !kemari_pairing_id_is_equal(&peer.pairing, &kemari_bitmap.pairing));
    if (!peer.open) {
        kemari_bitmap_file_invalidate(KEMARI_DOUBT_PEER);
        return;
    }
    /* A region may differ without a write, as it does if it is unreadable. */
    FOREACH_BITMAP_DISK(d) {
        for (size_t e = 0; e < KEMARI_MAX_EXTENTS; e++) {
            d->extent[e].marked |= !is_clean(d, e);
            d->extent[e].age = 0;
        }
    }
    /* A QEMU is a standby only once, so its UUID identifies the join. */
    kemari_bitmap_file_bind(kemari_state->role == KEMARI_ROLE_STANDBY ?
                                &kemari_settings->instance :
                                &kemari_settings->peer);
    memset(positions, 0, sizeof(positions));
    schedule_pass();
}

void kemari_extents_count_clear(void)
{
    kemari_bitmap.pairing.position++;
}

void kemari_extents_distrust(void)
{
    kemari_bitmap_file_invalidate(KEMARI_DOUBT_DIFFERENCE);
}

void kemari_extents_forget(void)
{
    kemari_bitmap_file_invalidate(KEMARI_DOUBT_DISKS_CHANGED);
    kemari_bitmap_file_wait_unbound();
}

void coroutine_fn kemari_extents_revoke(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    kemari_bitmap_file_invalidate(KEMARI_DOUBT_PEER);
    while (kemari_bitmap.binding) {
        qemu_co_queue_wait(&kemari_bitmap.waiting, &kemari_disks.lock);
    }
}

void kemari_extents_revoked(void)
{
    kemari_bitmap_file_revoked();
}
