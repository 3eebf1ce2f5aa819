/*
 * Kemari's native benchmark: the replies and disk requests of a replay
 *
 * The main loop submits them, as it does for virtio's devices.  They pass the
 * real packet filter and block layer, so the engine holds and journals them.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/ram_addr.h"
#include "migration/colo.h"
#include "net/colo-compare.h"
#include "net/eth.h"
#include "net/net.h"
#include "qapi/error.h"
#include "qemu/coroutine.h"
#include "qemu/error-report.h"
#include "qemu/main-loop.h"
#include "qemu/timer.h"
#include "system/block-backend.h"
#include "system/runstate.h"
#include "./replay.h"

#define MAX_PAYLOAD 1460
#define SERVER_PORT 80
#define FIRST_CLIENT_PORT 10000

typedef struct QEMU_PACKED Packet {
    struct eth_header eth;
    struct ip_header ip;
    struct tcp_header tcp;
    uint8_t payload[MAX_PAYLOAD];
} Packet;

typedef struct Reply {
    size_t bytes;
    uint64_t flush;             /* the number of the flush that it awaits */
    int64_t sent_ns;
} Reply;

static GAsyncQueue *ticks;      /* from the vCPUs */
static QEMUBH *bh;

/* The BQL protects these. */
static unsigned n_clients;
static bool uses_colo;
static GQueue uncommitted;      /* the Replies that wait for a flush */
static GQueue held;             /* those that wait for a checkpoint */
static GQueue unwritten;        /* the ticks whose requests wait for the disk */
static uint64_t flushes_requested, flushes_done;
static bool disk_is_busy;
static CoQueue stopped;         /* The disk waits here while the VM does. */

static void deliver_oldest(size_t unused)
{
    g_autofree Reply *reply = g_queue_pop_head(&held);

    replay_reply_delivered(get_clock() - reply->sent_ns);
    replay_check_end();
}

/* The clients take turns, since each has its replies in order. */
static void send_packet(size_t bytes)
{
    static unsigned client;
    size_t size = offsetof(Packet, payload) + bytes;
    Packet packet = {
        .eth.h_proto = htons(ETH_P_IP),
        .ip.ip_ver_len = IP_HEADER_VERSION_4 << 4 | sizeof(packet.ip) / 4,
        .ip.ip_len = htons(size - sizeof(packet.eth)),
        .ip.ip_p = IP_PROTO_TCP,
        .tcp.th_sport = htons(SERVER_PORT),
        .tcp.th_dport = htons(FIRST_CLIENT_PORT + client++ % n_clients),
        .tcp.th_offset_flags = htons(sizeof(packet.tcp) / 4 << 12 | TH_ACK),
    };

    qemu_send_packet_raw(qemu_find_netdev(REPLAY_NETDEV)->peer,
                         (uint8_t *)&packet, size);
}

static void send_reply(Reply *reply)
{
    reply->sent_ns = get_clock();
    g_queue_push_tail(&held, reply);
    if (uses_colo) {
        /* This requests a checkpoint, as a reply that differs does. */
        colo_checkpoint_delay_set();
    } else {
        send_packet(reply->bytes);
    }
}

/* At this point of a checkpoint, colo-compare releases its packets. */
typeof(colo_notify_compares_event) __wrap_colo_notify_compares_event,
    __real_colo_notify_compares_event;

void __wrap_colo_notify_compares_event(void *opaque, int event, Error **errp)
{
    __real_colo_notify_compares_event(opaque, event, errp);
    if (event == COLO_EVENT_CHECKPOINT) {
        BQL_LOCK_GUARD();

        while (held.length) {
            deliver_oldest(0);
        }
    }
}

static void check_disk(int ret)
{
    if (ret < 0) {
        error_report("a replayed disk request failed: %s", strerror(-ret));
        exit(EXIT_FAILURE);
    }
}

static void coroutine_fn wait_until_running(void)
{
    while (!runstate_is_running()) {
        qemu_co_queue_wait(&stopped, NULL);
    }
}

static void coroutine_fn write_tick(BlockBackend *blk, const TraceTick *tick)
{
    const TraceRequest *at = trace_requests(tick), *end = at + tick->requests;

    while (at < end) {
        const TraceRequest *first = at;
        QEMUIOVector qiov;

        if (at->kind == TRACE_FLUSH) {
            at++;
            continue;
        }
        qemu_iovec_init(&qiov, 1);
        do {
            qemu_iovec_add(&qiov, replay_ram()->host + at->ram_offset,
                           at->bytes);
        } while (++at < end && at->kind == TRACE_WRITE_MORE);
        wait_until_running();
        check_disk(blk_co_pwritev(blk, first->disk_offset, qiov.size, &qiov,
                                  0));
        qemu_iovec_destroy(&qiov);
    }
}

/*
 * The flushes that come while the disk is busy share the next one, as in a
 * database's group commit.  Otherwise the speed of the disk during the
 * recording would limit the replay.
 */
static void coroutine_fn run_disk(void *blk)
{
    while (unwritten.length) {
        uint64_t flush = flushes_requested;
        Reply *reply;

        for (unsigned n = unwritten.length; n; n--) {
            write_tick(blk, g_queue_pop_head(&unwritten));
        }
        if (flush > flushes_done) {
            wait_until_running();
            check_disk(blk_co_flush(blk));
            wait_until_running();
            flushes_done = flush;
        }
        while ((reply = g_queue_peek_head(&uncommitted)) &&
               reply->flush <= flush) {
            send_reply(g_queue_pop_head(&uncommitted));
        }
    }
    disk_is_busy = false;
    replay_check_end();
}

/* The first reply after a flush stands for the commit that has caused it. */
static void submit_tick(const TraceTick *tick)
{
    static uint64_t flush;

    for (unsigned i = 0; i < tick->replies; i++) {
        Reply *reply = g_new0(Reply, 1);

        reply->bytes = MIN(tick->reply_bytes / tick->replies, MAX_PAYLOAD);
        reply->flush = flush;
        flush = 0;
        if (reply->flush > flushes_done) {
            g_queue_push_tail(&uncommitted, reply);
        } else {
            send_reply(reply);
        }
    }
    for (unsigned i = 0; i < tick->requests; i++) {
        if (trace_requests(tick)[i].kind == TRACE_FLUSH) {
            flush = ++flushes_requested;
        }
    }
    if (tick->requests) {
        g_queue_push_tail(&unwritten, (void *)tick);
    }
}

static void submit_ticks(void *opaque)
{
    const TraceTick *tick;

    if (!runstate_is_running()) {
        return;
    }
    qemu_co_enter_all(&stopped, NULL);
    while ((tick = g_async_queue_try_pop(ticks))) {
        submit_tick(tick);
    }
    if (unwritten.length && !disk_is_busy) {
        BlockBackend *blk = blk_by_qdev_id(REPLAY_DISK "/virtio-backend",
                                           &error_fatal);

        disk_is_busy = true;
        qemu_coroutine_enter(qemu_coroutine_create(run_disk, blk));
    }
    replay_check_end();
}

static void run_state_changed(void *opaque, bool running, RunState state)
{
    if (running) {
        qemu_bh_schedule(bh);
    }
}

void replay_output_start(unsigned clients, bool colo)
{
    n_clients = clients;
    uses_colo = colo;
    if (!bh) {
        ticks = g_async_queue_new();
        bh = qemu_bh_new(submit_ticks, NULL);
        qemu_co_queue_init(&stopped);
        qemu_add_vm_change_state_handler(run_state_changed, NULL);
        replay_watch_replies(deliver_oldest);
    }
}

void replay_output_submit(const TraceTick *tick)
{
    g_async_queue_push(ticks, (void *)tick);
    qemu_bh_schedule(bh);
}

bool replay_output_is_idle(void)
{
    return !g_async_queue_length(ticks) && !disk_is_busy && !held.length &&
           !unwritten.length && !uncommitted.length;
}
