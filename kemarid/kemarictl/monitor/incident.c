/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Groups the phase transitions of all nodes (core/phase.h) into incidents. A
 * failover, for example, takes a dozen transitions on three nodes, and is
 * printed as one line:
 *
 *   vm0: node1 was lost; taken over by node2 after 0.2 s, protected again ...
 *
 * The event log is a ring buffer, so it may begin and end within an incident.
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
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "core/reason.h"
#include "kemarictl/monitor/incident_json.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/timestamp.h"

#define INCIDENTS_MAX 1024 /* more than the entries in kemarid's reply */
#define VMS_MAX 256

/* The state of one VM after the transitions that were read so far. */
struct guest {
    const char *vm;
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

struct history {
    struct kmr_incident incidents[INCIDENTS_MAX];
    unsigned count;
    struct guest guests[VMS_MAX];
};

/* One entry of the event log. */
struct event {
    const char *vm, *node, *from, *to, *reason, *reason_code;
    double when;
};

static bool equals(const char *a, const char *b)
{
    return a && strcmp(a, b) == 0;
}

static bool has_reason(const struct event *e, enum kmr_reason_code code)
{
    return equals(e->reason_code, kmr_reason_code_text(code));
}

/*
 * Tells a VM's change of phase from an entry about a disk, the network or a
 * node's health. Only the names of phases are in upper case.
 */
static bool is_phase_change(const struct event *e)
{
    return e->vm[0] != '\0' && !islower((unsigned char)e->to[0]);
}

static bool ends_qemu(const struct event *e)
{
    return equals(e->to, "KILLING") || equals(e->to, "IDLE") ||
           equals(e->to, "STOPPED");
}

/* ---- Grouping transitions ---- */

/* Returns the state of `vm`, which is added if new; NULL if out of slots. */
static struct guest *get_guest(struct history *history, const char *vm)
{
    for (unsigned i = 0; i < VMS_MAX; i++) {
        if (!history->guests[i].vm) {
            history->guests[i].vm = vm;
        }
        if (equals(history->guests[i].vm, vm)) {
            return &history->guests[i];
        }
    }
    return NULL;
}

/* Starts a new incident at `e`, and closes the VM's previous one. */
static struct kmr_incident *begin_incident(struct history *history,
                                           struct guest *guest,
                                           enum kmr_incident_kind kind,
                                           const struct event *e)
{
    struct kmr_incident *incident = &history->incidents[history->count];

    if (history->count + 1 < INCIDENTS_MAX) {
        history->count++; /* When the array is full, its last slot is reused. */
    }
    memset(incident, 0, sizeof(*incident));
    incident->kind = kind;
    incident->vm = e->vm;
    incident->node = e->node;
    incident->reason = e->reason;
    incident->start_s = e->when;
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
    return guest->incident && !guest->incident->closed &&
                   guest->incident->kind == kind
               ? guest->incident
               : NULL;
}

/*
 * Handles a standby that has become the owner, by failover or handover.
 *
 * The old owner may have logged the failure first. Its incident is then
 * continued, unless that one already has a takeover.
 */
static void on_claimed(struct history *history, struct guest *guest,
                       const struct event *e)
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
    incident->node = guest->owner;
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
        incident->closed = guest->migrates;
    }
    guest->handover_reason = NULL;
    guest->owner = e->node;
}

/* Returns true unless an incident already says that the VM has no standby. */
static bool counts_as_protected(const struct guest *guest)
{
    return !guest->incident || guest->incident->protected_s != 0;
}

/* Handles a QEMU that has exited or is being killed. */
static void on_qemu_gone(struct history *history, struct guest *guest,
                         const struct event *e)
{
    struct kmr_incident *incident = guest->incident;

    if (equals(e->from, "KILLING") || equals(e->from, "HANDED_OVER") ||
        has_reason(e, KMR_REASON_SUPERSEDED)) {
        return; /* The cause is already part of an incident. */
    }
    if (equals(e->from, "STOPPED") || equals(e->from, "IDLE") ||
        equals(e->from, "SPARE")) {
        return; /* The node had neither a primary nor a standby. */
    }
    if (equals(e->from, "SYNCHRONIZED") && !equals(e->to, "KILLING") &&
        counts_as_protected(guest) && !guest->migrates) {
        /* The owner's kemarid may be down, and so never report this. */
        begin_incident(history, guest, KMR_INCIDENT_STANDBY_LOSS, e);
        guest->loss_is_known = true;
    } else if (!equals(guest->owner, e->node)) {
        /*
         * If this is the lost primary or standby of the last incident, and its
         * QEMU has died by itself, the node now reports the actual cause.
         */
        if (incident && equals(incident->node, e->node) &&
            !equals(e->to, "KILLING") &&
            (incident->kind == KMR_INCIDENT_FAILOVER ||
             incident->kind == KMR_INCIDENT_STANDBY_LOSS)) {
            incident->reason = e->reason;
        }
    } else if (equals(e->to, "KILLING")) {
        /* kemarid kills the owner's QEMU on purpose, as after a power-off. */
        if (!find_open(guest, KMR_INCIDENT_SHUTDOWN)) {
            begin_incident(history, guest, KMR_INCIDENT_SHUTDOWN, e);
        }
        guest->incident->closed = true;
    } else {
        /*
         * The owner's QEMU has died. If the owner had lost its standby before,
         * both failures are shown as one failover.
         */
        incident = find_open(guest, KMR_INCIDENT_STANDBY_LOSS);
        if (!incident) {
            incident = begin_incident(history, guest, KMR_INCIDENT_FAILOVER, e);
        }
        incident->kind = KMR_INCIDENT_FAILOVER;
        incident->node = e->node;
        incident->reason = e->reason;
    }
}

/*
 * Adds an entry about disks, bitmaps, the network, memory or a node's health.
 * Except for the last, `from` names the subject instead of a phase. The dummy
 * guest keeps the VM's incident open.
 */
static void add_notice(struct history *history, const struct event *e)
{
    struct guest unrelated = { 0 };
    bool is_notice = equals(e->from, "disk") || equals(e->from, "network") ||
                     equals(e->from, "memory") || equals(e->from, "bitmap") ||
                     equals(e->from, "checkpoints") ||
                     equals(e->from, "spare") || equals(e->from, "migration") ||
                     equals(e->from, "quorum") || equals(e->from, "storage") ||
                     equals(e->from, "progress") || equals(e->from, "guest");

    begin_incident(history, &unrelated,
                   is_notice ? KMR_INCIDENT_NOTICE : KMR_INCIDENT_HEALTH, e)
        ->outcome = e->to;
}

/* Closes the incident when a new standby protects the VM. */
static void on_protected(struct history *history, struct guest *guest,
                         const struct event *e)
{
    struct kmr_incident *incident = guest->incident;

    if (equals(e->from, "HANDING_OVER")) {
        guest->handover_reason = NULL; /* The handover failed. */
        return;
    }
    /* Only the transition from IN_SYNC completes a synchronization. */
    if (!equals(e->from, "IN_SYNC")) {
        return;
    }
    guest->migrates = has_reason(e, KMR_REASON_MIGRATION);
    if (guest->migrates) {
        return;
    }
    if (!incident || incident->closed) {
        incident = begin_incident(history, guest, KMR_INCIDENT_NEW_STANDBY, e);
    }
    incident->protected_s = e->when;
    incident->standby = guest->standby;
    incident->closed = true;
}

/* Follows a standby until it becomes the owner. Returns true if `e` matched. */
static bool follow_standby(struct history *history, struct guest *guest,
                           const struct event *e)
{
    if (equals(e->to, "SYNCHRONIZED")) {
        guest->standby = e->node;
    } else if (equals(e->to, "PRIMARY_LOST")) {
        /* This is not a failover yet: the primary may still be running. */
        guest->lost_s = e->when;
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
                         const struct event *e)
{
    struct kmr_incident *incident = guest->incident;

    if (equals(e->to, "BOOTING")) {
        guest->owner = e->node;
        incident = begin_incident(history, guest, KMR_INCIDENT_BOOT, e);
        /* A non-promotable VM never gets a standby. */
        incident->closed = has_reason(e, KMR_REASON_NONPROMOTABLE_START);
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
            incident->running_s = e->when;
            guest->owner = e->node;
        }
    } else {
        return false;
    }
    return true;
}

/*
 * Follows the owner of a running guest. Returns true if `e` matched. These
 * phases also reveal the owner if the boot is no longer in the log.
 */
static bool follow_owner(struct history *history, struct guest *guest,
                         const struct event *e)
{
    if (equals(e->to, "HANDING_OVER")) {
        /* on_claimed() makes this an incident if the handover succeeds. */
        guest->handover_reason = e->reason;
        guest->handover_s = e->when;
    } else if (equals(e->to, "SHUTTING_DOWN")) {
        begin_incident(history, guest, KMR_INCIDENT_SHUTDOWN, e);
    } else if (equals(e->to, "HOLDING")) {
        guest->handover_reason = NULL;
        /* A lost standby is an incident only if it was protecting the VM. */
        if (has_reason(e, KMR_REASON_SUSPENDED)) {
            begin_incident(history, guest, KMR_INCIDENT_SUSPENSION, e);
        } else if (guest->loss_is_known && !guest->incident->closed) {
            guest->loss_is_known = false;
        } else if (equals(e->from, "PROTECTED") ||
                   equals(e->from, "HANDING_OVER")) {
            enum kmr_incident_kind kind =
                has_reason(e, KMR_REASON_STANDBY_STOPPED)
                    ? KMR_INCIDENT_STANDBY_STOP
                    : KMR_INCIDENT_STANDBY_LOSS;

            begin_incident(history, guest, kind, e)->node = guest->standby;
        }
    } else if (equals(e->to, "PROTECTED")) {
        on_protected(history, guest, e);
    } else {
        return false;
    }
    guest->owner = e->node;
    return true;
}

/* Returns true if an attempt to provide a new standby has failed. */
static bool is_failed_sync(const struct event *e)
{
    return (equals(e->from, "INVITING") || equals(e->from, "SYNCING")) &&
           equals(e->to, "DEGRADED");
}

/* Starts, advances or closes the VM's incident for one change of phase. */
static void on_transition(struct history *history, struct guest *guest,
                          const struct event *e)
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

json_t *kmr_ctl_incident_list(const json_t *transitions)
{
    g_autofree struct history *history = g_new0(struct history, 1);
    json_t *list = json_array();
    const json_t *item;
    size_t i;

    json_array_foreach(transitions, i, item) {
        struct event e = {
            .vm = kmr_ctl_json_str(item, "vm"),
            .node = kmr_ctl_json_str(item, "node"),
            .from = kmr_ctl_json_str(item, "from"),
            .to = kmr_ctl_json_str(item, "to"),
            .reason = kmr_ctl_json_str(item, "reason"),
            .reason_code = kmr_ctl_json_str(item, "reason_code"),
            .when = kmr_ctl_timestamp_parse(kmr_ctl_json_str(item, "time")),
        };
        struct guest *guest;

        if (!is_phase_change(&e)) {
            add_notice(history, &e);
        } else if ((guest = get_guest(history, e.vm))) {
            on_transition(history, guest, &e);
        }
    }
    for (i = 0; i < history->count; i++) {
        json_array_append_new(list,
                              kmr_ctl_incident_json(&history->incidents[i]));
    }
    return list;
}

void kmr_ctl_incident_print_all(const json_t *transitions)
{
    json_auto_t *list = kmr_ctl_incident_list(transitions);
    const json_t *item;
    size_t i;

    if (json_array_size(list) == 0) {
        puts("No events yet. Use --verbose to list all state transitions.");
    }
    json_array_foreach(list, i, item) {
        const char *vm = kmr_ctl_json_str(item, "vm");
        char when[32];

        kmr_ctl_timestamp_format(kmr_ctl_timestamp_parse(
                                     kmr_ctl_json_str(item, "time")),
                                 when, sizeof(when));
        printf("%s %s: %s\n", when, *vm ? vm : kmr_ctl_json_str(item, "node"),
               kmr_ctl_json_str(item, "text"));
    }
}
