/*
 * Kemari: checkpoints, acknowledgements and heartbeats on the wire
 *
 * A checkpoint has the changes of RAM, the device state, and the guest's
 * packets that the primary still holds back.  wire.h defines the messages.  The
 * receiver validates every length, count and page ID before it uses them.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "net/filter-kemari.h"
#include "qapi/error.h"
#include "qemu/bitops.h"
#include "qemu/bswap.h"
#include "qemu/ctype.h"
#include "qemu/cutils.h"
#include "qemu/units.h"
#include "migration/kemari/base/holes.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "changes.h"
#include "channel.h"
#include "checkpoint.h"
#include "delta.h"
#include "dictionary.h"
#include "pack.h"
#include "read-orders.h"
#include "records.h"
#include "stream.h"
#include "wire.h"

bool kemari_stream_check_version(const KemariWireHeader *header, Error **errp)
{
    if (be32_to_cpu(header->version) < KEMARI_OLDEST_VERSION) {
        error_setg(errp, "the peer speaks version %" PRIu32 " of the protocol, "
                   "not %d or newer: " KEMARI_UPGRADE_STEP,
                   be32_to_cpu(header->version), KEMARI_OLDEST_VERSION);
        return false;
    }
    return true;
}

void kemari_stream_send_refusal(QIOChannel *ioc, const char *why)
{
    KemariWireRefusal refusal = {
        .header.magic = cpu_to_be32(MAGIC_REFUSED),
        .header.version = cpu_to_be32(KEMARI_VERSION),
        .disk_failed = qatomic_read(&kemari_state->cause) ==
                       KEMARI_CAUSE_STANDBY_DISK,
    };

    pstrcpy(refusal.why, sizeof(refusal.why), why);
    kemari_channel_send(ioc, &refusal, sizeof(refusal), NULL);
}

void kemari_stream_recv_refusal(QIOChannel *ioc, KemariWireRefusal *refusal,
                                size_t size, Error **errp)
{
    if (!kemari_channel_recv(ioc, (uint8_t *)refusal + size,
                             sizeof(*refusal) - size, errp) ||
        !kemari_stream_check_version(&refusal->header, errp)) {
        return;
    }
    if (refusal->disk_failed) {
        kemari_set_cause(KEMARI_CAUSE_STANDBY_DISK);
    }
    refusal->why[sizeof(refusal->why) - 1] = 0;
    for (char *c = refusal->why; *c; c++) {
        if (!qemu_isprint(*c)) {
            *c = '?'; /* The text ends up in logs and in QMP. */
        }
    }
    if (be32_to_cpu(refusal->header.version) == KEMARI_VERSION) {
        error_setg(errp, "the standby refused: %s", refusal->why);
        return;
    }
    error_setg(errp, "the standby, which speaks version %" PRIu32 " of the "
               "protocol, refused: %s", be32_to_cpu(refusal->header.version),
               refusal->why);
}

/*
 * The initial buffer size for device state and packets, which normally
 * suffices.  The buffer grows to at most twice the bytes received, so a
 * corrupt length cannot exhaust memory.
 */
#define DEVICE_BUFFER_SIZE (64 * KiB)

/* Returns how many bytes of the device state are delta-encoded. */
static uint32_t device_delta_len(const KemariCheckpoint *c)
{
    return MIN(c->device_len, KEMARI_DELTA_DEVICES_MAX);
}

/* Frees each batch at once, so that the next capture can use it. */
static bool send_changes(QIOChannel *ioc, KemariCheckpoint *c,
                         KemariPauseFunc *pause, Error **errp)
{
    for (size_t n = 1; n <= c->changes.n_batches; n++) {
        g_autoptr(KemariBatch) batch = QSIMPLEQ_FIRST(&c->changes.batches);

        QSIMPLEQ_REMOVE_HEAD(&c->changes.batches, next);
        if ((n > 1 && pause && !pause(true, errp)) ||
            !kemari_changes_send(ioc, batch, errp)) {
            return false;
        }
        qatomic_set(&c->n_sent, n);
    }
    return true;
}

bool kemari_stream_send_checkpoint(QIOChannel *ioc, KemariCheckpoint *c,
                                   KemariPauseFunc *pause, Error **errp)
{
    uint32_t n_checks = cpu_to_be32(c->n_checks), done = device_delta_len(c);
    KemariWireCheckpoint head = {
        .magic = cpu_to_be32(MAGIC_CKPT),
        .flags = cpu_to_be32(c->flags),
        .seq = cpu_to_be64(c->seq),
        .n_batches = cpu_to_be32(c->changes.n_batches),
        .device_len = cpu_to_be32(c->device_len),
        .packets_len = cpu_to_be32(c->packets_len),
    };
    KemariWireSeq commit = {
        .magic = cpu_to_be32(MAGIC_COMMIT),
        .seq = cpu_to_be64(c->seq),
    };
    struct iovec checks[] = {
        { &n_checks, sizeof(n_checks) },
        { c->checks, c->n_checks * sizeof(*c->checks) },
    };
    struct iovec rest[] = {
        { done ? c->device + done : NULL, c->device_len - done },
        { c->packets, c->packets_len },
        { &commit, sizeof(commit) },
    };

    return kemari_channel_send(ioc, &head, sizeof(head), errp) &&
           send_changes(ioc, c, pause, errp) &&
           kemari_channel_send_iov(ioc, checks, ARRAY_SIZE(checks), errp) &&
           kemari_delta_send(ioc, KEMARI_DELTA_DEVICES, c->device, done,
                             errp) &&
           kemari_channel_send_iov(ioc, rest, ARRAY_SIZE(rest), errp);
}

static void grow_device(KemariCheckpoint *c, uint32_t size)
{
    if (size > c->device_alloc || !c->device) {
        c->device_alloc = MAX(size, DEVICE_BUFFER_SIZE);
        c->device = g_realloc(c->device, c->device_alloc);
    }
}

/*
 * Sends the standby's heartbeat if one is due.  The changes of a gigabyte can
 * fit into the socket's buffers, so the primary may already wait.
 */
static bool report_progress(QIOChannel *ioc, uint64_t before, uint64_t now,
                            Error **errp)
{
    return before / KEMARI_LARGE_PAGES == now / KEMARI_LARGE_PAGES ||
           kemari_stream_send_heartbeat(ioc, KEMARI_ROLE_STANDBY, 0, errp);
}

static bool recv_checks(QIOChannel *ioc, KemariCheckpoint *c, const GArray *ram,
                        Error **errp)
{
    uint32_t n;

    if (!kemari_channel_recv(ioc, &n, sizeof(n), errp)) {
        return false;
    }
    n = be32_to_cpu(n);
    if (n > KEMARI_MAX_CHECKS) {
        error_setg(errp, "checkpoint %" PRIu64 " has too many checksums",
                   c->seq);
        return false;
    }
    if (!kemari_channel_recv(ioc, c->checks, n * sizeof(*c->checks), errp)) {
        return false;
    }
    for (c->n_checks = 0; c->n_checks < n; c->n_checks++) {
        uint64_t id = be64_to_cpu(c->checks[c->n_checks].page_id);

        if (!kemari_changes_check_page(ram, id, errp)) {
            return false;
        }
    }
    return true;
}

/* Receives @n batches of changes, and the checksums. */
static bool recv_ram(QIOChannel *ioc, KemariCheckpoint *c, uint32_t n,
                     Error **errp)
{
    g_autoptr(GArray) ram = kemari_records_list_ram();

    while (n--) {
        uint64_t before = c->changes.n_pages;

        if (!kemari_changes_recv(ioc, c, ram, errp) ||
            !report_progress(ioc, before, c->changes.n_pages, errp)) {
            return false;
        }
    }
    return recv_checks(ioc, c, ram, errp);
}

/* Receives the device state, the packets and the trailer. */
static bool recv_rest(QIOChannel *ioc, KemariCheckpoint *c,
                      KemariWireSeq *commit, Error **errp)
{
    struct iovec iov[] = { { NULL, 0 }, { commit, 0 } };
    uint32_t size = c->device_len + c->packets_len;
    uint32_t got = device_delta_len(c), chunk;

    grow_device(c, got);
    if (!kemari_delta_recv(ioc, KEMARI_DELTA_DEVICES, c->device, got, errp)) {
        return false;
    }
    chunk = c->device_alloc;
    /* Double the buffer as data arrives.  The last read adds the trailer. */
    do {
        chunk = MIN(size - got, chunk);
        grow_device(c, got + chunk);
        iov[0].iov_base = c->device + got;
        iov[0].iov_len = chunk;
        got += chunk;
        if (got == size) {
            iov[1].iov_len = sizeof(*commit);
        }
        if (!kemari_channel_recv_iov(ioc, iov, ARRAY_SIZE(iov), errp)) {
            return false;
        }
        chunk = got;
    } while (got < size);
    c->packets = c->device + c->device_len;
    return true;
}

bool kemari_stream_send_heartbeat(QIOChannel *ioc, KemariRole sender,
                                  uint32_t ms, Error **errp)
{
    KemariWireCheckpoint head = {
        .magic = cpu_to_be32(MAGIC_HEARTBEAT),
        .seq = cpu_to_be64(ms),
    };
    KemariWireSeq ack = {
        .magic = cpu_to_be32(MAGIC_HEARTBEAT),
        .seq = cpu_to_be64(ms),
    };

    return sender == KEMARI_ROLE_PRIMARY ?
           kemari_channel_send(ioc, &head, sizeof(head), errp) :
           kemari_channel_send(ioc, &ack, sizeof(ack), errp);
}

bool kemari_stream_send_stall(QIOChannel *ioc, uint32_t stall, Error **errp)
{
    KemariWireSeq heartbeat = {
        .magic = cpu_to_be32(MAGIC_HEARTBEAT),
        .zero = cpu_to_be32(stall),
    };

    return kemari_channel_send(ioc, &heartbeat, sizeof(heartbeat), errp);
}

/* Handles a heartbeat.  Fails if the peer has been blocked for too long. */
static bool handle_heartbeat(uint64_t ms, Error **errp)
{
    kemari_stats_set_peer_busy_ms(MIN(ms, UINT32_MAX));
    if (ms >= MAX(kemari_settings->timeout_ms,
                  kemari_settings->busy_timeout_ms)) {
        error_setg(errp, "the peer's main loop has been busy for %" PRIu64
                   " ms", ms);
        return false;
    }
    return true;
}

/*
 * Returns true for a valid combination of the flags in checkpoint.h:
 * - a resync message has exactly RESYNC, RECORDS and UNSYNCED;
 * - a part has only PART;
 * - any other may have RUNNING, FINAL and SPARE_LOG;
 * - replicated disks also allow RECORDS and UNSYNCED, and without UNSYNCED also
 *   MISMATCHES, SCAN, BACKLOG and EQUAL.
 */
static bool check_flags(uint32_t flags)
{
    uint32_t disk_flags = kemari_settings->replicated_disks ?
                              KEMARI_CKPT_RECORDS | KEMARI_CKPT_UNSYNCED :
                              0;

    if (flags == KEMARI_CKPT_PART) {
        return true;
    }
    if (disk_flags && flags == (disk_flags | KEMARI_CKPT_RESYNC)) {
        return true;
    }
    if (disk_flags && !(flags & KEMARI_CKPT_UNSYNCED)) {
        disk_flags |= KEMARI_CKPT_MISMATCHES | KEMARI_CKPT_SCAN |
                      KEMARI_CKPT_BACKLOG | KEMARI_CKPT_EQUAL;
    }
    return !(flags & ~(KEMARI_CKPT_RUNNING | KEMARI_CKPT_FINAL |
                       KEMARI_CKPT_SPARE_LOG | disk_flags));
}

bool kemari_stream_recv_checkpoint(QIOChannel *ioc, KemariCheckpoint *c,
                                   Error **errp)
{
    KemariWireCheckpoint head;
    KemariWireSeq commit;
    uint32_t n;

    for (;;) {
        if (!kemari_orders_recv_head(ioc, &head, sizeof(head), errp)) {
            return false;
        }
        if (be32_to_cpu(head.magic) != MAGIC_HEARTBEAT) {
            break;
        }
        if (!handle_heartbeat(be64_to_cpu(head.seq), errp)) {
            return false;
        }
    }
    kemari_stats_set_peer_busy_ms(0);
    if (be32_to_cpu(head.magic) != MAGIC_CKPT ||
        be64_to_cpu(head.seq) != c->seq + 1) {
        error_setg(errp, "unexpected message instead of checkpoint %" PRIu64,
                   c->seq + 1);
        return false;
    }
    c->seq++;
    c->flags = be32_to_cpu(head.flags);
    n = be32_to_cpu(head.n_batches);
    c->device_len = be32_to_cpu(head.device_len);
    c->packets_len = be32_to_cpu(head.packets_len);
    if (!check_flags(c->flags) ||
        n > (c->flags & KEMARI_CKPT_RESYNC ?
                 0 :
                 kemari_settings->staging / KEMARI_BATCH_SIZE) ||
        c->device_len > KEMARI_MAX_DEVICE_STATE ||
        c->packets_len > KEMARI_MAX_PACKETS) {
        error_setg(errp, "the header of checkpoint %" PRIu64 " is malformed",
                   c->seq);
        return false;
    }
    if (!recv_ram(ioc, c, n, errp) || !recv_rest(ioc, c, &commit, errp)) {
        return false;
    }
    if (be32_to_cpu(commit.magic) != MAGIC_COMMIT || commit.zero ||
        be64_to_cpu(commit.seq) != c->seq) {
        error_setg(errp, "checkpoint %" PRIu64 " has an invalid trailer",
                   c->seq);
        return false;
    }
    if (!filter_kemari_check(c->packets, c->packets_len)) {
        error_setg(errp, "the packets of checkpoint %" PRIu64 " are malformed",
                   c->seq);
        return false;
    }
    return true;
}

bool kemari_stream_send_ack(QIOChannel *ioc, uint64_t seq, Error **errp)
{
    KemariWireSeq ack = {
        .magic = cpu_to_be32(MAGIC_ACK),
        .seq = cpu_to_be64(seq),
    };

    return kemari_channel_send(ioc, &ack, sizeof(ack), errp);
}

bool kemari_stream_recv_reply(QIOChannel *ioc, uint64_t seq, bool *acked,
                              uint32_t *stall, Error **errp)
{
    KemariWireSeq ack;

    *acked = false;
    *stall = 0;
    if (!kemari_channel_recv(ioc, &ack, sizeof(ack), errp)) {
        return false;
    }
    if (be32_to_cpu(ack.magic) == MAGIC_HEARTBEAT) {
        *stall = be32_to_cpu(ack.zero);
        return handle_heartbeat(be64_to_cpu(ack.seq), errp);
    }
    if (be32_to_cpu(ack.magic) == MAGIC_DIGEST) {
        return kemari_orders_recv_digest(ioc, &ack, errp);
    }
    kemari_stats_set_peer_busy_ms(0);
    if (be32_to_cpu(ack.magic) == MAGIC_REFUSED) {
        KemariWireRefusal refusal;

        memcpy(&refusal, &ack, sizeof(ack));
        kemari_stream_recv_refusal(ioc, &refusal, sizeof(ack), errp);
        return false;
    }
    if (be32_to_cpu(ack.magic) != MAGIC_ACK || ack.zero ||
        be64_to_cpu(ack.seq) != seq) {
        error_setg(errp,
                   "unexpected message instead of the acknowledgement of "
                   "checkpoint %" PRIu64,
                   seq);
        return false;
    }
    *acked = true;
    return true;
}

bool kemari_stream_recv_ack(QIOChannel *ioc, uint64_t seq, Error **errp)
{
    bool acked = false;
    uint32_t stall;

    while (!acked && kemari_stream_recv_reply(ioc, seq, &acked, &stall, errp)) {
        /* Skip the heartbeats.  Before the join, they name no stall. */
    }
    return acked;
}

void kemari_stream_apply_checkpoint(KemariCheckpoint *c, QIOChannel *ioc)
{
    g_autoptr(GArray) ram = kemari_records_list_ram();
    KemariBatch *batch;
    uint64_t done = 0;

    QSIMPLEQ_FOREACH(batch, &c->changes.batches, next) {
        for (size_t at = 0; at < batch->len;) {
            uint64_t before = done;

            done += kemari_changes_apply(batch, &at, ram);
            if (ioc && !report_progress(ioc, before, done, NULL)) {
                ioc = NULL; /* A committed checkpoint must be completed. */
            }
        }
    }
}

/* Verifies the @n @checks, which are those of adjacent pages. */
static bool verify_run(const KemariWireCheck *checks, unsigned n,
                       const GArray *ram, Error **errp)
{
    uint64_t id = be64_to_cpu(checks->page_id);
    uint32_t crcs[BITS_PER_LONG];
    unsigned long swapped =
        kemari_holes_checksum(kemari_changes_find_page(ram, id), n, crcs);

    for (unsigned i = 0; i < n; i++) {
        if (!(swapped >> i & 1) && crcs[i] != be32_to_cpu(checks[i].crc)) {
            error_setg(errp, "its " KEMARI_MEMORY_DIFFERS ": page %" PRIu64
                       " of RAM block %" PRIu64 " has a wrong checksum",
                       KEMARI_PAGE_NUMBER(id) + i, KEMARI_PAGE_BLOCK(id));
            return false;
        }
    }
    kemari_stats_add_count(KEMARI_COUNT_CHECKED, n - ctpopl(swapped));
    return true;
}

bool kemari_stream_verify_checkpoint(KemariCheckpoint *c, Error **errp)
{
    g_autoptr(GArray) ram = kemari_records_list_ram();

    for (uint32_t i = 0, n; i < c->n_checks; i += n) {
        const KemariWireCheck *checks = c->checks + i;

        n = 1;
        while (n < MIN(c->n_checks - i, BITS_PER_LONG) &&
               be64_to_cpu(checks[n].page_id) ==
                   be64_to_cpu(checks->page_id) + n) {
            n++;
        }
        if (!verify_run(checks, n, ram, errp)) {
            return false;
        }
    }
    c->n_checks = 0;
    return true;
}

void kemari_stream_end(void)
{
    kemari_channel_drop_input();
    kemari_delta_reset();
    kemari_orders_end();
    kemari_pack_reset();
    kemari_dictionary_end();
    kemari_batch_trim(true);
}

bool kemari_stream_send_limit(QIOChannel *ioc, uint32_t limit, Error **errp)
{
    cpu_to_be32s(&limit);
    return kemari_channel_send(ioc, &limit, sizeof(limit), errp);
}

bool kemari_stream_recv_limit(QIOChannel *ioc, uint32_t *limit, Error **errp)
{
    if (!kemari_channel_recv(ioc, limit, sizeof(*limit), errp)) {
        return false;
    }
    be32_to_cpus(limit);
    return true;
}

/* Converts between host and big-endian byte order. */
static void swap_progress(KemariProgress *progress)
{
    progress->pending = cpu_to_be32(progress->pending);
    progress->busy_us = cpu_to_be32(progress->busy_us);
    progress->waited_us = cpu_to_be32(progress->waited_us);
}

bool kemari_stream_send_progress(QIOChannel *ioc, KemariProgress progress,
                                 Error **errp)
{
    swap_progress(&progress);
    return kemari_channel_send(ioc, &progress, sizeof(progress), errp);
}

bool kemari_stream_recv_progress(QIOChannel *ioc, uint32_t limit,
                                 KemariProgress *progress, Error **errp)
{
    if (!kemari_channel_recv(ioc, progress, sizeof(*progress), errp)) {
        return false;
    }
    swap_progress(progress);
    if (progress->pending > limit) {
        error_setg(errp, "the standby has acknowledged a checkpoint before its "
                   "disks had the flushed writes");
        return false;
    }
    return true;
}
