/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Implements libvirt's event handles and timeouts as GLib sources. */
#include "hypervisor/virt_loop.h"

#include <stdbool.h>

#include <libvirt/libvirt.h>

struct entry {
    GSource source;
    int id, fd;
    void *tag;       /* GLib's tag of `fd`, or NULL while not polled */
    int interval_ms; /* -1 disables the timeout. */
    virEventHandleCallback handle_cb;
    virEventTimeoutCallback timeout_cb;
    virFreeCallback free_cb;
    void *opaque;
};

static GMainContext *context;
static GMutex lock; /* protects all entries; libvirt uses many threads */

/* Sets a handle's event mask, or a timeout's interval in milliseconds. */
static void configure(struct entry *entry, int value)
{
    if (entry->timeout_cb) {
        gint64 due_us = g_get_monotonic_time() + (gint64)value * 1000;

        entry->interval_ms = value;
        g_source_set_ready_time(&entry->source, value < 0 ? -1 : due_us);
        return;
    }
    /* A descriptor reports a hang-up even if no events are asked for. */
    if (entry->tag) {
        g_source_remove_unix_fd(&entry->source, g_steal_pointer(&entry->tag));
    }
    if (value) {
        entry->tag = g_source_add_unix_fd(
            &entry->source, entry->fd,
            (value & VIR_EVENT_HANDLE_READABLE ? G_IO_IN : 0) |
                (value & VIR_EVENT_HANDLE_WRITABLE ? G_IO_OUT : 0));
    }
}

static int to_libvirt(GIOCondition got)
{
    return (got & G_IO_IN ? VIR_EVENT_HANDLE_READABLE : 0) |
           (got & G_IO_OUT ? VIR_EVENT_HANDLE_WRITABLE : 0) |
           (got & (G_IO_ERR | G_IO_NVAL) ? VIR_EVENT_HANDLE_ERROR : 0) |
           (got & G_IO_HUP ? VIR_EVENT_HANDLE_HANGUP : 0);
}

static gboolean dispatch(GSource *source, GSourceFunc unused, void *user)
{
    struct entry *entry = (struct entry *)source;
    int events;
    bool due;

    (void)unused;
    (void)user;
    g_mutex_lock(&lock);
    events =
        entry->tag ? to_libvirt(g_source_query_unix_fd(source, entry->tag)) : 0;
    due = entry->timeout_cb && entry->interval_ms >= 0;
    if (due) {
        configure(entry, entry->interval_ms);
    }
    g_mutex_unlock(&lock);
    if (due) {
        entry->timeout_cb(entry->id, entry->opaque);
    } else if (events) {
        entry->handle_cb(entry->id, entry->fd, events, entry->opaque);
    }
    return G_SOURCE_CONTINUE;
}

/*
 * Creates a source from the template `initial`, and returns its id. `value` is
 * as for configure().
 */
static int add_entry(struct entry initial, int value)
{
    static GSourceFuncs functions = { .dispatch = dispatch };
    struct entry *entry =
        (struct entry *)g_source_new(&functions, sizeof(*entry));

    /* The copy must preserve the GSource that GLib has just initialized. */
    initial.source = entry->source;
    *entry = initial;
    g_mutex_lock(&lock);
    configure(entry, value);
    /* Keep a copy of the id: after the unlock, `entry` may be freed. */
    entry->id = initial.id = (int)g_source_attach(&entry->source, context);
    g_mutex_unlock(&lock);
    return initial.id;
}

static int add_handle(int fd, int events, virEventHandleCallback cb,
                      void *opaque, virFreeCallback free_cb)
{
    struct entry initial = {
        .fd = fd, .handle_cb = cb, .free_cb = free_cb, .opaque = opaque
    };

    return add_entry(initial, events);
}

static int add_timeout(int interval_ms, virEventTimeoutCallback cb,
                       void *opaque, virFreeCallback free_cb)
{
    struct entry initial = { .timeout_cb = cb,
                             .free_cb = free_cb,
                             .opaque = opaque };

    return add_entry(initial, interval_ms);
}

static void *find_entry(int id)
{
    return id > 0 ? g_main_context_find_source_by_id(context, (guint)id) : NULL;
}

static void update_entry(int id, int value)
{
    struct entry *entry;

    g_mutex_lock(&lock);
    entry = find_entry(id);
    if (entry) {
        configure(entry, value);
    }
    g_mutex_unlock(&lock);
}

static gboolean free_entry(void *data)
{
    struct entry *entry = data;

    if (entry->free_cb) {
        entry->free_cb(entry->opaque);
    }
    g_source_unref(&entry->source);
    return G_SOURCE_REMOVE;
}

/* `free_cb` is deferred, because the caller may hold locks that it needs. */
static int remove_entry(int id)
{
    struct entry *entry;

    g_mutex_lock(&lock);
    entry = find_entry(id);
    if (entry) {
        g_autoptr(GSource) later = g_timeout_source_new(0);

        configure(entry, entry->timeout_cb ? -1 : 0);
        g_source_destroy(&entry->source);
        g_source_set_callback(later, free_entry, entry, NULL);
        g_source_attach(later, context);
    }
    g_mutex_unlock(&lock);
    return entry ? 0 : -1;
}

GMainContext *kmr_virt_loop_new(void)
{
    context = g_main_context_new();
    virEventRegisterImpl(add_handle, update_entry, remove_entry, add_timeout,
                         update_entry, remove_entry);
    return context;
}
