/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Follows each VM's owner, the node that runs its guest, and its standby
 * through the history. An isolated node adds its own view later, so most events
 * count only if they come from one of those two. An event of a VM goes to
 * on_vm_event(), and one of a host to on_node_event() of each VM. Both enter()
 * the guest's next period. A guest is "silent" while it is held or down.
 *
 * An event's `from` and `to` are either phases in capitals, which
 * incident_phases.c explains, or a subject and its news (history_line.h).
 */
#include "kemarictl/monitor/availability.h"

#include "core/guest_end.h"

#define IS(a, b) (g_strcmp0(a, b) == 0)

/* All VMs share this. */
struct walk {
    GPtrArray *periods, *guests;
    uint64_t onset_us; /* when that began which the current event reports */
};

/* What the events so far have shown about one VM. */
struct guest {
    const char *vm;
    const struct walk *walk;
    struct kmr_period *period, *previous; /* the last two, or NULL */
    const char *owner, *standby;          /* nodes, or NULL */
    const char *candidate; /* the last node that was synchronized */
    bool owner_died;
    bool planned;   /* A person has asked for the guest's end. */
    bool presumed;  /* Only the owner's absence says that it is down. */
    bool stalled;   /* It is held until the owner reports progress. */
    bool estimated; /* Only a failed host's disk dates the period. */
    bool restoring; /* The last restore has begun while it ran. */
};

/* ---- The periods of one VM ---- */

static bool is_in(const struct guest *guest, enum kmr_period_state state)
{
    return guest->period && guest->period->state == state;
}

static bool is_silent(const struct guest *guest)
{
    return is_in(guest, KMR_PERIOD_HELD) || is_in(guest, KMR_PERIOD_DOWN);
}

static bool runs(const struct guest *guest)
{
    return is_in(guest, KMR_PERIOD_PROTECTED) ||
           is_in(guest, KMR_PERIOD_UNPROTECTED);
}

static bool should_run(const struct guest *guest)
{
    return runs(guest) || is_silent(guest);
}

static void set_start(struct guest *guest, uint64_t time_us)
{
    if (guest->previous) {
        time_us = MAX(time_us, guest->previous->start_us);
        guest->previous->end_us = time_us;
    }
    guest->period->start_us = time_us;
}

/*
 * Begins a period in `state`, unless the guest is in one. HELD and DOWN share a
 * period: a hold that ends with the loss of the guest was downtime all along.
 */
static void enter(struct guest *guest, enum kmr_period_state state,
                  const struct kmr_history_event *event)
{
    if (is_silent(guest) &&
        (state == KMR_PERIOD_HELD || state == KMR_PERIOD_DOWN)) {
        guest->period->state = state;
    } else if (!is_in(guest, state)) {
        guest->previous = guest->period;
        if (guest->previous) {
            guest->previous->next = event;
        }
        guest->period = g_new0(struct kmr_period, 1);
        *guest->period = (struct kmr_period){ .vm = guest->vm,
                                              .state = state,
                                              .end_us = UINT64_MAX,
                                              .first = event,
                                              .cause = event };
        set_start(guest, guest->walk->onset_us);
        guest->estimated = IS(event->to, "failed");
        g_ptr_array_add(guest->walk->periods, guest->period);
    }
}

/*
 * Moves an `estimated` start to the time at which a survivor has noticed the
 * failure. It may have had a later sign of life than the failed host has saved.
 * After a boot, no such report is to be expected.
 */
static void refine_start(struct guest *guest,
                         const struct kmr_history_event *event)
{
    bool detects =
        event->silent_ms != 0 ||
        (!IS(event->from, "ADOPTING") &&
         (IS(event->to, "PRIMARY_LOST") || IS(event->to, "HOLDING")));

    if (guest->estimated && detects) {
        set_start(guest, MAX(guest->period->start_us, guest->walk->onset_us));
    }
    guest->estimated &=
        !detects && !IS(event->to, "booted") && !IS(event->to, "BOOTING");
}

static void set_owner(struct guest *guest, const char *node)
{
    guest->owner = node;
    guest->standby = NULL;
    guest->owner_died = guest->planned = false;
    guest->presumed = guest->stalled = false;
}

static void lose_owner(struct guest *guest,
                       const struct kmr_history_event *event)
{
    guest->owner_died = true;
    guest->stalled = false;
    if (guest->planned) {
        enter(guest, KMR_PERIOD_STOPPED, event);
    } else {
        enter(guest, guest->standby ? KMR_PERIOD_HELD : KMR_PERIOD_DOWN, event);
    }
}

/* A primary that loses its standby holds its output, until it may run alone. */
static void lose_standby(struct guest *guest,
                         const struct kmr_history_event *event)
{
    guest->standby = NULL;
    if (guest->owner_died) {
        lose_owner(guest, event);
    } else if (is_in(guest, KMR_PERIOD_PROTECTED) && !guest->planned) {
        enter(guest, KMR_PERIOD_HELD, event);
    }
}

/* ---- A VM's events ---- */

/* Returns true if a person has asked for the guest's end in `event`. */
static bool is_planned(const struct kmr_history_event *event)
{
    enum kmr_end end = kmr_end_parse(event->object);

    /* After the power button, the reason for pressing it counts. */
    if (end == KMR_END_POWEROFF) {
        return !IS(event->from, "SHUTTING_DOWN");
    }
    /* 0.2 has not recorded why it shut a guest down. */
    if (!event->object[0]) {
        return IS(event->to, "SHUTTING_DOWN");
    }
    /*
     * These rows of guest_end.h are requests. Whoever shuts down one node has
     * not asked for the end of its guests.
     */
    return end >= KMR_END_DISABLED && end <= KMR_END_BY_HAND &&
           end != KMR_END_NODE_SHUTDOWN;
}

static bool ends_qemu(const struct kmr_history_event *event)
{
    return IS(event->to, "KILLING") || IS(event->to, "IDLE") ||
           IS(event->to, "STOPPED");
}

/* The first four cases make the event's node the owner. */
static void on_phase(struct guest *guest, const struct kmr_history_event *event)
{
    const char *to = event->to;
    bool by_owner = !guest->owner || IS(guest->owner, event->node);

    if (IS(to, "BOOTING")) {
        set_owner(guest, event->node);
        if (should_run(guest)) {
            enter(guest, KMR_PERIOD_DOWN, event);
        }
    } else if (IS(to, "CLAIMED") || IS(to, "TAKING_OVER")) {
        set_owner(guest, event->node);
        enter(guest, KMR_PERIOD_HELD, event);
    } else if (IS(to, "PROTECTED") || IS(to, "protected")) {
        set_owner(guest, event->node);
        guest->standby = event->object[0] ? event->object : guest->candidate;
        enter(guest, KMR_PERIOD_PROTECTED, event);
    } else if (IS(to, "DEGRADED") || IS(to, "SYNCING") ||
               IS(to, "unprotected")) {
        set_owner(guest, event->node);
        enter(guest, KMR_PERIOD_UNPROTECTED, event);
    } else if (IS(to, "SYNCHRONIZED")) {
        guest->candidate = event->node;
    } else if (IS(guest->standby, event->node)) {
        if (ends_qemu(event)) {
            lose_standby(guest, event);
        } else if (IS(to, "PRIMARY_LOST") && !guest->planned && runs(guest)) {
            enter(guest, KMR_PERIOD_HELD, event);
        }
    } else if (by_owner && (IS(to, "HOLDING") || IS(to, "HANDING_OVER"))) {
        guest->owner = event->node;
        enter(guest, KMR_PERIOD_HELD, event);
    } else if (by_owner && IS(to, "SHUTTING_DOWN")) {
        guest->owner = event->node;
        guest->planned = is_planned(event);
    } else if (IS(guest->owner, event->node) && ends_qemu(event)) {
        guest->planned |= is_planned(event);
        guest->presumed = false;
        lose_owner(guest, event);
    }
}

/* The owner reports that its guest has stopped making progress, or is "ok". */
static void on_stall(struct guest *guest, const struct kmr_history_event *event)
{
    if (!IS(guest->owner, event->node)) {
        return;
    }
    if (!IS(event->to, "ok") && runs(guest)) {
        guest->stalled = true;
        enter(guest, KMR_PERIOD_HELD, event);
    } else if (IS(event->to, "ok") && guest->stalled) {
        guest->stalled = false;
        enter(guest,
              guest->standby ? KMR_PERIOD_PROTECTED : KMR_PERIOD_UNPROTECTED,
              event);
    }
}

/* `stop` or `release` ends an outage, and a failed `restore` can begin one. */
static void on_command(struct guest *guest,
                       const struct kmr_history_event *event)
{
    bool starts = IS(event->to, "started");

    if (starts && is_in(guest, KMR_PERIOD_DOWN) &&
        (IS(event->object, "stop") || IS(event->object, "release"))) {
        guest->planned = true;
        enter(guest, KMR_PERIOD_STOPPED, event);
    } else if (IS(event->object, "restore")) {
        /* A restore that fails does not boot the guest that it has stopped. */
        if (IS(event->to, "failed") && guest->restoring &&
            is_in(guest, KMR_PERIOD_STOPPED)) {
            enter(guest, KMR_PERIOD_DOWN, event);
        }
        guest->restoring = starts && runs(guest);
    }
}

static void on_vm_event(struct guest *guest,
                        const struct kmr_history_event *event)
{
    refine_start(guest, event);
    if (is_silent(guest) && IS(guest->period->silent_host, event->node)) {
        guest->period->silent_host = NULL;
    }
    if (IS(event->from, "state") || IS(event->from, "ADOPTING")) {
        /* The node was only out of touch, and its guest has run all along. */
        if (guest->presumed && IS(guest->owner, event->node) &&
            !ends_qemu(event)) {
            guest->period->state = KMR_PERIOD_UNPROTECTED;
        }
        on_phase(guest, event);
    } else if (IS(event->from, "progress") || IS(event->from, "fault")) {
        on_stall(guest, event);
    } else if (IS(event->from, "command")) {
        on_command(guest, event);
    } else if (g_ascii_isupper(event->from[0]) &&
               g_ascii_isupper(event->to[0])) {
        on_phase(guest, event);
    }
}

/* ---- A host's events ---- */

/* After a blackout, nobody has seen the fenced host leave. */
static void on_fenced(struct guest *guest,
                      const struct kmr_history_event *event, bool is_owner)
{
    if (!is_owner && is_silent(guest) && guest->period->silent_host) {
        lose_standby(guest, event);
    } else if (is_owner && is_silent(guest) && !guest->owner_died) {
        lose_owner(guest, event);
        /* The fencing of a silent host only ends the outage. */
        if (is_in(guest, KMR_PERIOD_DOWN) && !guest->period->silent_host) {
            guest->period->cause = event;
        }
    }
}

static void on_host_gone(struct guest *guest,
                         const struct kmr_history_event *event, bool is_owner)
{
    const char *other = is_owner ? guest->standby : guest->owner;
    /* Another node reports "lost". The host itself reports "failed" later. */
    bool observed = IS(event->to, "lost");
    bool ran = runs(guest);

    if (!is_owner) {
        lose_standby(guest, event);
    } else {
        guest->presumed = observed && (guest->presumed || ran);
        lose_owner(guest, event);
        if (IS(event->to, "failed")) {
            guest->period->cause = event;
        }
    }
    /* A side that had outlived this host would have reported its loss. */
    if (ran && !observed && is_in(guest, KMR_PERIOD_HELD)) {
        guest->period->silent_host = other;
    }
}

/* Applies an event without a VM, if its host is the owner or the standby. */
static void on_node_event(struct guest *guest,
                          const struct kmr_history_event *event)
{
    const char *host = event->object[0] ? event->object : event->node;
    bool is_owner = IS(guest->owner, host);
    bool is_involved = is_owner || IS(guest->standby, host);

    if (!should_run(guest) || !is_involved) {
        return;
    }
    refine_start(guest, event);
    if (IS(event->from, "quorate")) {
        if (IS(event->to, "lost") && is_in(guest, KMR_PERIOD_HELD)) {
            guest->period->cause = event;
        }
    } else if (IS(event->to, "fenced")) {
        on_fenced(guest, event, is_owner);
    } else if (IS(event->to, "failed") || IS(event->to, "booted") ||
               (IS(event->to, "lost") && !is_in(guest, KMR_PERIOD_PROTECTED))) {
        /* A protected pair itself reports if a loss has broken its stream. */
        on_host_gone(guest, event, is_owner);
    }
}

static void tell_guests(const struct walk *walk,
                        const struct kmr_history_event *event)
{
    for (unsigned i = 0; i < walk->guests->len; i++) {
        on_node_event(walk->guests->pdata[i], event);
    }
}

/*
 * A host dates its failure by the last sign of life on its disk. It may have
 * told the others more afterwards. Returns its last event before its boot, or
 * NULL if it seems to run on.
 */
static const struct kmr_history_event *find_last_sign(
    const struct kmr_history_event *failure,
    const struct kmr_history_event *end)
{
    const struct kmr_history_event *last = failure;

    for (const struct kmr_history_event *event = failure + 1; event < end;
         event++) {
        if (IS(event->node, failure->node)) {
            if (IS(event->to, "booted")) {
                return last;
            }
            last = event;
        }
    }
    return last == failure ? last : NULL;
}

/* ---- All events ---- */

static struct guest *get_guest(const struct walk *walk, GHashTable *names,
                               const char *vm)
{
    struct guest *guest = g_hash_table_lookup(names, vm);

    if (!guest) {
        guest = g_new0(struct guest, 1);
        guest->walk = walk;
        guest->vm = vm;
        g_ptr_array_add(walk->guests, guest);
        g_hash_table_insert(names, (void *)(uintptr_t)vm, guest);
    }
    return guest;
}

GPtrArray *kmr_ctl_availability_periods(const GArray *events)
{
    g_autoptr(GPtrArray) guests = g_ptr_array_new_with_free_func(g_free);
    g_autoptr(GHashTable) names = g_hash_table_new(g_str_hash, g_str_equal);
    /* A "host failed" is put off until its key, that host's last sign. */
    g_autoptr(GHashTable) failures = g_hash_table_new(NULL, NULL);
    struct walk walk = { .periods = g_ptr_array_new_with_free_func(g_free),
                         .guests = guests };

    for (unsigned i = 0; i < events->len; i++) {
        struct kmr_history_event *event =
            &g_array_index(events, struct kmr_history_event, i);
        const struct kmr_history_event *failure;

        walk.onset_us = kmr_history_line_onset_us(event);
        if (IS(event->from, "host") && IS(event->to, "failed")) {
            auto last = find_last_sign(event, event + events->len - i);

            if (last) {
                g_hash_table_insert(failures, (void *)(uintptr_t)last, event);
            }
        } else if (!event->vm[0]) {
            tell_guests(&walk, event);
        } else if (!kmr_history_line_is_detail(event->from, event->to)) {
            on_vm_event(get_guest(&walk, names, event->vm), event);
        }
        if ((failure = g_hash_table_lookup(failures, event))) {
            walk.onset_us = event->time_us;
            tell_guests(&walk, failure);
        }
    }
    return walk.periods;
}
