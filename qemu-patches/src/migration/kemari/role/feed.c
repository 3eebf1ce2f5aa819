/*
 * Kemari: the feed, the primary's connection to a spare
 *
 * The main loop connects, and then passes the channel to a thread
 * (feed-rounds.c).  A cancelled feed may still wait for connect() or for a
 * disk.  So it is only forgotten, and frees itself in the end.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "io/channel-socket.h"
#include "io/channel-tls.h"
#include "migration/kemari.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari-spare.h"
#include "qemu/main-loop.h"
#include "qemu/rcu.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/machine.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/stream/wire.h"
#include "migration/kemari/disk/disks.h"
#include "migration/kemari/disk/shared-images.h"
#include "migration/kemari/ram/spare-log.h"
#include "feed-rounds.h"
#include "feed.h"

#define INTERVAL_DEFAULT_MS 1000

/* At a lower rate, the wait between two chunks could look like a timeout. */
#define BANDWIDTH_MIN (256 * KiB)

/* Protected by the BQL */
static KemariFeed *current;
static char *last_error;

void kemari_feed_cancel(const char *why)
{
    if (!current) {
        return;
    }
    qatomic_set(&current->cancelled, true);
    if (current->ioc) {
        qio_channel_shutdown(current->ioc, QIO_CHANNEL_SHUTDOWN_BOTH, NULL);
    }
    current = NULL;
    g_free(last_error);
    last_error = g_strdup(why);
}

static void timed_out(void *feed)
{
    if (feed == current) {
        kemari_feed_cancel(qatomic_read(&current->accepted) ?
                           "the copy to the spare has stalled" :
                           "the spare does not answer");
    }
}

static void for_each_ram(KemariFeed *feed, void (*func)(MemoryRegion *))
{
    for (unsigned i = 0; i < feed->areas->len; i++) {
        const KemariArea *area = &g_array_index(feed->areas, KemariArea, i);

        if (!area->is_disk) {
            func(((RAMBlock *)area->owner)->mr);
        }
    }
}

static void finish(void *opaque)
{
    KemariFeed *feed = opaque;

    if (feed == current) {
        kemari_feed_cancel(error_get_pretty(feed->err));
        if (feed->refused) {
            kemari_spare_log_stop(last_error);
        }
    }
    for_each_ram(feed, memory_region_unref);
    timer_free(feed->watchdog);
    object_unref(feed->ioc);
    object_unref(feed->creds);
    g_free(feed->hostname);
    g_array_unref(feed->areas);
    g_hash_table_unref(feed->machine);
    g_clear_pointer(&feed->images, g_ptr_array_unref);
    g_byte_array_unref(feed->output);
    g_array_unref(feed->spans);
    error_free(feed->err);
    g_free(feed);
}

static void *feed_thread(void *feed)
{
    rcu_register_thread();
    kemari_feed_rounds_run(feed);
    aio_bh_schedule_oneshot(qemu_get_aio_context(), finish, feed);
    rcu_unregister_thread();
    return NULL;
}

/* Runs after connect(), and again after the handshake of TLS. */
static void connected(QIOTask *task, void *opaque)
{
    KemariFeed *feed = opaque;
    bool needs_tls = feed->creds && !feed->ioc;
    QIOChannelTLS *tls;
    QemuThread thread;

    if (qio_task_propagate_error(task, &feed->err) || feed != current) {
        finish(feed);
        return;
    }
    if (!feed->ioc) {
        feed->ioc = QIO_CHANNEL(object_ref(qio_task_get_source(task)));
        qio_channel_set_blocking(feed->ioc, false, NULL);
        qio_channel_set_delay(feed->ioc, false);
    }
    if (!needs_tls) {
        qemu_thread_create(&thread, "kemari/feed", feed_thread, feed,
                           QEMU_THREAD_DETACHED);
        return;
    }
    tls = qio_channel_tls_new_client(feed->ioc, feed->creds, feed->hostname,
                                     &feed->err);
    if (!tls) {
        finish(feed);
        return;
    }
    object_unref(feed->ioc);
    feed->ioc = QIO_CHANNEL(tls);
    qio_channel_tls_handshake(tls, connected, feed, NULL, NULL);
}

static KemariFeed *connect_to(const QemuUUID *spare, SocketAddress *address,
                              QCryptoTLSCreds *creds)
{
    g_autoptr(QIOChannelSocket) socket = qio_channel_socket_new();
    KemariFeed *feed = g_new0(KemariFeed, 1);

    feed->creds = (QCryptoTLSCreds *)object_ref(creds);
    if (address->type == SOCKET_ADDRESS_TYPE_INET) {
        feed->hostname = g_strdup(address->u.inet.host);
    }
    feed->areas = kemari_spare_log_list_areas();
    for_each_ram(feed, memory_region_ref);
    feed->hello = (KemariFeedHello) {
        .magic = cpu_to_be32(KEMARI_FEED_MAGIC),
        .qemu = cpu_to_be32(KEMARI_QEMU_VERSION),
        .source = kemari_settings->instance,
        .spare = *spare,
        .standby_data_id = kemari_disks.peer_data_id,
        .areas = kemari_feed_wire_digest(feed->areas),
    };
    feed->machine = kemari_machine_describe();
    feed->images = kemari_shared_images_list();
    feed->output = g_byte_array_new();
    feed->spans = g_array_new(false, false, sizeof(KemariSpan));
    feed->timeout_ms = MAX(kemari_settings->timeout_ms,
                           kemari_settings->busy_timeout_ms);
    feed->watchdog = timer_new_ms(QEMU_CLOCK_REALTIME, timed_out, feed);
    timer_mod(feed->watchdog,
              qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + KEMARI_CONNECT_MS);
    qio_channel_socket_connect_async(socket, address, connected, feed, NULL,
                                     NULL);
    return feed;
}

void qmp_x_kemari_feed(const char *spare, const char *uri,
                       const char *tls_creds, bool has_max_bandwidth,
                       uint64_t max_bandwidth, bool has_interval_ms,
                       uint32_t interval_ms, Error **errp)
{
    g_autoptr(SocketAddress) address = NULL;
    QCryptoTLSCreds *creds;
    QemuUUID id;

    if (qemu_uuid_parse(spare, &id) < 0 ||
        qemu_uuid_is_equal(&id, &kemari_settings->peer)) {
        error_setg(errp, "spare '%s' is not the UUID of a third QEMU", spare);
        return;
    }
    if (kemari_state->state != KEMARI_STATE_PROTECTED ||
        kemari_state->postcopy != KEMARI_POSTCOPY_NONE) {
        error_setg(errp, "only a protected primary can feed a spare");
        return;
    }
    address = kemari_feed_wire_parse(uri, tls_creds,
                                     QCRYPTO_TLS_CREDS_ENDPOINT_CLIENT, &creds,
                                     errp);
    if (!address) {
        return;
    }
    if (!kemari_change_log_is_for(&kemari_spare_log, &id)) {
        kemari_feed_cancel("the spare was replaced");
    }
    if (kemari_spare_log_start(&id, errp)) {
        current = current ?: connect_to(&id, address, creds);
        stat64_set(&current->bandwidth, has_max_bandwidth && max_bandwidth ?
                                        MAX(max_bandwidth, BANDWIDTH_MIN) : 0);
        qatomic_set(&current->interval_ms,
                    has_interval_ms ? interval_ms : INTERVAL_DEFAULT_MS);
    }
    object_unref(creds);
}

void qmp_x_kemari_drop_spare(Error **errp)
{
    kemari_feed_cancel("the spare was dropped");
    kemari_spare_log_stop(NULL);
}

KemariSpareInfo *kemari_feed_query(void)
{
    KemariSpareInfo *info = kemari_change_log_query(&kemari_spare_log);

    if (info->state != KEMARI_SPARE_STATE_DISCONNECTED) {
        return info;
    }
    if (current) {
        info->sent = stat64_get(&current->sent);
        info->state = !qatomic_read(&current->accepted) ?
                          KEMARI_SPARE_STATE_CONNECTING :
                      info->rounds ? KEMARI_SPARE_STATE_FOLLOWING :
                                     KEMARI_SPARE_STATE_COPYING;
    } else if (last_error) {
        g_free(info->reason);
        info->reason = g_strdup(last_error);
    }
    return info;
}
