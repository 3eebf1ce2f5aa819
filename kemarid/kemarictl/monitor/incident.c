/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Groups the phase transitions of all nodes (core/phase.h) into incidents. A
 * failover, for example, takes a dozen transitions on three nodes, and is
 * printed as one line:
 *
 *   vm0: node1 was lost; taken over by node2 after 0.2 s, protected again ...
 *
 * The events may begin and end within an incident. An isolated node has since
 * added its own view, in which it was still the owner or the standby.
 * Transitions of different nodes may be logged in either order.
 *
 * A phase is the state of a VM on one node. The node that runs the guest, the
 * owner, goes from BOOTING through DEGRADED (no standby), INVITING, SYNCING and
 * IN_SYNC to PROTECTED, and to HOLDING if it loses the standby. A standby is
 * SYNCHRONIZED, and takes over through PRIMARY_LOST, CLAIMED (it is the new
 * owner) and TAKING_OVER. ADOPTING means that kemarid has restarted.
 */
#include "kemarictl/monitor/incident.h"

#include <ctype.h>
#include <string.h>

#include <glib.h>

#include "core/engine.h"
#include "core/reason.h"
#include "kemarictl/monitor/availability.h"

#define OUTAGE_MIN_S 5 /* A shorter hold is part of its incident. */
#define REPORTS_S 30   /* All nodes report a host within this time. */

/* The state of one VM after the transitions that were read so far. */
struct guest {
    const char *owner, *standby; /* current nodes */
    const char *lost_by;         /* last standby that lost its primary */
    const char *symptom;         /* the reason that it gave */
    double lost_s;               /* the time of that loss */
    const char *handover_reason; /* NULL unless a handover is in progress */
    double handover_s;
    bool migrates; /* Its last standby was only the target of a migration. */
    bool loss_is_known;            /* The standby has reported its end first. */
    struct kmr_incident *incident; /* most recent incident, or NULL */
};

struct host {
    bool is_lost;
    struct kmr_incident *no_quorum; /* while it lasts */
};

struct history {
    GPtrArray *incidents;
    GHashTable *guests, *hosts; /* by name */
};

static bool equals(const char *a, const char *b)
{
    return a && strcmp(a, b) == 0;
}

static double onset_s(const struct kmr_history_event *e)
{
    return (double)kmr_history_line_onset_us(e) / 1e6;
}

/*
 * Tells a VM's change of phase from an entry about a disk, the network or a
 * node's health. Only the names of phases are in upper case.
 */
static bool is_phase_change(const struct kmr_history_event *e)
{
    return e->vm[0] != '\0' && !islower((unsigned char)e->to[0]);
}

static bool ends_qemu(const struct kmr_history_event *e)
{
    return equals(e->to, "KILLING") || equals(e->to, "IDLE") ||
           equals(e->to, "STOPPED");
}

/* ---- Grouping transitions ---- */

/* Returns the state of a VM or a host, which is added if new. */
static void *get_state(GHashTable *table, const char *name, size_t size)
{
    void *state = g_hash_table_lookup(table, name);

    if (!state) {
        state = g_malloc0(size);
        g_hash_table_insert(table, g_strdup(name), state);
    }
    return state;
}

static struct host *get_host(struct history *history, const char *name)
{
    return get_state(history->hosts, name, sizeof(struct host));
}

/* Starts a new incident at `e`, and closes the VM's previous one. */
static struct kmr_incident *begin_incident(struct history *history,
                                           struct guest *guest,
                                           enum kmr_incident_kind kind,
                                           const struct kmr_history_event *e)
{
    struct kmr_incident *incident = g_new0(struct kmr_incident, 1);

    g_ptr_array_add(history->incidents, incident);
    incident->first = e;
    incident->kind = kind;
    incident->vm = e->vm;
    incident->node = e->node;
    incident->reason = e->reason;
    incident->start_s = onset_s(e);
    if (guest->incident) {
        guest->incident->closed = true;
    }
    guest->incident = incident;
    guest->loss_is_known = false;
    return incident;
}

/* Returns the VM's open incident if it is of this kind, or else NULL. */
static struct kmr_incident *find_open(const struct guest *guest,
                                      enum kmr_incident_kind kind)
{
    if (guest->incident && !guest->incident->closed &&
        guest->incident->kind == kind) {
        return guest->incident;
    }
    return NULL;
}

/*
 * Handles a standby that has become the owner, by failover or handover.
 *
 * The old owner may have logged the failure first. Its incident is then
 * continued, unless that one already has a takeover.
 */
static void on_claimed(struct history *history, struct guest *guest,
                       const struct kmr_history_event *e)
{
    struct kmr_incident *incident = find_open(guest, KMR_INCIDENT_FAILOVER);
    /* The log may lack the end of an earlier link failure. */
    bool had_stream = equals(e->from, "SYNCHRONIZED");

    if (!incident && !had_stream) {
        /* An isolated primary has reported this as the loss of its standby. */
        incident = find_open(guest, KMR_INCIDENT_STANDBY_LOSS);
    }
    if (!incident || incident->new_primary || incident->running_s != 0) {
        incident = begin_incident(history, guest, KMR_INCIDENT_FAILOVER, e);
        /* The reason of a claim does not tell why the primary failed. */
        incident->reason = NULL;
    } else if (incident->kind == KMR_INCIDENT_STANDBY_LOSS) {
        incident->reason = NULL; /* That reason blamed the standby. */
    }
    incident->kind = KMR_INCIDENT_FAILOVER;
    incident->node = e->object[0] ? e->object : guest->owner;
    incident->new_primary = e->node;
    /* The outage began when this standby lost the stream. */
    if (!had_stream && equals(guest->lost_by, e->node)) {
        incident->start_s = guest->lost_s;
        incident->symptom = guest->symptom;
    }
    /* A handover ends with the same claim, but the owner has announced it. */
    if (guest->handover_reason) {
        incident->kind = KMR_INCIDENT_HANDOVER;
        incident->reason = guest->handover_reason;
        incident->start_s = guest->handover_s;
        incident->closed = incident->migrated = guest->migrates;
    }
    guest->handover_reason = NULL;
    guest->owner = e->node;
    guest->standby = NULL;
}

/* Returns true unless an incident already says that the VM has no standby. */
static bool counts_as_protected(const struct guest *guest)
{
    return !guest->incident || guest->incident->protected_s != 0;
}

/* Handles a QEMU that has exited or is being killed. */
static void on_qemu_gone(struct history *history, struct guest *guest,
                         const struct kmr_history_event *e)
{
    struct kmr_incident *incident = guest->incident;
    /* Other kills only follow a cause that another entry has. */
    bool has_cause = !equals(e->to, "KILLING") ||
                     strstr(e->reason, KMR_ENGINE_WRONG_CHECKSUM);

    if (equals(e->from, "KILLING") || equals(e->from, "HANDED_OVER") ||
        e->reason_code == KMR_REASON_SUPERSEDED) {
        return; /* The cause is already part of an incident. */
    }
    if (equals(e->from, "STOPPED") || equals(e->from, "IDLE") ||
        equals(e->from, "SPARE") || g_str_has_prefix(e->from, "STANDBY_")) {
        return; /* The node had neither a primary nor a standby. */
    }
    if (equals(e->from, "SYNCHRONIZED") && has_cause &&
        counts_as_protected(guest) && !guest->migrates &&
        (!guest->standby || equals(guest->standby, e->node))) {
        /* The owner's kemarid may be down, and so never report this. */
        begin_incident(history, guest, KMR_INCIDENT_STANDBY_LOSS, e);
        guest->loss_is_known = true;
    } else if (!equals(guest->owner, e->node)) {
        /*
         * If this is the lost primary or standby of the last incident, and its
         * QEMU has died by itself, the node now reports the actual cause.
         */
        if (incident && equals(incident->node, e->node) && has_cause &&
            (incident->kind == KMR_INCIDENT_FAILOVER ||
             incident->kind == KMR_INCIDENT_STANDBY_LOSS)) {
            incident->reason = e->reason;
        }
    } else if (equals(e->to, "KILLING")) {
        /* kemarid kills the owner's QEMU on purpose, as after a power-off. */
        if (!find_open(guest, KMR_INCIDENT_SHUTDOWN)) {
            begin_incident(history, guest, KMR_INCIDENT_SHUTDOWN, e);
        }
        guest->incident->end = e;
        guest->incident->closed = true;
    } else {
        /*
         * The owner's QEMU has died. If it was still holding for its standby,
         * both failures are shown as one failover.
         */
        incident = find_open(guest, KMR_INCIDENT_STANDBY_LOSS);
        if (!incident || incident->running) {
            incident = begin_incident(history, guest, KMR_INCIDENT_FAILOVER, e);
        }
        incident->kind = KMR_INCIDENT_FAILOVER;
        incident->node = e->node;
        incident->reason = e->reason;
    }
}

/*
 * Adds an entry about disks, the network, memory or a node's health.
 * Except for the last, `from` names the subject instead of a phase. The dummy
 * guest keeps the VM's incident open.
 */
static void add_notice(struct history *history,
                       const struct kmr_history_event *e)
{
    struct guest unrelated = { 0 };
    static const char *const subjects[] = {
        "disk",   "network", "memory",   "checkpoints", "spare", "migration",
        "quorum", "storage", "progress", "guest",       NULL,
    };
    bool is_notice = g_strv_contains(subjects, e->from);

    begin_incident(history, &unrelated,
                   is_notice ? KMR_INCIDENT_NOTICE : KMR_INCIDENT_HEALTH, e)
        ->outcome = e->to;
}

/* Tells whether another node has just reported the same about a host. */
static bool is_repeated(const struct history *history,
                        const struct kmr_history_event *e)
{
    double recent_s = kmr_ctl_incident_seconds(e) - REPORTS_S;

    for (unsigned i = history->incidents->len; i-- > 0;) {
        const struct kmr_incident *other = history->incidents->pdata[i];

        if (other->kind == KMR_INCIDENT_HOST &&
            equals(other->first->object, e->object) &&
            equals(other->outcome, e->to)) {
            return !equals(other->first->node, e->node) &&
                   other->start_s > recent_s;
        }
        if (other->start_s < recent_s) {
            break;
        }
    }
    return false;
}

/* Adds an entry about a host, its quorum or a command, if it is an incident. */
static void add_cluster_event(struct history *history,
                              const struct kmr_history_event *e)
{
    bool is_report = equals(e->from, "host") && e->object[0];
    const char *name = is_report ? e->object : e->node;
    struct host *host = get_host(history, name);
    struct guest unrelated = { 0 };
    struct kmr_incident *incident = NULL;

    if (equals(e->from, "command") && !equals(e->to, "scheduled")) {
        incident = begin_incident(history, &unrelated, KMR_INCIDENT_COMMAND, e);
    } else if (equals(e->from, "quorate") && equals(e->to, "lost")) {
        incident = begin_incident(history, &unrelated, KMR_INCIDENT_QUORUM, e);
        host->no_quorum = incident;
    } else if (equals(e->from, "quorate")) {
        if (host->no_quorum) {
            host->no_quorum->running_s = kmr_ctl_incident_seconds(e);
        }
        *host = (struct host){ 0 };
    } else if (equals(e->from, "host") && !equals(e->to, "unreachable")) {
        if (equals(e->to, "lost") || equals(e->to, "returned")) {
            host->is_lost = equals(e->to, "lost");
        }
        if (!is_report || !is_repeated(history, e)) {
            incident =
                begin_incident(history, &unrelated, KMR_INCIDENT_HOST, e);
        }
    }
    if (incident) {
        incident->node = name;
        incident->outcome = e->to;
    }
}

/* Closes the incident when a new standby protects the VM. */
static void on_protected(struct history *history, struct guest *guest,
                         const struct kmr_history_event *e)
{
    struct kmr_incident *incident = guest->incident;

    if (e->object[0]) {
        guest->standby = e->object;
    }
    if (equals(e->from, "HANDING_OVER")) {
        guest->handover_reason = NULL; /* The handover failed. */
        return;
    }
    /* Only the transition from IN_SYNC completes a synchronization. */
    if (!equals(e->from, "IN_SYNC")) {
        return;
    }
    guest->migrates = e->reason_code == KMR_REASON_MIGRATION;
    if (guest->migrates) {
        return;
    }
    if (!incident || incident->closed) {
        incident = begin_incident(history, guest, KMR_INCIDENT_NEW_STANDBY, e);
    }
    incident->protected = e;
    incident->protected_s = kmr_ctl_incident_seconds(e);
    incident->standby = guest->standby;
    incident->closed = true;
}

/* Follows a standby until it becomes the owner. Returns true if `e` matched. */
static bool follow_standby(struct history *history, struct guest *guest,
                           const struct kmr_history_event *e)
{
    if (equals(e->to, "SYNCHRONIZED")) {
        guest->standby = e->node;
    } else if (equals(e->to, "PRIMARY_LOST")) {
        /* This is not a failover yet: the primary may still be running. */
        guest->lost_s = onset_s(e);
        guest->lost_by = e->node;
        guest->symptom = e->reason;
    } else if (equals(e->to, "CLAIMED")) {
        on_claimed(history, guest, e);
    } else {
        return false;
    }
    return true;
}

/* Follows a boot, or the end of a takeover. Returns true if `e` matched. */
static bool follow_start(struct history *history, struct guest *guest,
                         const struct kmr_history_event *e)
{
    struct kmr_incident *incident = guest->incident;

    if (equals(e->to, "BOOTING")) {
        guest->owner = e->node;
        incident = begin_incident(history, guest, KMR_INCIDENT_BOOT, e);
        /* A non-promotable VM never gets a standby. */
        incident->closed = e->reason_code == KMR_REASON_NONPROMOTABLE_START;
    } else if (equals(e->from, "BOOTING") && ends_qemu(e)) {
        /* The boot has failed. Its beginning may have left the log. */
        if (!incident) {
            incident = begin_incident(history, guest, KMR_INCIDENT_BOOT, e);
        }
        incident->failure = e->reason;
        incident->closed = true;
    } else if ((equals(e->from, "CLAIMED") || equals(e->from, "TAKING_OVER")) &&
               ends_qemu(e) && incident &&
               equals(incident->new_primary, e->node)) {
        incident->takeover_failure = e->reason;
        incident->closed = true;
    } else if (equals(e->from, "BOOTING") || equals(e->from, "TAKING_OVER")) {
        if (equals(e->to, "DEGRADED") && incident) {
            /* The guest runs. The incident lasts until it has a standby. */
            incident->running = e;
            incident->running_s = kmr_ctl_incident_seconds(e);
            guest->owner = e->node;
            if (equals(e->object, "adopted")) {
                incident->kind = KMR_INCIDENT_ADOPTION;
            }
        }
    } else {
        return false;
    }
    return true;
}

static bool was_replaced(const struct guest *guest, const char *node)
{
    return guest->incident && guest->incident->new_primary &&
           equals(guest->incident->node, node) && !equals(guest->owner, node);
}

/* A lost standby is an incident only if it was protecting the VM. */
static void on_holding(struct history *history, struct guest *guest,
                       const struct kmr_history_event *e)
{
    const char *standby = e->object[0] ? e->object : guest->standby;

    guest->handover_reason = NULL;
    if (e->reason_code == KMR_REASON_SUSPENDED) {
        begin_incident(history, guest, KMR_INCIDENT_SUSPENSION, e);
        return;
    }
    if (guest->loss_is_known && !guest->incident->closed) {
        guest->loss_is_known = false;
        return;
    }
    if (!equals(e->from, "PROTECTED") && !equals(e->from, "HANDING_OVER")) {
        return;
    }
    struct kmr_incident *incident =
        begin_incident(history, guest, KMR_INCIDENT_STANDBY_LOSS, e);

    incident->node = standby;
    incident->migrated = guest->migrates;
    if (e->reason_code != KMR_REASON_STANDBY_STOPPED) {
        return;
    }
    /* Pacemaker also "stops" what ran on a host that has failed. */
    if (standby && get_host(history, standby)->is_lost) {
        incident->reason = "its host left the cluster";
    } else {
        incident->kind = KMR_INCIDENT_STANDBY_STOP;
    }
}

/*
 * Follows the owner of a running guest. Returns true if `e` matched. These
 * phases also reveal the owner if the boot is no longer in the log.
 */
static bool follow_owner(struct history *history, struct guest *guest,
                         const struct kmr_history_event *e)
{
    if (equals(e->to, "HANDING_OVER")) {
        /* on_claimed() makes this an incident if the handover succeeds. */
        guest->handover_reason = e->reason;
        guest->handover_s = kmr_ctl_incident_seconds(e);
    } else if (equals(e->to, "SHUTTING_DOWN")) {
        begin_incident(history, guest, KMR_INCIDENT_SHUTDOWN, e);
    } else if (equals(e->from, "HOLDING") && equals(e->to, "DEGRADED")) {
        if (guest->incident && !guest->incident->closed &&
            !guest->incident->running) {
            guest->incident->running = e;
            guest->incident->running_s = kmr_ctl_incident_seconds(e);
        }
    } else if (equals(e->to, "HOLDING")) {
        if (was_replaced(guest, e->node)) {
            return true; /* The node does not know that yet. */
        }
        on_holding(history, guest, e);
    } else if (equals(e->to, "PROTECTED")) {
        on_protected(history, guest, e);
    } else {
        return false;
    }
    guest->owner = e->node;
    return true;
}

/* Returns true if an attempt to provide a new standby has failed. */
static bool is_failed_sync(const struct kmr_history_event *e)
{
    return (equals(e->from, "INVITING") || equals(e->from, "SYNCING")) &&
           equals(e->to, "DEGRADED");
}

/* Starts, advances or closes the VM's incident for one change of phase. */
static void on_transition(struct history *history, struct guest *guest,
                          const struct kmr_history_event *e)
{
    if (equals(e->from, "ADOPTING") || equals(e->to, "ADOPTING")) {
        /* A restart of kemarid is no incident, but may reveal the owner. */
        if (!guest->owner && equals(e->to, "PROTECTED")) {
            guest->owner = e->node;
        }
        /* The standby was lost while the owner's kemarid was down. */
        if (equals(e->to, "HOLDING") && counts_as_protected(guest)) {
            begin_incident(history, guest, KMR_INCIDENT_STANDBY_LOSS, e);
            guest->incident->node = guest->standby;
            guest->incident->reason = NULL;
            guest->owner = e->node;
        }
        return;
    }
    if (follow_standby(history, guest, e) || follow_start(history, guest, e) ||
        follow_owner(history, guest, e)) {
        return;
    }
    if (is_failed_sync(e)) {
        if (guest->incident && !guest->incident->closed) {
            guest->incident->failure = e->reason;
        }
    } else if (ends_qemu(e)) {
        on_qemu_gone(history, guest, e);
    }
}

/*
 * Adds the times in which a guest was down, or held for long. A takeover counts
 * from the guest's last sign, also if its own node has reported a stall first.
 */
static void add_outages(struct history *history, const GArray *events,
                        uint64_t now_us)
{
    g_autoptr(GPtrArray) periods = kmr_ctl_availability_periods(events);
    /* The silent periods, by the event that has ended each. */
    g_autoptr(GHashTable) recoveries = g_hash_table_new(NULL, NULL);

    for (unsigned i = 0; i < periods->len; i++) {
        struct kmr_period *period = periods->pdata[i];
        double start_s = (double)period->start_us / 1e6;
        double end_s = (double)(period->next ? period->end_us : now_us) / 1e6;
        struct kmr_incident outage = {
            .kind = KMR_INCIDENT_OUTAGE,
            .first = period->first,
            .running = period->next,
            .cause = period->cause,
            .silent_host = period->silent_host,
            .vm = period->vm,
            .node = period->first->node,
            .start_s = start_s,
            .running_s = period->next ? end_s : 0,
            .was_down = period->state == KMR_PERIOD_DOWN,
            .closed = period->next != NULL,
        };

        if (period->next &&
            (outage.was_down || period->state == KMR_PERIOD_HELD)) {
            g_hash_table_insert(recoveries, (void *)(uintptr_t)period->next,
                                period);
        }
        if (outage.was_down || (period->state == KMR_PERIOD_HELD &&
                                end_s >= start_s + OUTAGE_MIN_S)) {
            g_ptr_array_add(history->incidents,
                            g_memdup2(&outage, sizeof(outage)));
        }
    }
    for (unsigned i = 0; i < history->incidents->len; i++) {
        struct kmr_incident *incident = history->incidents->pdata[i];
        const struct kmr_period *period =
            g_hash_table_lookup(recoveries, incident->running);

        if (period && incident->kind == KMR_INCIDENT_BOOT) {
            incident->was_down = period->state == KMR_PERIOD_DOWN;
        } else if (period && incident->kind == KMR_INCIDENT_FAILOVER) {
            incident->start_s =
                MIN(incident->start_s, (double)period->start_us / 1e6);
        }
    }
}

static int compare_incidents(const void *first, const void *second)
{
    const struct kmr_incident *a = *(void *const *)first;
    const struct kmr_incident *b = *(void *const *)second;

    return (a->start_s > b->start_s) - (a->start_s < b->start_s);
}

GPtrArray *kmr_ctl_incident_group(const GArray *events, uint64_t now_us)
{
    struct history history = {
        .incidents = g_ptr_array_new_with_free_func(g_free),
        .guests =
            g_hash_table_new_full(g_str_hash, g_str_equal, g_free, g_free),
        .hosts = g_hash_table_new_full(g_str_hash, g_str_equal, g_free, g_free),
    };

    for (unsigned i = 0; i < events->len; i++) {
        const struct kmr_history_event *e =
            &g_array_index(events, struct kmr_history_event, i);

        if (kmr_history_line_is_new_subject(e->from)) {
            add_cluster_event(&history, e);
        } else if (is_phase_change(e)) {
            on_transition(&history,
                          get_state(history.guests, e->vm,
                                    sizeof(struct guest)),
                          e);
        } else if (!equals(e->from, "bitmap")) {
            add_notice(&history, e);
        }
    }
    add_outages(&history, events, now_us);
    g_ptr_array_sort(history.incidents, compare_incidents);
    g_hash_table_unref(history.guests);
    g_hash_table_unref(history.hosts);
    return history.incidents;
}
