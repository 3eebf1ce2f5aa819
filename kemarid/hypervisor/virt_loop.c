/* SPDX-License-Identifier: GPL-2.0-or-later */
/* libvirt's handles and timeouts, as sources of GLib. */
#include "hypervisor/virt_loop.h"

#include <stdbool.h>

#include <libvirt/libvirt.h>

struct entry {
    GSource source;
    int id, fd;
    void *tag;    /* of a handle's descriptor, while that is polled */
    int every_ms; /* of a timeout; -1: off */
    virEventHandleCallback handle_cb;
    virEventTimeoutCallback timeout_cb;
    virFreeCallback free_cb;
    void *opaque;
};

static GMainContext *context;
static GMutex lock; /* for the entries: libvirt calls from any thread */

/* `value`: a handle's events, or a timeout's ms. */
static void set(struct entry *e, int value)
{
    if (e->timeout_cb) {
        gint64 due_us = g_get_monotonic_time() + (gint64)value * 1000;

        e->every_ms = value;
        g_source_set_ready_time(&e->source, value < 0 ? -1 : due_us);
        return;
    }
    /* A descriptor reports a hang-up even if no events are asked for. */
    if (e->tag) {
        g_source_remove_unix_fd(&e->source, g_steal_pointer(&e->tag));
    }
    if (value) {
        e->tag = g_source_add_unix_fd(
            &e->source, e->fd,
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
    struct entry *e = (struct entry *)source;
    int events;
    bool due;

    (void)unused;
    (void)user;
    g_mutex_lock(&lock);
    events = e->tag ? to_libvirt(g_source_query_unix_fd(source, e->tag)) : 0;
    due = e->timeout_cb && e->every_ms >= 0;
    if (due) {
        set(e, e->every_ms);
    }
    g_mutex_unlock(&lock);
    if (due) {
        e->timeout_cb(e->id, e->opaque);
    } else if (events) {
        e->handle_cb(e->id, e->fd, events, e->opaque);
    }
    return G_SOURCE_CONTINUE;
}

static int add(struct entry with, int value)
{
    static GSourceFuncs functions = { .dispatch = dispatch };
    struct entry *e = (struct entry *)g_source_new(&functions, sizeof(*e));

    with.source = e->source;
    *e = with;
    g_mutex_lock(&lock);
    set(e, value);
    e->id = with.id = (int)g_source_attach(&e->source, context);
    g_mutex_unlock(&lock);
    return with.id;
}

static int add_handle(int fd, int events, virEventHandleCallback cb,
                      void *opaque, virFreeCallback free_cb)
{
    struct entry with = {
        .fd = fd, .handle_cb = cb, .free_cb = free_cb, .opaque = opaque
    };

    return add(with, events);
}

static int add_timeout(int every_ms, virEventTimeoutCallback cb, void *opaque,
                       virFreeCallback free_cb)
{
    struct entry with = { .timeout_cb = cb,
                          .free_cb = free_cb,
                          .opaque = opaque };

    return add(with, every_ms);
}

static void *find(int id)
{
    return id > 0 ? g_main_context_find_source_by_id(context, (guint)id) : NULL;
}

static void update(int id, int value)
{
    struct entry *e;

    g_mutex_lock(&lock);
    e = find(id);
    if (e) {
        set(e, value);
    }
    g_mutex_unlock(&lock);
}

static gboolean free_entry(void *data)
{
    struct entry *e = data;

    if (e->free_cb) {
        e->free_cb(e->opaque);
    }
    g_source_unref(&e->source);
    return G_SOURCE_REMOVE;
}

/* libvirt may hold locks that `free_cb` needs. So that is called later. */
static int remove_entry(int id)
{
    struct entry *e;

    g_mutex_lock(&lock);
    e = find(id);
    if (e) {
        g_autoptr(GSource) later = g_timeout_source_new(0);

        set(e, e->timeout_cb ? -1 : 0);
        g_source_destroy(&e->source);
        g_source_set_callback(later, free_entry, e, NULL);
        g_source_attach(later, context);
    }
    g_mutex_unlock(&lock);
    return e ? 0 : -1;
}

GMainContext *kmr_virt_loop_new(void)
{
    context = g_main_context_new();
    virEventRegisterImpl(add_handle, update, remove_entry, add_timeout, update,
                         remove_entry);
    return context;
}
