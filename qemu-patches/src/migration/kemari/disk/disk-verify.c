/*
 * Kemari: online verification and repair of replicated disks
 *
 * Like "drbdadm verify", this compares block digests while the VM stays
 * protected.  For each batch, the primary's scan starts before a checkpoint is
 * taken, and the standby's after it has replayed that checkpoint.  So both see
 * all writes that had completed at the start.  A block that was written later
 * may legitimately differ, and is scanned again.
 *
 * A repair also sends the primary's block through the journal.  The mismatch
 * stays listed until another scan finds the blocks equal.  A replica that is
 * not connected is repaired by its next resync instead.  A resync spares the
 * listed blocks, so the repair ends by taking its blocks off the list.
 *
 * A run covers the disks in batches.  A scan hashes the blocks of a batch on
 * one side (disk-scan.h), and a block that differs is a mismatch (mismatch.h).
 * The journal is the queue of writes that the standby repeats (journal.h).
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari.h"
#include "qemu/cutils.h"
#include "qemu/lockable.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/trigger.h"
#include "migration/kemari/stream/records.h"
#include "disk-scan.h"
#include "disk-verify.h"
#include "disks.h"
#include "journal-queue.h"
#include "mismatch.h"

/* A block is skipped if the guest writes to it during this many scans. */
#define MAX_TRIES 4

/* Each poll for the standby's result costs a checkpoint. */
#define POLL_MS 20

/* The journal has space for one such write beyond its window. */
#define REPAIR_BYTES KEMARI_MAX_WRITE

typedef struct KemariBlock {
    bool needs_scan;
    bool touched;               /* The guest wrote to it during this scan. */
    bool repaired;
    uint8_t tries;
} KemariBlock;

/* Protected by kemari_disks.lock */
static struct {
    KemariVerifyState state;
    uint64_t number;            /* identifies the run */
    bool repair;
    uint64_t bandwidth;         /* bytes per second; 0: no limit */
    /* @unlisted counts the mismatches that did not fit into their table. */
    uint64_t skipped, unlisted; /* bytes */
    int64_t next_us;

    /* The current batch; everything before it is done. */
    unsigned disk;
    int64_t offset, bytes;
    KemariBlock block[KEMARI_SCAN_BLOCKS];
} run;

/* Owned by the stream thread, and lent to the link thread with a message */
static struct {
    KemariScan *ours;           /* NULL between two scans */
    uint64_t run;               /* the run that @ours belongs to */
    int64_t since_us;
    bool requested, answered;
    KemariScanResult theirs;
} scan;

static bool is_running(void)
{
    return run.state == KEMARI_VERIFY_STATE_RUNNING;
}

static void set_state(KemariVerifyState state)
{
    run.state = state;
    kemari_mismatch_notify();
}

static KemariBlock *block_at(int64_t offset)
{
    return &run.block[(offset - run.offset) / KEMARI_BLOCK_SIZE];
}

void kemari_disk_verify_written(KemariDisk *disk, int64_t offset, int64_t bytes,
                                int ret)
{
    int64_t at = MAX(QEMU_ALIGN_DOWN(offset, KEMARI_BLOCK_SIZE), run.offset);
    int64_t end = MIN(offset + bytes, run.offset + run.bytes);

    /* Flag the blocks of the current batch that the write overlaps. */
    for (; disk->index == run.disk && at < end; at += KEMARI_BLOCK_SIZE) {
        block_at(at)->touched = true;
    }
    if (ret >= 0) {
        kemari_mismatch_written(disk, offset, bytes);
    }
}

/*
 * Compares block @i of the two scans.  Returns true if it needs another scan.
 */
static bool compare_block(KemariBlock *block, unsigned i)
{
    const KemariDigest *digest = &scan.ours->result.digests[i];
    uint8_t *data = scan.ours->data + i * KEMARI_BLOCK_SIZE;
    int64_t offset = scan.ours->offset + i * KEMARI_BLOCK_SIZE;
    KemariDisk *disk = scan.ours->disk;
    int64_t bytes = MIN(KEMARI_BLOCK_SIZE, disk->size - offset);
    bool readable = !kemari_digest_is_unreadable(digest);

    /* One side or both cannot read it, and that is already reported. */
    if (kemari_mismatch_has_lost(disk, offset)) {
        return false;
    }
    if (readable && !memcmp(digest, &scan.theirs.digests[i], sizeof(*digest))) {
        kemari_mismatch_equal(disk, offset, bytes);
        return false;
    }
    /* A guest write may explain the difference.  Retry, or finally skip it. */
    if (block->touched || kemari_journal_is_writing(disk, offset, bytes)) {
        run.skipped += ++block->tries == MAX_TRIES ? bytes : 0;
        return block->tries < MAX_TRIES;
    }
    /* Send our block once, and check the result with another scan. */
    if (run.repair && readable && !block->repaired) {
        /* The scan has not filled the buffer if the block is a hole. */
        if (buffer_is_zero(digest, sizeof(*digest))) {
            memset(data, 0, bytes);
        }
        kemari_journal_repair(disk, offset, bytes, data);
        block->repaired = true;
        return true;
    }
    /* The remains of a failed write look like corruption, and count as such. */
    if (!kemari_mismatch_add(disk, offset)) {
        run.unlisted += bytes;
        kemari_mismatch_set_unlisted(MAX(run.unlisted,
                                         kemari_mismatch_unlisted()));
    }
    return false;
}

/* Evaluates the finished scans of both sides, and paces the next scan. */
static void compare_scans(void)
{
    const KemariScan *ours = scan.ours;
    int64_t hole = QEMU_ALIGN_DOWN(MIN(ours->result.hole, scan.theirs.hole),
                                   KEMARI_BLOCK_SIZE);
    KemariBlock *block = block_at(ours->offset);
    bool repaired = false;

    /* If a hole on both sides covers the rest of the batch, skip to its end. */
    if (ours->offset + hole >= run.offset + run.bytes) {
        kemari_mismatch_equal(ours->disk, ours->offset, hole);
        run.offset = ours->offset + hole;
        run.bytes = 0;
        return;
    }
    for (unsigned i = 0; i * KEMARI_BLOCK_SIZE < ours->bytes; i++) {
        block[i].needs_scan = block[i].needs_scan &&
                              compare_block(&block[i], i);
        repaired |= block[i].needs_scan && block[i].repaired;
    }
    if (repaired) {
        kemari_journal_flush();
    }
    if (run.bandwidth) {
        run.next_us = scan.since_us + ours->bytes * 1000000 / run.bandwidth;
    }
}

/* Advances to the next batch.  Returns false after the last one. */
static bool next_batch(void)
{
    /* A repair overwrites only what was reported to the operator. */
    bool listed_only = run.repair && !kemari_mismatch_unlisted();
    uint64_t max_bytes = run.repair ? REPAIR_BYTES : KEMARI_SCAN_BYTES;

    /* With a bandwidth limit, a batch takes about a quarter of a second. */
    if (run.bandwidth) {
        max_bytes = QEMU_ALIGN_UP(MIN(max_bytes, run.bandwidth / 4 + 1),
                                  KEMARI_BLOCK_SIZE);
    }
    run.offset += run.bytes;
    run.bytes = 0;
    for (; run.disk < kemari_disks.n; run.disk++, run.offset = 0) {
        KemariDisk *disk = kemari_disks.disk[run.disk];

        if (listed_only) {
            run.offset = kemari_mismatch_next(disk, run.offset);
        }
        run.bytes = MIN(max_bytes, disk->size - run.offset);
        for (int64_t at = run.offset; at < run.offset + run.bytes;
             at += KEMARI_BLOCK_SIZE) {
            *block_at(at) = (KemariBlock) {
                .needs_scan = !listed_only ||
                              kemari_mismatch_is_listed(disk, at),
            };
        }
        if (run.bytes) {
            return true;
        }
    }
    return false;
}

/*
 * Scans the part of the batch that needs it.  Returns false if there is none.
 */
static bool start_scan(void)
{
    int64_t first = INT64_MAX, end = 0, batch_end = run.offset + run.bytes;

    for (int64_t at = run.offset; at < batch_end; at += KEMARI_BLOCK_SIZE) {
        block_at(at)->touched = false;
        if (block_at(at)->needs_scan) {
            first = MIN(first, at);
            end = MIN(at + KEMARI_BLOCK_SIZE, batch_end);
        }
    }
    if (!end) {
        return false;
    }
    scan.ours = kemari_disk_scan_start(kemari_disks.disk[run.disk], first,
                                       end - first);
    scan.run = run.number;
    scan.since_us = g_get_monotonic_time();
    scan.requested = scan.answered = false;
    return true;
}

bool kemari_disk_verify_step(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    /*
     * When both sides are done, compare, unless that run has ended meanwhile.
     */
    if (scan.ours && scan.answered && qatomic_load_acquire(&scan.ours->done)) {
        if (is_running() && scan.run == run.number) {
            compare_scans();
        }
        g_clear_pointer(&scan.ours, kemari_disk_scan_unref);
    }
    /*
     * When the next scan is due, rescan what is left of this batch, or else
     * start the next batch.  If there is neither, the run is complete.
     */
    if (!scan.ours && is_running() && g_get_monotonic_time() >= run.next_us &&
        !start_scan() && !(next_batch() && start_scan())) {
        if (run.repair) {
            /*
             * This run has reached only the current standby.  Drop the entries
             * of former standbys, so that their next resync repairs them.
             */
            kemari_mismatch_resolve(true);
        }
        kemari_mismatch_set_unlisted(run.unlisted);
        set_state(KEMARI_VERIFY_STATE_DONE);
    }
    return scan.ours && !scan.answered;
}

uint32_t kemari_disk_verify_delay_ms(void)
{
    int64_t now_us = g_get_monotonic_time();

    /* Back off: add a quarter of the scan's age to the polling interval. */
    if (scan.ours) {
        return scan.answered && qatomic_read(&scan.ours->done) ? 0 :
               POLL_MS + (now_us - scan.since_us) / 4000;
    }
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    return is_running() ? MAX(run.next_us - now_us, 0) / 1000 + 1 : UINT32_MAX;
}

bool kemari_disk_verify_send(QIOChannel *ioc, Error **errp)
{
    /* Send the range only once; NULL polls for the result. */
    const KemariScan *request = scan.requested ? NULL : scan.ours;

    scan.requested = true;
    return kemari_disk_scan_send_request(ioc, request, errp);
}

bool kemari_disk_verify_recv(QIOChannel *ioc, Error **errp)
{
    return kemari_disk_scan_recv_result(ioc, &scan.answered, &scan.theirs,
                                        errp);
}

/*
 * Ends a run that has no standby to scan.  A comparison is aborted.  A repair
 * counts as done, because the next resync will copy the remaining blocks.
 */
static void end_without_pair(void)
{
    if (is_running() && run.repair) {
        /* Move all mismatches from the list to the write-intent bitmaps. */
        kemari_mismatch_resolve(false);
        set_state(KEMARI_VERIFY_STATE_DONE);
    } else if (is_running()) {
        set_state(KEMARI_VERIFY_STATE_ABORTED);
    }
}

bool kemari_disk_verify_begin_stream(Error **errp)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    end_without_pair();
    return kemari_mismatch_check_resync(errp);
}

void kemari_disk_verify_end_stream(bool powered_off)
{
    g_clear_pointer(&scan.ours, kemari_disk_scan_unref);
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    /*
     * After a power-off, QEMU exits and loses its write-intent bitmaps.  Abort
     * a repair instead of moving its mismatches there, so they stay listed.
     */
    if (is_running() && powered_off) {
        set_state(KEMARI_VERIFY_STATE_ABORTED);
    }
    end_without_pair();
}

void qmp_x_kemari_verify(KemariVerifyAction action, bool has_bandwidth,
                         uint64_t bandwidth, Error **errp)
{
    bool paired = kemari_state->state == KEMARI_STATE_PROTECTED;
    uint64_t number;

    if (!kemari_settings->replicated_disks ||
        kemari_state->role == KEMARI_ROLE_STANDBY) {
        error_setg(errp,
                   "this is not the primary of a VM with replicated disks");
        return;
    }
    if (action == KEMARI_VERIFY_ACTION_COMPARE && !paired) {
        error_setg(errp, "the VM is not protected");
        return;
    }

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (action == KEMARI_VERIFY_ACTION_CANCEL) {
        set_state(is_running() ? KEMARI_VERIFY_STATE_ABORTED : run.state);
        return;
    }
    if (action == KEMARI_VERIFY_ACTION_COMPARE && is_running() && run.repair) {
        error_setg(errp, "a repair is running on the disk replicas");
        return;
    }
    /* A repair always starts over.  A running comparison only changes speed. */
    if (action == KEMARI_VERIFY_ACTION_REPAIR || !is_running()) {
        number = run.number + 1;
        memset(&run, 0, sizeof(run));
        run.number = number;
        run.repair = action == KEMARI_VERIFY_ACTION_REPAIR;
    }
    run.bandwidth = has_bandwidth ? bandwidth : 0;
    set_state(KEMARI_VERIFY_STATE_RUNNING);
    /* If there is a stream, wake its thread by requesting a checkpoint. */
    if (kemari_state->ioc) {
        kemari_trigger_request(KEMARI_REASON_INTERVAL);
    } else {
        end_without_pair();
    }
}

KemariVerifyInfo *qmp_query_kemari_verify(Error **errp)
{
    KemariVerifyInfo *info = g_new0(KemariVerifyInfo, 1);

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    info->state = run.state;
    info->repair = run.repair;
    info->skipped = run.skipped;
    info->done = run.offset;
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        info->total += kemari_disks.disk[i]->size;
        info->done += i < run.disk ? kemari_disks.disk[i]->size : 0;
    }
    kemari_mismatch_query(info);
    return info;
}
