/*
 * Kemari: the target of a post-copy migration
 *
 * While the connection is broken, any thread that touches a missing page
 * blocks, often with the BQL held.  migrate-recover is of no use then, because
 * its TLS handshake needs the main loop.  So a thread of its own accepts the
 * source's new connections.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "io/channel-tls.h"
#include "io/net-listener.h"
#include "migration/channel.h"
#include "migration/global_state.h"
#include "migration/kemari.h"
#include "migration/migration.h"
#include "migration/options.h"
#include "migration/postcopy-ram.h"
#include "net/filter-kemari.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-migration.h"
#include "qemu/madvise.h"
#include "qemu/timer.h"
#include "system/cpus.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/state.h"
#include "postcopy-target.h"
#include "postcopy.h"
#include "standby-state.h"

static struct {
    QEMUTimer *timer;           /* exists from the load until the completion */

    /* These are constant while the recovery thread exists. */
    QemuThread thread;
    GMainContext *context;
    QIONetListener *listener;
    QCryptoTLSCreds *creds;

    bool quit;                  /* atomic */
} target;

static MigrationStatus incoming_status(void)
{
    return qatomic_read(&migration_incoming_get_current()->state);
}

/* Only the recovery thread ends a pause, so the result stays true for it. */
static bool is_paused(void)
{
    return incoming_status() == MIGRATION_STATUS_POSTCOPY_PAUSED;
}

static void handshake_done(QIOTask *task, gpointer opaque)
{
    if (!qio_task_propagate_error(task, NULL) && is_paused()) {
        migration_channel_process_incoming(opaque);
    }
}

/* If this side has not noticed the break yet, the source will try again. */
static void accept_source(QIONetListener *listener, QIOChannelSocket *sioc,
                          gpointer opaque)
{
    QIOChannel *ioc = QIO_CHANNEL(sioc);
    QIOChannelTLS *tls;

    if (!is_paused()) {
        return;
    }
    if (!target.creds) {
        migration_channel_process_incoming(ioc);
        return;
    }
    qio_channel_set_blocking(ioc, false, NULL);
    tls = qio_channel_tls_new_server(ioc, target.creds, migrate_tls_authz(),
                                     NULL);
    if (tls) {
        qio_channel_tls_handshake(tls, handshake_done, tls, object_unref,
                                  target.context);
    }
}

static void *recovery_thread(void *opaque)
{
    while (!qatomic_read(&target.quit)) {
        g_main_context_iteration(target.context, true);
    }
    return NULL;
}

static void start_recovery_thread(MigrationIncomingState *mis)
{
    target.listener = g_steal_pointer(&mis->transport_data);
    mis->transport_cleanup = NULL;
    target.creds = QCRYPTO_TLS_CREDS(kemari_postcopy_tls_creds());
    target.context = g_main_context_new();
    qio_net_listener_set_client_func_full(target.listener, accept_source, NULL,
                                          NULL, target.context);
    qemu_thread_create(&target.thread, "mig/dst/recover", recovery_thread, NULL,
                       QEMU_THREAD_JOINABLE);
}

static void stop_recovery_thread(void)
{
    qatomic_set(&target.quit, true);
    g_main_context_wakeup(target.context);
    qemu_thread_join(&target.thread);
    qio_net_listener_disconnect(target.listener);
    g_clear_pointer(&target.listener, object_unref);
    g_clear_pointer(&target.context, g_main_context_unref);
}

void kemari_postcopy_target_update(void)
{
    if (target.timer) {
        kemari_postcopy_report(incoming_status());
    }
}

static void poll_migration(void *opaque)
{
    /* Read this first, so that the last report is the completion. */
    bool ended = !migration_incoming_get_current()->from_src_file &&
                 incoming_status() == MIGRATION_STATUS_COMPLETED;

    kemari_postcopy_target_update();
    if (!ended) {
        timer_mod(target.timer, qemu_clock_get_ms(QEMU_CLOCK_REALTIME) +
                                KEMARI_POSTCOPY_POLL_MS);
        return;
    }
    if (target.listener) {
        stop_recovery_thread();
    }
    g_clear_pointer(&target.timer, timer_free);
    kemari_postcopy_disable();
}

/*
 * Post-copy discards the pages that pre-copy has left stale.  If Linux cannot
 * split a huge page of a tmpfs, it only zeroes them, and reports success.  The
 * guest would read these zeroes, and not wait for the page.  QEMU enables huge
 * pages again when the migration ends.
 */
static int disable_shared_huge_pages(RAMBlock *rb, void *opaque)
{
    if (qemu_ram_is_shared(rb)) {
        qemu_madvise(rb->host, rb->max_length, QEMU_MADV_NOHUGEPAGE);
    }
    return 0;
}

void kemari_postcopy_target_start(const char *uri, Error **errp)
{
    ERRP_GUARD();
    MigrationIncomingState *mis = migration_incoming_get_current();
    QIONetListener *listener;

    if (!postcopy_ram_supported_by_host(mis, errp)) {
        error_prepend(errp, "post-copy needs userfaultfd (sysctl "
                      "vm.unprivileged_userfaultfd=1): ");
        return;
    }
    qmp_migrate_incoming(uri, false, NULL, false, false, errp);
    if (*errp) {
        return;
    }
    foreach_not_ignored_block(disable_shared_huge_pages, NULL);
    /* Each connection inherits the options. */
    listener = mis->transport_data;
    for (size_t i = 0; i < listener->nsioc; i++) {
#ifdef KEMARI_QEMU_10_0
        kemari_postcopy_tune_socket(listener->sioc[i]->fd);
#else
        kemari_postcopy_tune_socket(qio_net_listener_sioc(listener, i)->fd);
#endif
    }
    filter_kemari_listen(false);
    kemari_set_postcopy(KEMARI_POSTCOPY_ACTIVE);
}

void kemari_postcopy_target_loaded(MigrationIncomingState *mis)
{
    RunState state = global_state_get_runstate();

    /* The listener is gone if the last page has arrived already. */
    if (mis->transport_data) {
        start_recovery_thread(mis);
    }
    cpu_synchronize_all_post_init();
    kemari_standby.mis = mis;
    /* As in a handover, a failed disk request is retried on this host. */
    kemari_standby.running = runstate_is_live(state) ||
                             state == RUN_STATE_IO_ERROR;
    kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_SYNCHRONIZED,
                     "device state loaded");
    target.timer = timer_new_ms(QEMU_CLOCK_REALTIME, poll_migration, NULL);
    timer_mod(target.timer, 0);
}
