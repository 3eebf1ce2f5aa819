/*
 * Kemari: checkpoints, acknowledgements and heartbeats on the wire
 *
 * A checkpoint has the dirty pages with a table of their IDs, the device state,
 * and the guest's packets that the primary still holds back.  Pages may be
 * delta-encoded against a cache that both sides keep.  wire.h defines the
 * messages.  The receiver validates every length, count and page ID before it
 * uses them.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/target_page.h"
#include "migration/misc.h"
#include "migration/ram.h"
#include "net/filter-kemari.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/ctype.h"
#include "qemu/cutils.h"
#include "qemu/rcu.h"
#include "qemu/units.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "channel.h"
#include "checkpoint.h"
#include "delta.h"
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

/*
 * The first pages of the device state are delta-encoded too.  Their IDs name a
 * RAM block that does not exist.
 */
#define KEMARI_DEVICE_PAGE(n) KEMARI_PAGE(UINT16_MAX, n)

/* This suffices for 64 vCPUs with AMX and nested state. */
#define DEVICE_DELTA_MAX (2 * MiB)

/* Returns how many whole pages of the device state are delta-encoded. */
static uint32_t device_pages(const KemariCheckpoint *c)
{
    return MIN(c->device_len, DEVICE_DELTA_MAX) / qemu_target_page_size();
}

KemariDelta *kemari_stream_records_delta(const KemariCheckpoint *c)
{
    return c->flags & KEMARI_CKPT_RESYNC ? NULL : c->delta;
}

/*
 * Returns page @i of @c, and its ID.  Device state pages follow the RAM pages.
 */
static uint8_t *page_at(KemariCheckpoint *c, uint32_t i, uint64_t *page_id)
{
    size_t page_size = qemu_target_page_size();

    if (i < c->n_pages) {
        *page_id = be64_to_cpu(c->table[i]);
        return c->pages + i * page_size;
    }
    *page_id = KEMARI_DEVICE_PAGE(i - c->n_pages);
    return c->device + (i - c->n_pages) * page_size;
}

/* Returns the next chunk to send, starting at page *@i, and advances *@i. */
static struct iovec next_pages(KemariCheckpoint *c, uint32_t *i, uint32_t end)
{
    bool room = true;

    if (*i == end) {
        return (struct iovec) {};
    }
    while (room && *i < end) {
        uint64_t page_id;
        uint8_t *page = page_at(c, (*i)++, &page_id);

        room = kemari_delta_add(c->delta, page_id, page);
    }
    return kemari_delta_take(c->delta);
}

bool kemari_stream_send_checkpoint(QIOChannel *ioc, KemariCheckpoint *c,
                                   Error **errp)
{
    /* This many bytes of the device state are sent as pages. */
    size_t in_pages = device_pages(c) * qemu_target_page_size();
    KemariWireCheckpoint head = {
        .magic = cpu_to_be32(MAGIC_CKPT),
        .flags = cpu_to_be32(c->flags),
        .seq = cpu_to_be64(c->seq),
        .n_pages = cpu_to_be32(c->n_pages),
        .device_len = cpu_to_be32(c->device_len),
        .packets_len = cpu_to_be32(c->packets_len),
    };
    KemariWireSeq commit = {
        .magic = cpu_to_be32(MAGIC_COMMIT),
        .seq = cpu_to_be64(c->seq),
    };
    struct iovec iov[] = {
        { &head, sizeof(head) },
        { c->table, c->n_pages * sizeof(uint64_t) },
        { NULL, 0 },
        { in_pages ? c->device + in_pages : c->device,
          c->device_len - in_pages },
        { c->packets, c->packets_len },
        { &commit, sizeof(commit) },
    };
    uint32_t sent = 0, end = c->n_pages + device_pages(c);

    qatomic_set_u64(&c->bytes,
                    iov[1].iov_len + iov[3].iov_len + iov[4].iov_len);
    /*
     * Each write has one chunk of pages in iov[2].  The first also has the
     * header and the page IDs, iov[0..1].  The last also has iov[3..5]: the
     * device state that was not sent as pages, the packets and the trailer.
     */
    do {
        iov[2] = next_pages(c, &sent, end);
        if (!kemari_channel_send_iov(ioc, iov, sent < end ? 3 : ARRAY_SIZE(iov),
                                     errp)) {
            return false;
        }
        iov[0].iov_len = iov[1].iov_len = 0;
        qatomic_set_u64(&c->bytes, c->bytes + iov[2].iov_len);
        qatomic_set(&c->n_sent, MIN(sent, c->n_pages));
    } while (sent < end);
    return true;
}

/* Validates all page IDs before any page is applied. */
static bool check_table(KemariCheckpoint *c, Error **errp)
{
    g_autoptr(GArray) sizes = g_array_new(false, false, sizeof(uint64_t));
    RAMBlock *rb;

    WITH_RCU_READ_LOCK_GUARD() {
        RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
            uint64_t n = rb->used_length / qemu_target_page_size();

            g_array_append_val(sizes, n);
        }
    }
    for (uint32_t i = 0; i < c->n_pages; i++) {
        uint64_t page = be64_to_cpu(c->table[i]);

        if (KEMARI_PAGE_BLOCK(page) >= sizes->len ||
            KEMARI_PAGE_NUMBER(page) >=
            g_array_index(sizes, uint64_t, KEMARI_PAGE_BLOCK(page))) {
            error_setg(errp, "checkpoint %" PRIu64 " has a page that is not "
                       "in the VM: block %" PRIu64 " page %" PRIu64, c->seq,
                       KEMARI_PAGE_BLOCK(page), KEMARI_PAGE_NUMBER(page));
            return false;
        }
    }
    return true;
}

static void grow_device(KemariCheckpoint *c, uint32_t size)
{
    if (size > c->device_alloc || !c->device) {
        c->device_alloc = MAX(size, DEVICE_BUFFER_SIZE);
        c->device = g_realloc(c->device, c->device_alloc);
    }
}

/*
 * Sends the standby's heartbeat if one is due after @done pages.  A gigabyte of
 * small deltas fits into the socket's buffers, so the primary may already wait.
 */
static bool report_progress(QIOChannel *ioc, uint32_t done, Error **errp)
{
    return done % KEMARI_LARGE_PAGES ||
           kemari_stream_send_heartbeat(ioc, KEMARI_ROLE_STANDBY, 0, errp);
}

/*
 * Receives the page IDs and the pages.  RAM pages stay in the delta cache until
 * they are applied, which saves a copy.  The pages of the device state follow
 * them, and are copied to c->device.
 */
static bool recv_pages(QIOChannel *ioc, KemariCheckpoint *c, Error **errp)
{
    size_t page_size = qemu_target_page_size();

    c->bytes = c->n_pages * sizeof(uint64_t);
    if (!kemari_channel_recv(ioc, c->table, c->bytes, errp)) {
        return false;
    }
    grow_device(c, device_pages(c) * page_size);
    for (uint32_t i = 0; i < c->n_pages + device_pages(c); i++) {
        uint64_t page_id;
        uint8_t *page = page_at(c, i, &page_id);
        bool ok = i < c->n_pages ?
                      kemari_delta_recv_in_place(ioc, c->delta, page_id, page,
                                                 &c->bytes, errp) :
                      kemari_delta_recv(ioc, c->delta, page_id, page, &c->bytes,
                                        errp);

        if (!ok || !report_progress(ioc, i + 1, errp)) {
            return false;
        }
    }
    return kemari_delta_end(c->delta, errp);
}

/* Receives the remaining device state, the packets and the trailer. */
static bool recv_rest(QIOChannel *ioc, KemariCheckpoint *c,
                      KemariWireSeq *commit, Error **errp)
{
    struct iovec iov[] = { { NULL, 0 }, { commit, 0 } };
    uint32_t size = c->device_len + c->packets_len;
    uint32_t got = device_pages(c) * qemu_target_page_size();
    uint32_t chunk = MAX(c->device_alloc, DEVICE_BUFFER_SIZE);

    c->bytes += size - got;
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

    for (;;) {
        if (!kemari_channel_recv(ioc, &head, sizeof(head), errp)) {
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
    c->n_pages = be32_to_cpu(head.n_pages);
    c->device_len = be32_to_cpu(head.device_len);
    c->packets_len = be32_to_cpu(head.packets_len);
    if (!check_flags(c->flags) ||
        c->n_pages > (c->flags & KEMARI_CKPT_RESYNC ? 0 : c->max_pages) ||
        c->device_len > KEMARI_MAX_DEVICE_STATE ||
        c->packets_len > KEMARI_MAX_PACKETS) {
        error_setg(errp, "the header of checkpoint %" PRIu64 " is malformed",
                   c->seq);
        return false;
    }
    if (!recv_pages(ioc, c, errp) || !recv_rest(ioc, c, &commit, errp)) {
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
    return check_table(c, errp);
}

bool kemari_stream_send_ack(QIOChannel *ioc, uint64_t seq, Error **errp)
{
    KemariWireSeq ack = {
        .magic = cpu_to_be32(MAGIC_ACK),
        .seq = cpu_to_be64(seq),
    };

    return kemari_channel_send(ioc, &ack, sizeof(ack), errp);
}

bool kemari_stream_recv_ack(QIOChannel *ioc, uint64_t seq, Error **errp)
{
    KemariWireSeq ack;

    for (;;) {
        if (!kemari_channel_recv(ioc, &ack, sizeof(ack), errp)) {
            return false;
        }
        if (be32_to_cpu(ack.magic) != MAGIC_HEARTBEAT) {
            break;
        }
        if (!handle_heartbeat(be64_to_cpu(ack.seq), errp)) {
            return false;
        }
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
    return true;
}

void kemari_stream_copy_pages(KemariCheckpoint *c, uint8_t *to, QIOChannel *ioc)
{
    size_t page_size = qemu_target_page_size();

    for (uint32_t i = 0; i < c->n_pages; i++) {
        uint64_t page_id;
        const uint8_t *page = page_at(c, i, &page_id);

        memcpy(to + i * page_size,
               kemari_delta_collect(c->delta, page_id, page), page_size);
        if (ioc && !report_progress(ioc, i + 1, NULL)) {
            ioc = NULL; /* The acknowledgement will fail, too. */
        }
    }
}

void kemari_stream_apply_checkpoint(KemariCheckpoint *c, QIOChannel *ioc)
{
    size_t page_size = qemu_target_page_size();
    RAMBlock *rb;
    uint32_t i = 0, index = 0;

    /*
     * Walk the RAM blocks and the table together, copying each block's run of
     * pages.  The table is normally sorted by block, so one walk suffices;
     * otherwise the outer loop repeats it.  That ends, because check_table()
     * has verified that each page's block exists.
     */
    RCU_READ_LOCK_GUARD();
    while (i < c->n_pages) {
        index = 0;
        RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
            while (i < c->n_pages &&
                   KEMARI_PAGE_BLOCK(be64_to_cpu(c->table[i])) == index) {
                uint64_t page_id;
                const uint8_t *page = page_at(c, i, &page_id);

                if (c->delta) {
                    /* recv_pages() may have left the page in the cache. */
                    page = kemari_delta_collect(c->delta, page_id, page);
                }
                memcpy(rb->host + KEMARI_PAGE_NUMBER(page_id) * page_size, page,
                       page_size);
                i++;
                if (ioc && !report_progress(ioc, i, NULL)) {
                    ioc = NULL; /* A committed checkpoint must be completed. */
                }
            }
            index++;
        }
    }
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
