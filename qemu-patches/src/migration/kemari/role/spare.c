/*
 * Kemari: the spare, which receives the feed
 *
 * A spare is a prepared standby that has not begun its migration.  It has no
 * device state, so it cannot take over.  With no guest to disturb, it serves
 * the feed in coroutines of the main loop.
 *
 * The change log is right only if the spare has one source at a time.  So each
 * feed, and the migration, waits for the last write of the one before.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/aio_task.h"
#include "io/channel-tls.h"
#include "io/net-listener.h"
#include "migration/migration.h"
#include "migration/ram.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari-spare.h"
#include "qemu/cutils.h"
#include "qemu/main-loop.h"
#include "qemu/memalign.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/holes.h"
#include "migration/kemari/base/machine.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/stream/handshake.h"
#include "migration/kemari/stream/wire.h"
#include "migration/kemari/disk/disk-io.h"
#include "migration/kemari/disk/disks.h"
#include "migration/kemari/disk/extents.h"
#include "migration/kemari/disk/replay-compare.h"
#include "migration/kemari/disk/shared-images.h"
#include "migration/kemari/ram/kept-memory.h"
#include "migration/kemari/ram/spare-log.h"
#include "feed-wire.h"
#include "spare.h"

/* Beyond this number, a new client displaces the oldest one without a hello. */
#define MAX_CLIENTS 8

#define WRITE_DEPTH 32

typedef struct KemariClient {
    QIOChannel *ioc;
    bool closed;
    GArray *areas;              /* KemariArea */
    AioTaskPool *writes;        /* NULL until the client is accepted */
    KemariCompare compare;
} KemariClient;

typedef struct KemariWrite {
    AioTask task;
    KemariDisk *disk;
    uint64_t offset, bytes;
    uint8_t *data;              /* NULL for zeroes */
} KemariWrite;

/* Protected by the BQL */
static struct {
    bool active;                /* x-kemari-spare has succeeded. */
    QIONetListener *listener;
    QCryptoTLSCreds *creds;
    GQueue clients;             /* those that are not closed, oldest first */
    KemariClient *source;       /* the one that may write, or NULL */
    CoQueue successors;
    Error *disk_error;
} spare;

static void close_client(KemariClient *client)
{
    client->closed = true;
    qio_channel_shutdown(client->ioc, QIO_CHANNEL_SHUTDOWN_BOTH, NULL);
    g_queue_remove(&spare.clients, client);
}

static void free_client(KemariClient *client)
{
    close_client(client);
    object_unref(client->ioc);
    g_free(client);
}

static bool coroutine_fn receive(KemariClient *client, void *buf, size_t size)
{
    return !qio_channel_read_all(client->ioc, buf, size, NULL) &&
           !client->closed;
}

/* Returns true if the feed continues. */
static bool coroutine_fn send_reply(KemariClient *client, const Error *err)
{
    KemariFeedReply reply = { .version = cpu_to_be32(KEMARI_VERSION) };

    if (err) {
        pstrcpy(reply.refusal, sizeof(reply.refusal), error_get_pretty(err));
    }
    return !qio_channel_write_all(client->ioc, (char *)&reply, sizeof(reply),
                                  NULL) && !err;
}

static void note_result(KemariDisk *disk, const char *what, int ret)
{
    if (ret < 0 && !spare.disk_error) {
        error_setg_errno(&spare.disk_error, -ret, "its disk '%s' can't be %s",
                         disk->name, what);
    }
}

static int coroutine_fn write_entry(AioTask *task)
{
    KemariWrite *w = container_of(task, KemariWrite, task);
    QEMUIOVector qiov = QEMU_IOVEC_INIT_BUF(qiov, w->data, w->bytes);
    BlkOp op = {
        .kind = BLK_OP_WRITE, .offset = w->offset, .bytes = w->bytes,
        .qiov = w->data ? &qiov : NULL,
        .flags = w->data ? 0 : BDRV_REQ_ZERO_WRITE | BDRV_REQ_MAY_UNMAP,
    };

    note_result(w->disk, "written", kemari_disk_submit(w->disk, &op));
    qemu_vfree(w->data);
    return 0;
}

static bool coroutine_fn write_disk(KemariClient *client, KemariDisk *disk,
                                    const KemariRecord *range, bool zeroes)
{
    KemariWrite w = {
        .task.func = write_entry, .disk = disk, .offset = range->offset,
        .bytes = range->bytes,
    };

    if (!zeroes) {
        w.data = qemu_memalign(qemu_real_host_page_size(), w.bytes);
        if (!receive(client, w.data, w.bytes)) {
            qemu_vfree(w.data);
            return false;
        }
    }
    kemari_replay_compare_invalidate(&client->compare, range);
    aio_task_pool_start_task(client->writes, g_memdup2(&w, sizeof(w)));
    return true;
}

static bool coroutine_fn write_ram(KemariClient *client, const KemariArea *area,
                                   const KemariRecord *range, bool zeroes)
{
    uint8_t *host = ((RAMBlock *)area->owner)->host + range->offset;

    if (!zeroes) {
        return receive(client, host, range->bytes);
    }
    for (uint64_t at = 0; at < range->bytes; at += area->unit) {
        ram_handle_zero(host + at, MIN(area->unit, range->bytes - at));
    }
    return true;
}

static bool discard_ram(const KemariArea *area, const KemariRecord *range)
{
    if (area->is_disk ||
        !QEMU_IS_ALIGNED(range->offset | range->bytes, area->unit)) {
        return false;
    }
    kemari_holes_punch(((RAMBlock *)area->owner)->host + range->offset,
                       range->bytes);
    return true;
}

static bool coroutine_fn send_digests(KemariClient *client, KemariDisk *disk,
                                      const KemariRecord *range)
{
    KemariFeedDigests digests;

    aio_task_pool_wait_all(client->writes);
    note_result(disk, "read",
                kemari_replay_compare(&client->compare, disk, range));
    memcpy(digests.blocks, client->compare.digests, sizeof(digests.blocks));
    digests.hole = cpu_to_be64(client->compare.hole);
    return send_reply(client, spare.disk_error) &&
           !qio_channel_write_all(client->ioc, (char *)&digests,
                                  sizeof(digests), NULL);
}

static bool coroutine_fn complete_writes(KemariClient *client, bool flush)
{
    aio_task_pool_wait_all(client->writes);
    for (unsigned i = 0; flush && i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];
        BlkOp op = { .kind = BLK_OP_FLUSH };

        note_result(disk, "flushed", kemari_disk_submit(disk, &op));
    }
    return send_reply(client, spare.disk_error);
}

/* Returns false if the feed must end, as after a malformed @request. */
static bool coroutine_fn execute(KemariClient *client,
                                 const KemariFeedRequest *request)
{
    unsigned kind = be16_to_cpu(request->kind);
    unsigned index = be16_to_cpu(request->area);
    KemariRecord range = {
        .disk = index, .offset = be64_to_cpu(request->offset),
        .bytes = be32_to_cpu(request->bytes),
    };
    bool zeroes = kind == KEMARI_FEED_ZEROES;
    const KemariArea *area;

    if (kind == KEMARI_FEED_WAIT || kind == KEMARI_FEED_FLUSH) {
        return complete_writes(client, kind == KEMARI_FEED_FLUSH);
    }
    if (kind > KEMARI_FEED_DISCARD || index >= client->areas->len) {
        return false;
    }
    area = &g_array_index(client->areas, KemariArea, index);
    if (range.offset > area->size || range.bytes > area->size - range.offset ||
        !range.bytes || range.bytes > (kind == KEMARI_FEED_DATA ?
                                       KEMARI_BLOCK_SIZE :
                                       KEMARI_REGION_SIZE)) {
        return false;
    }
    if (kind == KEMARI_FEED_COMPARE) {
        return area->is_disk && send_digests(client, area->owner, &range);
    }
    if (kind == KEMARI_FEED_DISCARD) {
        return discard_ram(area, &range);
    }
    return area->is_disk ? write_disk(client, area->owner, &range, zeroes) :
                           write_ram(client, area, &range, zeroes);
}

typedef struct KemariGreeting {
    Coroutine *co;
    KemariFeedHello hello;
    KemariDigest areas;         /* of this QEMU */
    GHashTable *machine;
    Error *err;
} KemariGreeting;

/* Refuses now what the migration would refuse later, without a standby. */
static void check_machine(const KemariGreeting *g, Error **errp)
{
    g_autoptr(GPtrArray) images = kemari_shared_images_list();

    if (!kemari_machine_compare(g->machine, errp) ||
        !kemari_shared_images_compare(images, g->machine, errp)) {
        return;
    }
    if (be32_to_cpu(g->hello.qemu) > KEMARI_QEMU_VERSION) {
        error_setg(errp, "its QEMU release is older than the primary's");
    } else if (memcmp(&g->areas, &g->hello.areas, sizeof(g->areas))) {
        error_setg(errp, "its memory differs in size from the primary's");
    } else if (kemari_settings->replicated_disks &&
               qemu_uuid_is_equal(&g->hello.standby_data_id,
                                  &kemari_settings->data_id)) {
        error_setg(errp, "its replica has the data ID of the standby's");
    }
}

/* The block graph can be inspected only outside coroutines. */
static void check_machine_bh(void *opaque)
{
    KemariGreeting *g = opaque;

    check_machine(g, &g->err);
    aio_co_wake(g->co);
}

/*
 * An unexpected source gets no refusal.  It may be a new primary that this
 * spare is about to learn of, and must not give up its log.
 */
static bool coroutine_fn accept_hello(KemariClient *client)
{
    KemariGreeting g = { qemu_coroutine_self() };
    g_autofree char *text = NULL;
    uint32_t len;

    if (!receive(client, &g.hello, sizeof(g.hello))) {
        return false;
    }
    len = be32_to_cpu(g.hello.machine_len);
    if (be32_to_cpu(g.hello.magic) != KEMARI_FEED_MAGIC ||
        !qemu_uuid_is_equal(&g.hello.source, &kemari_settings->peer) ||
        !qemu_uuid_is_equal(&g.hello.spare, &kemari_settings->instance) ||
        !len || len > KEMARI_MAX_MACHINE) {
        return false;
    }
    text = g_malloc(len);
    if (!receive(client, text, len)) {
        return false;
    }
    g.areas = kemari_feed_wire_digest(client->areas);
    g.machine = kemari_handshake_unpack_machine(text, len, &g.err);
    if (g.machine) {
        aio_bh_schedule_oneshot(qemu_get_aio_context(), check_machine_bh, &g);
        qemu_coroutine_yield();
        g_hash_table_unref(g.machine);
    }
    if (g.err) {
        send_reply(client, g.err);
        error_free(g.err);
        return false;
    }
    return true;
}

static void coroutine_fn serve_source(KemariClient *client)
{
    KemariFeedRequest request;
    bool ok;

    spare.source = client;
    client->writes = aio_task_pool_new(WRITE_DEPTH);
    /* The bitmap file may still refer to an earlier peer of this replica. */
    kemari_extents_revoke();
    ok = send_reply(client, spare.disk_error);
    while (ok) {
        ok = receive(client, &request, sizeof(request)) &&
             execute(client, &request);
    }
    aio_task_pool_wait_all(client->writes);
    aio_task_pool_free(client->writes);
    kemari_replay_compare_end(&client->compare);
    spare.source = NULL;
    qemu_co_queue_restart_all(&spare.successors);
}

static void coroutine_fn serve(void *opaque)
{
    g_autoptr(GArray) areas = kemari_spare_log_list_areas();
    KemariClient *client = opaque;

    client->areas = areas;
    qio_channel_set_follow_coroutine_ctx(client->ioc, true);
    if (accept_hello(client)) {
        while (spare.source && !client->closed) {
            close_client(spare.source);
            qemu_co_queue_wait(&spare.successors, NULL);
        }
        if (!client->closed) {
            serve_source(client);
        }
    }
    free_client(client);
}

static void tls_done(QIOTask *task, void *client)
{
    if (qio_task_propagate_error(task, NULL)) {
        free_client(client);
    } else {
        qemu_coroutine_enter(qemu_coroutine_create(serve, client));
    }
}

static void accept_client(QIONetListener *listener, QIOChannelSocket *socket,
                          void *opaque)
{
    QIOChannel *ioc = QIO_CHANNEL(socket);
    QIOChannelTLS *tls = NULL;
    KemariClient *client;

    qio_channel_set_blocking(ioc, false, NULL);
    qio_channel_set_delay(ioc, false);
    if (spare.creds) {
        tls = qio_channel_tls_new_server(ioc, spare.creds, NULL, NULL);
        if (!tls) {
            return;
        }
    }
    if (spare.clients.length == MAX_CLIENTS) {
        close_client(g_queue_peek_nth(&spare.clients,
            g_queue_peek_head(&spare.clients) == spare.source));
    }
    client = g_new0(KemariClient, 1);
    g_queue_push_tail(&spare.clients, client);
    if (tls) {
        client->ioc = QIO_CHANNEL(tls);
        qio_channel_tls_handshake(tls, tls_done, client, NULL, NULL);
    } else {
        client->ioc = QIO_CHANNEL(object_ref(ioc));
        qemu_coroutine_enter(qemu_coroutine_create(serve, client));
    }
}

void qmp_x_kemari_spare(const char *uri, const char *tls_creds, Error **errp)
{
    g_autoptr(SocketAddress) address = NULL;

    if (kemari_state->role != KEMARI_ROLE_STANDBY || spare.active ||
        migration_incoming_get_current()->state != MIGRATION_STATUS_NONE) {
        error_setg(errp, "a QEMU can become a spare only once after each "
                   "x-kemari-prepare, and before migrate-incoming");
        return;
    }
    address = kemari_feed_wire_parse(uri, tls_creds,
                                     QCRYPTO_TLS_CREDS_ENDPOINT_SERVER,
                                     &spare.creds, errp);
    if (!address) {
        return;
    }
    spare.listener = qio_net_listener_new();
    if (qio_net_listener_open_sync(spare.listener, address, MAX_CLIENTS,
                                   errp) < 0) {
        kemari_spare_close(NULL);
        return;
    }
    qemu_co_queue_init(&spare.successors);
    qio_net_listener_set_client_func(spare.listener, accept_client, NULL, NULL);
    kemari_kept_memory_dedicate();
    spare.active = true;
}

bool kemari_spare_is_active(void)
{
    return spare.active;
}

bool kemari_spare_close(Error **errp)
{
    if (spare.listener) {
        qio_net_listener_disconnect(spare.listener);
    }
    g_clear_pointer(&spare.listener, object_unref);
    g_clear_pointer(&spare.creds, object_unref);
    while (spare.clients.length) {
        close_client(g_queue_peek_head(&spare.clients));
    }
    while (spare.source) {
        aio_poll(qemu_get_aio_context(), true);
    }
    if (spare.disk_error) {
        error_propagate_prepend(errp, error_copy(spare.disk_error),
                                "this spare has failed: ");
        return false;
    }
    spare.active = false;
    return true;
}

void kemari_spare_query(KemariSpareInfo *info)
{
    if (spare.disk_error) {
        info->state = KEMARI_SPARE_STATE_FAILED;
        g_free(info->reason);
        info->reason = g_strdup(error_get_pretty(spare.disk_error));
    } else if (spare.active) {
        info->state = KEMARI_SPARE_STATE_LISTENING;
    }
}
