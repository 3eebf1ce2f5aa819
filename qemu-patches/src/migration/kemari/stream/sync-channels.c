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
#include "qapi/error.h"
#include "qemu/main-loop.h"
#include "migration/kemari/base/settings.h"
#include "sync-channels.h"

/* One of the primary's connections, in a GRcBox */
typedef struct KemariSyncChannel {
    QIOTaskFunc done;
    void *opaque;
    bool pending;               /* @done is still due. */
    QIOChannel *ioc;            /* NULL until connect() has returned */
} KemariSyncChannel;

/* The BQL guards these.  The array is NULL unless multifd is enabled. */
static GPtrArray *channels;
static bool cancelled;

static void release_channel(void *opaque)
{
    KemariSyncChannel *channel = opaque;

    g_clear_pointer(&channel->ioc, object_unref);
    g_rc_box_release(channel);
}

void kemari_sync_channels_enable(void)
{
    MigrationState *s = migrate_get_current();

    if (kemari_settings->sync_channels > 1 && !channels) {
        channels = g_ptr_array_new_with_free_func(release_channel);
        cancelled = false;
        s->parameters.multifd_channels = kemari_settings->sync_channels;
        s->capabilities[MIGRATION_CAPABILITY_MULTIFD] = true;
    }
}

bool kemari_sync_channels_enabled(void)
{
    return channels;
}

void kemari_sync_channels_disable(void)
{
    MigrationState *s = migrate_get_current();

    if (channels) {
        g_clear_pointer(&channels, g_ptr_array_unref);
        s->capabilities[MIGRATION_CAPABILITY_MULTIFD] = false;
    }
}

static void connected(QIOTask *task, void *opaque)
{
    KemariSyncChannel *channel = opaque;
    Object *sioc = qio_task_get_source(task);

    if (channel->pending) {
        channel->pending = false;
        channel->ioc = QIO_CHANNEL(object_ref(sioc));
        channel->done(task, channel->opaque);
    } else {
        object_unref(sioc);
    }
}

/* connect() cannot be interrupted, so report a failure in its place. */
static void abandon(KemariSyncChannel *channel)
{
    QIOTask *task = qio_task_new(OBJECT(qio_channel_socket_new()),
                                 channel->done, channel->opaque, NULL);
    Error *err = NULL;

    channel->pending = false;
    error_setg(&err, "the migration was cancelled");
    qio_task_set_error(task, err);
    qio_task_complete(task);
    qio_task_free(task);
}

void kemari_sync_channels_connect(SocketAddress *address, QIOTaskFunc done,
                                  void *opaque)
{
    KemariSyncChannel *channel = g_rc_box_new0(KemariSyncChannel);

    BQL_LOCK_GUARD();
    channel->done = done;
    channel->opaque = opaque;
    channel->pending = true;
    g_ptr_array_add(channels, channel);
    if (cancelled || !address) {
        abandon(channel);
        return;
    }
    qio_channel_socket_connect_async(qio_channel_socket_new(), address,
                                     connected, g_rc_box_acquire(channel),
                                     g_rc_box_release, NULL);
}

void kemari_sync_channels_cancel(void)
{
    cancelled = true;
    for (unsigned i = 0; channels && i < channels->len; i++) {
        KemariSyncChannel *channel = channels->pdata[i];

        if (channel->pending) {
            abandon(channel);
        } else if (channel->ioc) {
            qio_channel_shutdown(channel->ioc, QIO_CHANNEL_SHUTDOWN_BOTH, NULL);
        }
    }
}

bool kemari_sync_channels_flush(void)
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

void kemari_sync_channels_end_send(void)
{
    multifd_send_shutdown();
    kemari_sync_channels_disable();
}

bool kemari_sync_channels_end_recv(QEMUFile *f, Error **errp)
{
    multifd_recv_sync_main();
    multifd_recv_cleanup();
    kemari_sync_channels_disable();
    if (qemu_file_get_error(f)) {
        error_setg(errp, "a connection was lost before all memory had arrived");
        return false;
    }
    return true;
}
