/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Subscribes to Pacemaker's fencer in a thread, and posts the start and the
 * result of each fencing operation to the event loop. */
#include "cluster/fencewatch.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <libxml/parser.h>

#include "cluster/fence_devices.h"
#include "cluster/fencer_compat.h"
#include "common/clock.h"
#include "common/loop.h"

#define CLIENT_NAME "kemarid"
#define BACKOFF_MIN_MS 250
#define BACKOFF_MAX_MS 5000
#define HISTORY_TIMEOUT_S 10
#define TEXT_MAX 256
#define CIB_QUERY "timeout -s KILL 10 cibadmin --query --scope configuration"
/* The fencer names this executioner after `stonith_admin --confirm`. */
#define CONFIRMED_BY "a human"

struct kmr_fencewatch {
    struct kmr_fencewatch_ops ops;
    void *user;
    _Atomic bool stop;
    char *reason; /* last reported error, or ""; used by the loop only */

    /* Only the fencer thread uses the remaining members. */
    char *fabric;        /* further fabric fencing devices */
    xmlDoc *config;      /* the CIB's last known configuration, or NULL */
    GQueue seen;         /* keys of reported completions, the newest first */
    GHashTable *pending; /* targets whose fencing start was reported */
    bool lost, reread;   /* The connection broke; the history changed. */
    bool start_unknown;  /* New history entries may have begun long ago. */
    struct kmr_fence_event notified; /* the last notified success */
};

struct fencing_start {
    char target[TEXT_MAX];
    bool earlier;
};

/* libstonithd's callbacks have no user data, so they find the watch here. */
static __thread struct kmr_fencewatch *thread_watch;

/* ---- Handlers that run in the event loop ---- */

/* Reports a change of the connection's state. An empty `reason` means "up". */
static void handle_connection(void *owner, void *reason)
{
    struct kmr_fencewatch *watch = owner;

    if (!watch->stop && g_strcmp0(reason, watch->reason) != 0) {
        g_free(watch->reason);
        watch->reason = g_strdup(reason);
        watch->ops.connected(!*watch->reason, reason, watch->user);
    }
}

static void handle_start(void *owner, void *payload)
{
    struct kmr_fencewatch *watch = owner;
    struct fencing_start *start = payload;

    if (!watch->stop && watch->ops.begins) {
        watch->ops.begins(start->target, start->earlier, watch->user);
    }
}

static void handle_fenced(void *owner, void *event)
{
    struct kmr_fencewatch *watch = owner;

    if (!watch->stop) {
        watch->ops.fenced(event, watch->user);
    }
}

/* Frees the watch. The thread posts this as its last work item. */
static void free_watch(void *owner, void *payload)
{
    struct kmr_fencewatch *watch = owner;

    (void)payload;
    g_queue_clear_full(&watch->seen, g_free);
    g_hash_table_unref(watch->pending);
    g_free(watch->fabric);
    xmlFreeDoc(watch->config);
    g_free(watch->reason);
    g_free(watch);
}

/* ---- The fencing history ---- */

static bool is_power_action(const char *action)
{
    return action &&
           (strcmp(action, "reboot") == 0 || strcmp(action, "off") == 0);
}

/* If the CIB does not answer, its last known configuration stays. */
static void read_config(struct kmr_fencewatch *watch)
{
    g_auto(GStrv) argv = g_strsplit(CIB_QUERY, " ", -1);
    g_autofree char *out = NULL, *errors = NULL;
    xmlDoc *doc = NULL;
    int status;

    /* These flags select posix_spawn(). A fork() would stall the main loop. */
    if (g_spawn_sync(NULL, argv, NULL,
                     G_SPAWN_SEARCH_PATH | G_SPAWN_LEAVE_DESCRIPTORS_OPEN, NULL,
                     NULL, &out, &errors, &status, NULL) &&
        status == 0) {
        doc = xmlReadDoc(BAD_CAST out, NULL, NULL,
                         XML_PARSE_NONET | XML_PARSE_NOERROR);
    }
    if (doc) {
        xmlFreeDoc(watch->config);
        watch->config = doc;
    }
}

/* The fencer does not name the device that it has used. So a success proves
 * that power was cut only if no other success is possible. */
static bool proves_power_cut(const struct kmr_fencewatch *watch,
                             const char *target)
{
    g_autofree char *device = NULL;

    return watch->config &&
           kmr_fence_devices_doubt(xmlDocGetRootElement(watch->config), target,
                                   watch->fabric,
                                   &device) == KMR_FENCE_DOUBT_NONE;
}

/* Completes `event` and posts a copy to the event loop. */
static void report(struct kmr_fencewatch *watch, const char *target,
                   const char *action, const char *executioner,
                   struct kmr_fence_event *event)
{
    g_strlcpy(event->target, target, sizeof(event->target));
    g_strlcpy(event->action, action, sizeof(event->action));
    event->power = event->ok && (g_strcmp0(executioner, CONFIRMED_BY) == 0 ||
                                 proves_power_cut(watch, target));
    kmr_loop_post(watch, handle_fenced, g_memdup2(event, sizeof(*event)));
}

/* Reports each fencing operation in progress, once. */
static void report_pending(struct kmr_fencewatch *watch,
                           const stonith_history_t *list)
{
    struct fencing_start start = { .earlier = watch->start_unknown };

    for (const stonith_history_t *h = list; h; h = h->next) {
        /*
         * g_hash_table_add() returns false for a target that is already known.
         */
        if (h->target && is_power_action(h->action) &&
            (h->state == st_query || h->state == st_exec) &&
            g_hash_table_add(watch->pending, g_strdup(h->target))) {
            g_strlcpy(start.target, h->target, sizeof(start.target));
            kmr_loop_post(watch, handle_start,
                          g_memdup2(&start, sizeof(start)));
        }
    }
}

/* Records a completion. Returns false if it was already known. */
static bool remember(struct kmr_fencewatch *watch, const stonith_history_t *h)
{
    g_autofree char *key =
        g_strdup_printf("%lld.%ld %s %s", (long long)h->completed,
                        h->completed_nsec, h->action, h->target);

    if (g_queue_find_custom(&watch->seen, key, (GCompareFunc)strcmp)) {
        return false;
    }
    g_queue_push_head(&watch->seen, g_steal_pointer(&key));
    /* Forget the oldest key if there are too many. */
    g_free(g_queue_pop_nth(&watch->seen, KMR_FENCEWATCH_HISTORY_MAX));
    return true;
}

/* Reports the new entries of the history. The newest success that matches the
 * last notification has been reported already, and is only recorded. */
static int read_history(struct kmr_fencewatch *watch, stonith_t *st)
{
    stonith_history_t *list = NULL, *newest = NULL;
    bool has_config = false;
    unsigned n = 0;
    int rc =
        st->cmds->history(st, st_opt_sync_call, NULL, &list, HISTORY_TIMEOUT_S);

    if (rc < 0) {
        return rc;
    }
    report_pending(watch, list);
    watch->start_unknown = false;
    /* Find the entry that on_fence() has already reported. */
    for (stonith_history_t *h = list; h; h = h->next) {
        if (h->state == st_done && h->target && h->action &&
            strcmp(h->target, watch->notified.target) == 0 &&
            strcmp(h->action, watch->notified.action) == 0 &&
            (!newest || h->completed > newest->completed ||
             (h->completed == newest->completed &&
              h->completed_nsec > newest->completed_nsec))) {
            newest = h;
        }
    }
    /* Record each new successful "reboot" or "off"; report all but that one. */
    for (stonith_history_t *h = list; h && n < KMR_FENCEWATCH_HISTORY_MAX;
         h = h->next) {
        if (h->state != st_done || !h->target || !is_power_action(h->action) ||
            !remember(watch, h)) {
            continue;
        }
        if (h != newest) {
            struct kmr_fence_event event = { .ok = true, .history = true };

            event.completed_us = (uint64_t)h->completed * 1000000 +
                                 (uint64_t)h->completed_nsec / 1000;
            if (!has_config) {
                read_config(watch);
                has_config = true;
            }
            report(watch, h->target, h->action, h->delegate, &event);
        }
        n++;
    }
    watch->notified.target[0] = watch->notified.action[0] = '\0';
    stonith_history_free(list);
    return 0;
}

/* ---- libstonithd's notifications, in the fencer thread ---- */

static void on_fence(stonith_t *st, stonith_event_t *e)
{
    struct kmr_fencewatch *watch = thread_watch;
    struct kmr_fence_event event = { .completed_us = kmr_wall_us() };

    (void)st;
    if (!watch || !e || !e->target || !is_power_action(e->action)) {
        return;
    }
    g_hash_table_remove(watch->pending, e->target);
    event.ok = e->result == 0;
    if (event.ok) {
        read_config(watch);
    }
    report(watch, e->target, e->action, e->executioner, &event);
    if (event.ok) {
        watch->notified = event;
        watch->reread = true;
    }
}

static void on_history(stonith_t *st, stonith_event_t *e)
{
    (void)st;
    (void)e;
    if (thread_watch) {
        thread_watch->reread = true;
    }
}

/* The history was merged with that of a joining node. */
static void on_synced(stonith_t *st, stonith_event_t *e)
{
    on_history(st, e);
    if (thread_watch) {
        thread_watch->start_unknown = true;
    }
}

static void on_disconnect(stonith_t *st, stonith_event_t *e)
{
    (void)st;
    (void)e;
    if (thread_watch) {
        thread_watch->lost = true;
    }
}

/* ---- The fencer thread ---- */

/*
 * Dispatches notifications through GLib's default context, which nothing else
 * in the process uses. Polling with stonith_dispatch() is not an option: in
 * Pacemaker 2.1.5 it spins forever once the fencer has died.
 */
static void serve(struct kmr_fencewatch *watch, stonith_t *st)
{
    while (!watch->lost && !watch->stop) {
        if (watch->reread) {
            watch->reread = false;
            if (read_history(watch, st) < 0) {
                break;
            }
        }
        g_main_context_iteration(NULL, TRUE);
    }
}

/*
 * Serves one connection. Subscribing before reading the history ensures that no
 * completion is missed; duplicates are recognized by their time. Returns 1 if
 * an established connection ended, or a negative error code.
 */
static int open_and_serve(struct kmr_fencewatch *watch, stonith_t *st)
{
    int rc = st->cmds->connect(st, CLIENT_NAME, NULL);

    if (rc < 0) {
        return rc;
    }
    watch->lost = watch->reread = false;
    watch->start_unknown = true;
    g_hash_table_remove_all(watch->pending);
    st->cmds->register_notification(st, T_STONITH_NOTIFY_DISCONNECT,
                                    on_disconnect);
    rc = st->cmds->register_notification(st, T_STONITH_NOTIFY_FENCE, on_fence);
    if (rc >= 0) {
        rc = st->cmds->register_notification(st, T_STONITH_NOTIFY_HISTORY,
                                             on_history);
    }
    if (rc >= 0) {
        rc =
            st->cmds->register_notification(st, T_STONITH_NOTIFY_HISTORY_SYNCED,
                                            on_synced);
    }
    if (rc >= 0) {
        rc = read_history(watch, st);
    }
    if (rc >= 0) {
        kmr_loop_post(watch, handle_connection, g_strdup(""));
        read_config(watch);
        serve(watch, st);
        kmr_loop_post(watch, handle_connection,
                      g_strdup("the fencer closed the connection"));
        rc = 1;
    }
    st->cmds->remove_notification(st, NULL);
    st->cmds->disconnect(st);
    return rc;
}

/* Keeps a connection to the fencer, and retries with exponential backoff. */
static void *fencer_thread(void *data)
{
    struct kmr_fencewatch *watch = thread_watch = data;

    for (unsigned ms = BACKOFF_MIN_MS; !watch->stop;
         ms = MIN(2 * ms, BACKOFF_MAX_MS)) {
        stonith_t *st = stonith_api_new();
        int rc = st ? open_and_serve(watch, st) : -ENOMEM;

        if (st) {
            stonith_api_delete(st);
        }
        if (rc > 0) {
            ms = BACKOFF_MIN_MS;
        } else {
            kmr_loop_post(watch, handle_connection,
                          g_strdup_printf("cannot connect to the fencer: %s",
                                          strerror(-rc)));
        }
        g_usleep(ms * 1000ul);
    }
    kmr_loop_post(watch, free_watch, NULL);
    return NULL;
}

int kmr_fencewatch_start(const char *fabric,
                         const struct kmr_fencewatch_ops *ops, void *user,
                         struct kmr_fencewatch **ret_watch)
{
    struct kmr_fencewatch *watch = g_new0(struct kmr_fencewatch, 1);
    int err;

    watch->ops = *ops;
    watch->user = user;
    watch->fabric = g_strdup(fabric);
    xmlInitParser(); /* This must precede any use in a thread. */
    watch->pending =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);
    err = kmr_loop_thread(fencer_thread, watch);
    if (err) {
        free_watch(watch, NULL);
        return err;
    }
    *ret_watch = watch;
    return 0;
}

void kmr_fencewatch_stop(struct kmr_fencewatch *watch)
{
    if (watch) {
        watch->stop = true;
        g_main_context_wakeup(NULL);
    }
}
