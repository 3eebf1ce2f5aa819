/*
 * Kemari: pre-copy over several connections (multifd)
 *
 * One thread encrypts less than a fast link carries, so pre-copy can use
 * multifd.  Its channels write directly into the standby's memory, and a late
 * page would corrupt a checkpoint.  So both sides close them before the first
 * checkpoint, which travels on the main channel like all others.
 *
 * The engine owns the capability "multifd", and sets it only during pre-copy.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "io/channel-null.h"
#include "io/channel-socket.h"
#include "migration/kemari.h"
#include "migration/migration.h"
#include "migration/multifd.h"
#include "migration/qemu-file.h"
#include "state.h"
#include "sync-channels.h"

/* The primary's sockets; NULL unless multifd is enabled.  The BQL guards it. */
static GPtrArray *sockets;
static bool cancelled;

void kemari_multifd_enable(void)
{
    MigrationState *s = migrate_get_current();

    if (kemari.sync_channels > 1 && !sockets) {
        sockets = g_ptr_array_new_with_free_func(object_unref);
        cancelled = false;
        s->parameters.multifd_channels = kemari.sync_channels;
        s->capabilities[MIGRATION_CAPABILITY_MULTIFD] = true;
    }
}

bool kemari_multifd_is_enabled(void)
{
    return sockets;
}

void kemari_multifd_disable(void)
{
    MigrationState *s = migrate_get_current();

    if (sockets) {
        g_clear_pointer(&sockets, g_ptr_array_unref);
        s->capabilities[MIGRATION_CAPABILITY_MULTIFD] = false;
    }
}

void kemari_multifd_connected(QIOChannel *ioc)
{
    if (object_dynamic_cast(OBJECT(ioc), TYPE_QIO_CHANNEL_SOCKET) && sockets) {
        g_ptr_array_add(sockets, object_ref(ioc));
        if (cancelled) {
            kemari_multifd_cancel();
        }
    }
}

void kemari_multifd_cancel(void)
{
    cancelled = true;
    for (unsigned i = 0; sockets && i < sockets->len; i++) {
        qio_channel_shutdown(sockets->pdata[i], QIO_CHANNEL_SHUTDOWN_BOTH,
                             NULL);
    }
}

bool kemari_multifd_flush(void)
{
    /*
     * The flush announces itself in a RAM section, but none is open.  Discard
     * that: the standby expects the marks at the end of pre-copy anyway.
     */
    g_autoptr(QIOChannelNull) sink = qio_channel_null_new();
    QEMUFile *f = qemu_file_new_output(QIO_CHANNEL(sink));
    int ret = multifd_ram_flush_and_sync(f);

    qemu_fclose(f);
    return ret == 0;
}

void kemari_multifd_end_send(void)
{
    multifd_send_shutdown();
    kemari_multifd_disable();
}

void kemari_multifd_end_recv(void)
{
    multifd_recv_sync_main();
    multifd_recv_cleanup();
    kemari_multifd_disable();
}
