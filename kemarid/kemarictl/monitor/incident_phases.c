/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Follows each VM's changes of phase. See incident_phases.h.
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
 *
 * A VM has at most one open incident. The last function of this file passes
 * each transition to the handler that begins, advances or closes that one.
 */
#include "kemarictl/monitor/incident_phases.h"

#include <string.h>

#include "core/engine.h"
#include "core/reason.h"

/* The state of one VM after the transitions that were read so far. */
struct guest {
    const char *owner, *standby; /* current nodes */
    const char *lost_by;         /* last standby that lost its primary */
    const char *symptom;         /* the reason that it gave */
    double lost_s;               /* the time of that loss */
    const char *handover_reason; /* NULL unless a handover is in progress */
    double handover_s;           /* when that began */
    bool migrates; /* Its last standby was only the target of a migration. */
    bool loss_is_known;            /* The standby has reported its end first. */
    struct kmr_incident *incident; /* most recent incident, or NULL */
};

static bool equals(const char *a, const char *b)
{
    return a && strcmp(a, b) == 0;
}

static double onset_s(const struct kmr_history_event *e)
{
    return (double)kmr_history_line_onset_us(e) / 1e6;
}

static bool ends_qemu(const struct kmr_history_event *e)
{
    return equals(e->to, "KILLING") || equals(e->to, "IDLE") ||
           equals(e->to, "STOPPED");
}

struct kmr_incident *kmr_ctl_incident_add(struct kmr_incident_log *log,
                                          enum kmr_incident_kind kind,
                                          const struct kmr_history_event *e)
{
    struct kmr_incident *incident = g_new0(struct kmr_incident, 1);

    g_ptr_array_add(log->incidents, incident);
    incident->first = e;
    incident->kind = kind;
    incident->vm = e->vm;
    incident->node = e->node;
    incident->reason = e->reason;
    incident->start_s = onset_s(e);
    return incident;
}

/* Starts a new incident at `e`, and closes the VM's previous one. */
static struct kmr_incident *begin_incident(struct kmr_incident_log *log,
                                           struct guest *guest,
                                           enum kmr_incident_kind kind,
                                           const struct kmr_history_event *e)
{
    if (guest->incident) {
        guest->incident->closed = true;
    }
    guest->incident = kmr_ctl_incident_add(log, kind, e);
    guest->loss_is_known = false;
    return guest->incident;
}

static bool has_open(const struct guest *guest)
{
    return guest->incident && !guest->incident->closed;
}

/* Returns the VM's open incident if it is of this kind, or else NULL. */
static struct kmr_incident *find_open(const struct guest *guest,
                                      enum kmr_incident_kind kind)
{
    return has_open(guest) && guest->incident->kind == kind ? guest->incident
                                                            : NULL;
}

/*
 * Handles a standby that has become the owner, by failover or handover.
 *
 * The old owner may have logged the failure first. Its incident is then
 * continued, unless that one already has a takeover.
 */
static void on_claimed(struct kmr_incident_log *log, struct guest *guest,
                       const struct kmr_history_event *e)
{
    struct kmr_incident *incident = find_open(guest, KMR_INCIDENT_FAILOVER);
    /*
     * If the standby had the stream until now, an open loss of the standby is
     * an earlier link failure, whose end the log lacks.
     */
    bool had_stream = equals(e->from, "SYNCHRONIZED");

    if (!incident && !had_stream) {
        /* An isolated primary has reported this as the loss of its standby. */
        incident = find_open(guest, KMR_INCIDENT_STANDBY_LOSS);
    }
    if (!incident || incident->new_primary || incident->running_s != 0) {
        incident = begin_incident(log, guest, KMR_INCIDENT_FAILOVER, e);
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

/* Handles the end of the owner's QEMU. */
static void on_primary_gone(struct kmr_incident_log *log, struct guest *guest,
                            const struct kmr_history_event *e)
{
    /* kemarid kills the owner's QEMU on purpose, as after a power-off. */
    if (equals(e->to, "KILLING")) {
        if (!find_open(guest, KMR_INCIDENT_SHUTDOWN)) {
            begin_incident(log, guest, KMR_INCIDENT_SHUTDOWN, e);
        }
        guest->incident->end = e;
        guest->incident->closed = true;
        return;
    }
    /*
     * The owner's QEMU has died. If it was still holding for its standby, both
     * failures are shown as one failover.
     */
    struct kmr_incident *incident = find_open(guest, KMR_INCIDENT_STANDBY_LOSS);

    if (!incident || incident->running) {
        incident = begin_incident(log, guest, KMR_INCIDENT_FAILOVER, e);
    }
    incident->kind = KMR_INCIDENT_FAILOVER;
    incident->node = e->node;
    incident->reason = e->reason;
}

/* Returns true if the node of `e` had the standby that protected the VM. */
static bool was_protecting(const struct guest *guest,
                           const struct kmr_history_event *e)
{
    return equals(e->from, "SYNCHRONIZED") && counts_as_protected(guest) &&
           !guest->migrates &&
           (!guest->standby || equals(guest->standby, e->node));
}

/* Handles a QEMU that has exited or is being killed. */
static void on_qemu_gone(struct kmr_incident_log *log, struct guest *guest,
                         const struct kmr_history_event *e)
{
    struct kmr_incident *incident = guest->incident;
    /*
     * `e` tells the cause if QEMU has exited by itself, or is killed for a
     * wrong checksum. Any other kill follows from a cause that another event
     * has.
     */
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
    if (has_cause && was_protecting(guest, e)) {
        /* The owner's kemarid may be down, and so never report this. */
        begin_incident(log, guest, KMR_INCIDENT_STANDBY_LOSS, e);
        guest->loss_is_known = true;
    } else if (equals(guest->owner, e->node)) {
        on_primary_gone(log, guest, e);
    } else if (has_cause && incident && equals(incident->node, e->node) &&
               (incident->kind == KMR_INCIDENT_FAILOVER ||
                incident->kind == KMR_INCIDENT_STANDBY_LOSS)) {
        /* The node that the last incident has lost reports the actual cause. */
        incident->reason = e->reason;
    }
}

/* Closes the incident when a new standby protects the VM. */
static void on_protected(struct kmr_incident_log *log, struct guest *guest,
                         const struct kmr_history_event *e)
{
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
    if (!has_open(guest)) {
        begin_incident(log, guest, KMR_INCIDENT_NEW_STANDBY, e);
    }
    guest->incident->protected = e;
    guest->incident->protected_s = kmr_ctl_incident_seconds(e);
    guest->incident->standby = guest->standby;
    guest->incident->closed = true;
}

/* Follows a boot, or the end of a takeover. Returns true if `e` matched. */
static bool follow_start(struct kmr_incident_log *log, struct guest *guest,
                         const struct kmr_history_event *e)
{
    struct kmr_incident *incident = guest->incident;

    if (equals(e->to, "BOOTING")) {
        guest->owner = e->node;
        incident = begin_incident(log, guest, KMR_INCIDENT_BOOT, e);
        /* A non-promotable VM never gets a standby. */
        incident->closed = e->reason_code == KMR_REASON_NONPROMOTABLE_START;
    } else if (equals(e->from, "BOOTING") && ends_qemu(e)) {
        /* The boot has failed. Its beginning may have left the log. */
        if (!incident) {
            incident = begin_incident(log, guest, KMR_INCIDENT_BOOT, e);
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

/* Returns true if the last incident has moved the guest away from `node`. */
static bool was_replaced(const struct guest *guest, const char *node)
{
    return guest->incident && guest->incident->new_primary &&
           equals(guest->incident->node, node) && !equals(guest->owner, node);
}

/* A lost standby is an incident only if it was protecting the VM. */
static void on_holding(struct kmr_incident_log *log, struct guest *guest,
                       const struct kmr_history_event *e)
{
    const char *standby = e->object[0] ? e->object : guest->standby;

    guest->handover_reason = NULL;
    if (e->reason_code == KMR_REASON_SUSPENDED) {
        begin_incident(log, guest, KMR_INCIDENT_SUSPENSION, e);
        return;
    }
    /* on_qemu_gone() has begun the incident, on the standby's own report. */
    if (guest->loss_is_known && !guest->incident->closed) {
        guest->loss_is_known = false;
        return;
    }
    if (!equals(e->from, "PROTECTED") && !equals(e->from, "HANDING_OVER")) {
        return;
    }
    struct kmr_incident *incident =
        begin_incident(log, guest, KMR_INCIDENT_STANDBY_LOSS, e);

    incident->node = standby;
    incident->migrated = guest->migrates;
    if (e->reason_code != KMR_REASON_STANDBY_STOPPED) {
        return;
    }
    /* Pacemaker also "stops" what ran on a host that has failed. */
    if (standby && g_hash_table_contains(log->lost_hosts, standby)) {
        incident->reason = "its host left the cluster";
    } else {
        incident->kind = KMR_INCIDENT_STANDBY_STOP;
    }
}

/*
 * Follows the owner of a running guest. Returns true if `e` matched. These
 * phases also reveal the owner if the boot is no longer in the log.
 */
static bool follow_owner(struct kmr_incident_log *log, struct guest *guest,
                         const struct kmr_history_event *e)
{
    if (equals(e->to, "HANDING_OVER")) {
        /* on_claimed() makes this an incident if the handover succeeds. */
        guest->handover_reason = e->reason;
        guest->handover_s = kmr_ctl_incident_seconds(e);
    } else if (equals(e->to, "SHUTTING_DOWN")) {
        begin_incident(log, guest, KMR_INCIDENT_SHUTDOWN, e);
    } else if (equals(e->from, "HOLDING") && equals(e->to, "DEGRADED")) {
        if (has_open(guest) && !guest->incident->running) {
            guest->incident->running = e;
            guest->incident->running_s = kmr_ctl_incident_seconds(e);
        }
    } else if (equals(e->to, "HOLDING")) {
        if (was_replaced(guest, e->node)) {
            return true; /* The node does not know that yet. */
        }
        on_holding(log, guest, e);
    } else if (equals(e->to, "PROTECTED")) {
        on_protected(log, guest, e);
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

/* A restart of kemarid is no incident, but may reveal the owner. */
static void on_restart(struct kmr_incident_log *log, struct guest *guest,
                       const struct kmr_history_event *e)
{
    if (!guest->owner && equals(e->to, "PROTECTED")) {
        guest->owner = e->node;
    }
    /* The standby was lost while the owner's kemarid was down. */
    if (equals(e->to, "HOLDING") && counts_as_protected(guest)) {
        begin_incident(log, guest, KMR_INCIDENT_STANDBY_LOSS, e);
        guest->incident->node = guest->standby;
        guest->incident->reason = NULL;
        guest->owner = e->node;
    }
}

void kmr_ctl_incident_follow_phase(struct kmr_incident_log *log,
                                   const struct kmr_history_event *e)
{
    struct guest *guest = g_hash_table_lookup(log->guests, e->vm);

    if (!guest) {
        guest = g_new0(struct guest, 1);
        g_hash_table_insert(log->guests, g_strdup(e->vm), guest);
    }
    if (equals(e->from, "ADOPTING") || equals(e->to, "ADOPTING")) {
        on_restart(log, guest, e);
    } else if (equals(e->to, "SYNCHRONIZED")) {
        guest->standby = e->node;
    } else if (equals(e->to, "PRIMARY_LOST")) {
        /* This is not a failover yet: the primary may still be running. */
        guest->lost_s = onset_s(e);
        guest->lost_by = e->node;
        guest->symptom = e->reason;
    } else if (equals(e->to, "CLAIMED")) {
        on_claimed(log, guest, e);
    } else if (follow_start(log, guest, e) || follow_owner(log, guest, e)) {
        return;
    } else if (is_failed_sync(e) && has_open(guest)) {
        guest->incident->failure = e->reason;
    } else if (ends_qemu(e)) {
        on_qemu_gone(log, guest, e);
    }
}
