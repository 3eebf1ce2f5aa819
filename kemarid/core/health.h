/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_HEALTH_H
#define KMR_CORE_HEALTH_H

/*
 * The evacuation policy: decides which guests move to their standby when this
 * node's hardware fails, in which order, and how often.
 *
 * The hardware monitor kemari-mced sends reports. Each has the node's health as
 * a color (green, yellow or red), and a recommended action, the "verdict". The
 * reports mark the guests that must leave. kmr_health_evaluate() then checks
 * each VM with its standby (a "pair"), and moves the guest if the standby's
 * node is healthier and the rate limits allow it.
 *
 * A move is normally a handover, which keeps the guest's present state. If its
 * memory may be damaged, a takeover resumes the last checkpoint instead.
 *
 * All times are monotonic. See docs/design/failover.md.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/health_color.h"
#include "core/health_verdict.h"
#include "core/ownership_record.h"

#define KMR_HEALTH_VMS_MAX 256        /* equal to the daemon's KMR_VMS_MAX */
#define KMR_HEALTH_DECISIONS_MAX 16   /* per kmr_health_evaluate() */
#define KMR_HEALTH_WINDOW_MS 3600000u /* the window of the rate limit */
#define KMR_MOVES_KEPT 60 /* moves remembered per VM in that window */
/* A move that has had no effect after this time has failed. */
#define KMR_HEALTH_HANDOVER_MS 1000u
#define KMR_HEALTH_TAKEOVER_MS 5000u
/* The backoff after a failed move doubles within this range. */
#define KMR_HEALTH_RETRY_MIN_MS 1000u
#define KMR_HEALTH_RETRY_MAX_MS 60000u
/* An announced move expires if the owner has not changed within this time. */
#define KMR_HEALTH_MOVING_MS 60000u
/*
 * A restarted kemari-mced has lost its error counters. If it reports a better
 * color, that takes effect only after this time.
 */
#define KMR_HEALTH_HOLD_DOWN_MS 600000u

/* The reasons why a guest stays on a failing node. */
#define KMR_STAY_REASONS(X)                                             \
    X(NONE, "nothing is wrong")                                         \
    X(NONPROMOTABLE, "the VM is non-promotable, so Pacemaker moves it") \
    X(UNPROTECTED, "the VM has no synchronized standby")                \
    X(NETWORK, "the standby's node lacks the guest's network")          \
    X(SICK, "the standby cannot use its storage, or cannot vote")       \
    X(MISMATCH, "the standby's replica is known to differ")             \
    X(NOT_BETTER, "the standby's node is no healthier")                 \
    X(CAME_FROM, "the VM recently left the standby's node")             \
    X(RATE_LIMIT, "the VM was moved too often in the last hour")        \
    X(FAILED, "the last move failed")                                   \
    X(QUEUED, "other VMs move first")

enum kmr_stay {
#define X(name, text) KMR_STAY_##name,
    KMR_STAY_REASONS(X)
#undef X
        KMR_STAY_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_stay_text(enum kmr_stay stay);

struct kmr_move_limits {
    uint32_t parallel_moves; /* concurrent handovers from this node */
    uint32_t moves_per_hour; /* per VM, counted over all nodes */
};

#define KMR_MOVES_PARALLEL 1
#define KMR_MOVES_PARALLEL_MAX 16
#define KMR_MOVES_PER_HOUR 2

/* Returns the limits that apply unless kemari.conf sets others. */
static inline struct kmr_move_limits kmr_move_limits_default(void)
{
    return (struct kmr_move_limits){ KMR_MOVES_PARALLEL, KMR_MOVES_PER_HOUR };
}

/* The evacuation state of one VM. */
struct kmr_health_vm {
    char vm[KMR_VM_MAX]; /* "" in a free slot */
    /* Reports can ask for these, whatever the node's color is. */
    bool move, takeover;
    bool memory_failed; /* The local QEMU has lost a page. */
    char reason[KMR_REASON_MAX];
    /* The move in progress is MOVE_PAIR (a handover), TAKEOVER or NOTE
     * (none). */
    enum kmr_verdict command;
    uint64_t issued_ms;
    unsigned failures; /* consecutive failed moves */
    uint64_t retry_ms;
    enum kmr_stay stay; /* the reason that was reported last */
    /* The history includes the moves that other nodes have started. */
    char moving_from[KMR_NODE_MAX]; /* the source of an announced move */
    uint64_t moving_ms;
    char came_from[KMR_NODE_MAX];      /* the source of the last move */
    uint64_t moved_ms[KMR_MOVES_KEPT]; /* a ring of the last moves' times */
    unsigned moved;                    /* counts the moves; indexes the ring */
    bool changed; /* The history has changed since it was last saved. */
};

struct kmr_health {
    char node[KMR_NODE_MAX];
    struct kmr_move_limits limits;
    enum kmr_color color;
    char reason[KMR_REASON_MAX]; /* the reason for the color */
    enum kmr_verdict verdict;    /* the verdict that came with `reason` */
    bool evacuate;               /* All guests must leave this node. */
    bool seen, connected; /* kemari-mced has ever connected; is connected */
    bool no_sources;      /* kemari-mced cannot detect any errors. */
    uint64_t last_id;     /* id of kemari-mced's last report */
    /* If kemari-mced restarts while the node is yellow or red, a better color
     * waits until this time. Otherwise it is 0. */
    uint64_t hold_down_ms;
    enum kmr_color pending_color; /* the color that waits, or NONE */
    struct kmr_health_vm vms[KMR_HEALTH_VMS_MAX];
};

/* A report from kemari-mced. */
struct kmr_health_report {
    enum kmr_verdict verdict;
    enum kmr_color color;
    uint64_t id; /* a sequence number, or 0 to skip the duplicate check */
    const char *reason;
    bool node; /* The report concerns the whole node, not just `vms`. */
    const char *const *vms;
    unsigned vm_count;
};

/* The current status of one VM, as input for the policy. */
struct kmr_health_pair {
    const char *vm;
    const char *owner;   /* the owner's node, or "" if the VM is not running */
    const char *standby; /* the standby's node, or "" */
    enum kmr_color standby_color;
    bool owns;          /* The guest runs on this node. */
    bool adopting;      /* The role of the local QEMU is not known yet. */
    bool follows;       /* The local QEMU is a standby or a spare. */
    bool nonpromotable; /* The resource never has a standby. */
    bool ready;         /* The guest is protected. */
    bool busy;          /* A handover is in progress. */
    bool no_network;    /* The standby's node lacks the guest's network. */
    bool sick;          /* The standby is sick (side_health.h). */
    bool mismatched;    /* The replicas are known to differ. */
};

#define KMR_HEALTH_ACTIONS(X)                                      \
    X(HANDOVER, "handover") /* Announce and start a handover. */   \
    X(TAKEOVER, "takeover") /* Announce and request a takeover. */ \
    X(DROP, "drop")         /* Kill the local standby or spare. */ \
    X(STAY, "stays")        /* Report why the guest stays. */      \
    X(MOVED, "moved")       /* Report the new node, in `reason`. */

enum kmr_health_action {
#define X(name, text) KMR_HEALTH_ACTION_##name,
    KMR_HEALTH_ACTIONS(X)
#undef X
};

/* Returns the text from the table above, as a static string. */
const char *kmr_health_action_text(enum kmr_health_action action);

struct kmr_health_decision {
    enum kmr_health_action action;
    enum kmr_stay stay;
    char vm[KMR_VM_MAX];
    char reason[KMR_REASON_MAX];
};

struct kmr_health_out {
    unsigned count;
    struct kmr_health_decision list[KMR_HEALTH_DECISIONS_MAX];
};

/* Initializes the state of the local node `node`, with the default limits. */
void kmr_health_init(struct kmr_health *health, const char *node);

/* Finds or adds the entry for `vm`. Returns NULL if the table is full. */
struct kmr_health_vm *kmr_health_vm(struct kmr_health *health, const char *vm);

/*
 * Handles a new connection of kemari-mced. `color` is NONE if it has no error
 * sources, and `reason` may be "". `new_run` means that it was restarted.
 */
void kmr_health_hello(struct kmr_health *health, enum kmr_color color,
                      const char *reason, bool new_run, uint64_t now_ms);

/* Handles the loss of that connection. The node keeps its color. */
void kmr_health_disconnected(struct kmr_health *health);

/* Applies a report. Returns false if it is a duplicate. */
bool kmr_health_report(struct kmr_health *health,
                       const struct kmr_health_report *report);

/*
 * Returns the verdict for QEMU's MEMORY_FAILURE event with the given `action`.
 * `guest` is true if the recipient is the guest, and not the hypervisor.
 */
enum kmr_verdict kmr_health_memory_verdict(bool guest, const char *action);

/* Asks for `vm` to leave this node, if `verdict` is MOVE_PAIR or TAKEOVER. */
void kmr_health_request_move(struct kmr_health *health, const char *vm,
                             enum kmr_verdict verdict, const char *reason);

/* Likewise for a memory failure in the local QEMU. A standby is dropped. */
void kmr_health_memory_failed(struct kmr_health *health, const char *vm,
                              enum kmr_verdict verdict, const char *reason);

/* Records that the node `from` has announced a move of `vm`. */
void kmr_health_moving(struct kmr_health *health, const char *vm,
                       const char *from, uint64_t now_ms);

/*
 * Overwrites `out` with the decisions that are due. `pairs` lists all VMs, by
 * descending priority. Returns true if `out` is full; call it again then.
 */
bool kmr_health_evaluate(struct kmr_health *health,
                         const struct kmr_health_pair *pairs, unsigned count,
                         uint64_t now_ms, struct kmr_health_out *out);

/* Returns the time for the next kmr_health_evaluate(), or 0 for none. */
uint64_t kmr_health_deadline(const struct kmr_health *health);

#endif
