/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Hears from Pacemaker's fencer when a fencing begins and ends. */
#include "cluster/fencewatch.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "cluster/fencer_compat.h"
#include "common/clock.h"
#include "common/loop.h"

#define CLIENT_NAME "kemarid"
#define BACKOFF_MIN_MS 250
#define BACKOFF_MAX_MS 5000
#define HISTORY_TIMEOUT_S 10
#define TEXT_MAX 256

struct kmr_fencewatch {
    struct kmr_fencewatch_ops ops;
    void *user;
    _Atomic bool stop;
    char *reason; /* the loop's: as told last; "": connected */

    /* the thread's */
    GStrv fabric;        /* NULL: none */
    GQueue seen;         /* keys of reported completions, the newest first */
    GHashTable *pending; /* targets whose fencing was told to begin */
    bool lost, reread;
    bool unsure;                 /* when what is new in the history began */
    struct kmr_fence_event told; /* by a notification, since the last history */
};

struct beginning {
    char target[TEXT_MAX];
    bool earlier;
};

/* libstonithd's notification callback has no pointer for the user, and this
 * thread handles one watch: the one that it belongs to. */
static __thread struct kmr_fencewatch *mine;

/* ---- letters ---- */

static void take_state(void *owner, void *reason)
{
    struct kmr_fencewatch *watch = owner;

    if (!watch->stop && g_strcmp0(reason, watch->reason) != 0) {
        g_free(watch->reason);
        watch->reason = g_strdup(reason);
        watch->ops.connected(!*watch->reason, reason, watch->user);
    }
}

static void take_beginning(void *owner, void *letter)
{
    struct kmr_fencewatch *watch = owner;
    struct beginning *it = letter;

    if (!watch->stop && watch->ops.begins) {
        watch->ops.begins(it->target, it->earlier, watch->user);
    }
}

static void take_fenced(void *owner, void *event)
{
    struct kmr_fencewatch *watch = owner;

    if (!watch->stop) {
        watch->ops.fenced(event, watch->user);
    }
}

/* The thread's last letter. */
static void take_end(void *owner, void *letter)
{
    struct kmr_fencewatch *watch = owner;

    (void)letter;
    g_queue_clear_full(&watch->seen, g_free);
    g_hash_table_unref(watch->pending);
    g_strfreev(watch->fabric);
    g_free(watch->reason);
    g_free(watch);
}

/* ---- what the fencer says ---- */

static bool is_power_action(const char *action)
{
    return action &&
           (strcmp(action, "reboot") == 0 || strcmp(action, "off") == 0);
}

/*
 * The fencer names no device in its notifications. So: without fabric devices
 * in the configuration all cut power, as the operator says; with some, none
 * of those may be able to fence this target (else it is not certain who did).
 */
static bool only_power(struct kmr_fencewatch *watch, stonith_t *st,
                       const char *target)
{
    stonith_key_value_t *devices = NULL;
    bool ret = true;

    if (!watch->fabric) {
        return true;
    }
    if (st->cmds->query(st, st_opt_sync_call, target, &devices,
                        HISTORY_TIMEOUT_S) <= 0) {
        return false;
    }
    for (stonith_key_value_t *d = devices; d; d = d->next) {
        if (d->value &&
            g_strv_contains((const char **)watch->fabric, d->value)) {
            ret = false;
        }
    }
    stonith_key_value_freeall(devices, 1, 1);
    return ret;
}

/* Fills in the rest of `event`. */
static void report(struct kmr_fencewatch *watch, stonith_t *st,
                   const char *target, const char *action,
                   struct kmr_fence_event *event)
{
    g_strlcpy(event->target, target, sizeof(event->target));
    g_strlcpy(event->action, action, sizeof(event->action));
    event->power = event->ok && only_power(watch, st, target);
    kmr_loop_post(watch, take_fenced, g_memdup2(event, sizeof(*event)));
}

/* Tells of each fencing that is under way, once. */
static void tell_pending(struct kmr_fencewatch *watch,
                         const stonith_history_t *list)
{
    struct beginning it = { .earlier = watch->unsure };

    for (const stonith_history_t *h = list; h; h = h->next) {
        if (h->target && is_power_action(h->action) &&
            (h->state == st_query || h->state == st_exec) &&
            g_hash_table_add(watch->pending, g_strdup(h->target))) {
            g_strlcpy(it.target, h->target, sizeof(it.target));
            kmr_loop_post(watch, take_beginning, g_memdup2(&it, sizeof(it)));
        }
    }
}

/* False: that completion was known already. */
static bool remember(struct kmr_fencewatch *watch, const stonith_history_t *h)
{
    g_autofree char *key =
        g_strdup_printf("%lld.%ld %s %s", (long long)h->completed,
                        h->completed_nsec, h->action, h->target);

    if (g_queue_find_custom(&watch->seen, key, (GCompareFunc)strcmp)) {
        return false;
    }
    g_queue_push_head(&watch->seen, g_steal_pointer(&key));
    g_free(g_queue_pop_nth(&watch->seen, KMR_FENCEWATCH_HISTORY_MAX));
    return true;
}

/*
 * Reports what the history has and was not reported yet. The newest success
 * that fits the notification just delivered is that very one, and is only
 * remembered.
 */
static int read_history(struct kmr_fencewatch *watch, stonith_t *st)
{
    stonith_history_t *list = NULL, *newest = NULL;
    unsigned n = 0;
    int rc =
        st->cmds->history(st, st_opt_sync_call, NULL, &list, HISTORY_TIMEOUT_S);

    if (rc < 0) {
        return rc;
    }
    tell_pending(watch, list);
    watch->unsure = false;
    for (stonith_history_t *h = list; h; h = h->next) {
        if (h->state == st_done && h->target && h->action &&
            strcmp(h->target, watch->told.target) == 0 &&
            strcmp(h->action, watch->told.action) == 0 &&
            (!newest || h->completed > newest->completed ||
             (h->completed == newest->completed &&
              h->completed_nsec > newest->completed_nsec))) {
            newest = h;
        }
    }
    for (stonith_history_t *h = list; h && n < KMR_FENCEWATCH_HISTORY_MAX;
         h = h->next) {
        if (h->state != st_done || !h->target || !is_power_action(h->action) ||
            !remember(watch, h)) {
            continue;
        }
        n++;
        if (h != newest) {
            struct kmr_fence_event event = { .ok = true, .history = true };

            event.completed_us = (uint64_t)h->completed * 1000000 +
                                 (uint64_t)h->completed_nsec / 1000;
            report(watch, st, h->target, h->action, &event);
        }
    }
    watch->told.target[0] = watch->told.action[0] = '\0';
    stonith_history_free(list);
    return 0;
}

/* ---- notifications, from stonith_dispatch() in the thread ---- */

static void on_fence(stonith_t *st, stonith_event_t *e)
{
    struct kmr_fencewatch *watch = mine;
    struct kmr_fence_event event = { .completed_us = kmr_wall_us() };

    if (!watch || !e || !e->target || !is_power_action(e->action)) {
        return;
    }
    g_hash_table_remove(watch->pending, e->target);
    event.ok = e->result == 0;
    report(watch, st, e->target, e->action, &event);
    if (event.ok) {
        watch->told = event;
        watch->reread = true;
    }
}

static void on_history(stonith_t *st, stonith_event_t *e)
{
    (void)st;
    (void)e;
    if (mine) {
        mine->reread = true;
    }
}

/* A node that joined knew more than we. */
static void on_synced(stonith_t *st, stonith_event_t *e)
{
    on_history(st, e);
    if (mine) {
        mine->unsure = true;
    }
}

static void on_disconnect(stonith_t *st, stonith_event_t *e)
{
    (void)st;
    (void)e;
    if (mine) {
        mine->lost = true;
    }
}

/* ---- the thread ---- */

/*
 * libstonithd without GLib's main loop (a descriptor and stonith_dispatch())
 * spins for ever once the fencer has died: its inner loop polls a connection
 * that is hung up (2.1.5). So: GLib's default context, which nobody else in
 * the process uses.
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

/* Connected, subscribed, history read, in this order: what is confirmed
 * between the last two comes twice at most, and is told apart by its time. */
static int open_and_serve(struct kmr_fencewatch *watch, stonith_t *st)
{
    int rc = st->cmds->connect(st, CLIENT_NAME, NULL);

    if (rc < 0) {
        return rc;
    }
    watch->lost = watch->reread = false;
    watch->unsure = true;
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
        kmr_loop_post(watch, take_state, g_strdup(""));
        serve(watch, st);
        kmr_loop_post(watch, take_state,
                      g_strdup("the fencer closed the connection"));
        rc = 1;
    }
    st->cmds->remove_notification(st, NULL);
    st->cmds->disconnect(st);
    return rc;
}

static void *run(void *data)
{
    struct kmr_fencewatch *watch = mine = data;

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
            kmr_loop_post(watch, take_state,
                          g_strdup_printf("can't reach the fencer: %s",
                                          strerror(-rc)));
        }
        g_usleep(ms * 1000ul);
    }
    kmr_loop_post(watch, take_end, NULL);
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
    watch->fabric =
        fabric[strspn(fabric, " ,")] ? g_strsplit_set(fabric, " ,", 0) : NULL;
    watch->pending =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);
    err = kmr_loop_thread(run, watch);
    if (err) {
        take_end(watch, NULL);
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
