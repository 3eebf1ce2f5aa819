/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_NODEFENCE_H
#define KMR_CORE_NODEFENCE_H

/*
 * Cooperative fencing, as used by fence_kemari: a node's own kemarid kills its
 * QEMUs and then self-fences. Both sides of the protocol are here. `boot` is
 * the target's boot ID, `id` the request's UUID, and the group is the kemarids'
 * corosync process group.
 *
 *   requester (kmr_fencer)             target (kmr_fenced)
 *   REQUEST(boot, id) ---------------> inhibits all starts until a reboot,
 *                                      kills its QEMUs, waits for their exit
 *   CONFIRMED <----------------------- DONE(boot, id, settle_ms)
 *   GO ------------------------------> leaves the group, self-fences
 *   waits until the target has left corosync, and then for `settle_ms`
 *
 * The protocol fails closed: any other outcome is a failure, and Pacemaker
 * tries the next level of its fencing topology. The target self-fences even
 * without GO, or if a QEMU does not exit. It sends DONE only if all have
 * exited.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/ownership_record.h"

#define KMR_FENCE_CONFIRM_MS 5000u       /* default timeout for DONE */
#define KMR_FENCE_LEAVE_MS 20000u        /* default timeout for leaving */
#define KMR_FENCE_TIMEOUT_MAX_MS 600000u /* maximum of those two */
#define KMR_FENCE_SETTLE_MAX_MS 120000u  /* maximum watchdog timeout */
#define KMR_FENCE_GO_MS 1000u            /* the target's timeout for GO */
#define KMR_FENCE_KILL_TIMEOUT_MS 30000u /* timeout for the QEMUs' exit */
#define KMR_FENCE_KILL_RETRY_MS 200u     /* interval between kills */
#define KMR_FENCE_IDS_MAX 4              /* concurrent requests per target */

#define KMR_FENCE_STEPS(X) \
    X(REQUEST, "request")  \
    X(DONE, "done")        \
    X(GO, "go")            \
    X(REFUSE, "refuse")
enum kmr_fence_step {
#define X(name, text) KMR_FENCE_##name,
    KMR_FENCE_STEPS(X)
#undef X
        KMR_FENCE_STEP_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_fence_step_text(enum kmr_fence_step step);

#define KMR_FENCE_ACTIONS(X) \
    X(REBOOT, "reboot")      \
    X(OFF, "off")
enum kmr_fence_action {
#define X(name, text) KMR_FENCE_ACTION_##name,
    KMR_FENCE_ACTIONS(X)
#undef X
        KMR_FENCE_ACTION_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_fence_action_text(enum kmr_fence_action action);

/* Parses the name of an action. Returns false if there is no such action. */
bool kmr_fence_action_parse(const char *text,
                            enum kmr_fence_action *ret_action);

/* ---- The requester: one state machine per request ---- */

#define KMR_FENCER_PHASES(X)                                          \
    X(REQUESTED, "requested") /* waiting for DONE */                  \
    X(CONFIRMED, "confirmed") /* waiting for the target to leave */   \
    X(SETTLING, "settling")   /* waiting for the watchdog timeout */  \
    X(RETURNED, "returned")   /* rejoined; waiting for its boot ID */ \
    X(VERIFIED, "verified")   /* The fencing has succeeded. */        \
    X(FAILED, "failed")       /* See `reason`. */
enum kmr_fencer_phase {
#define X(name, text) KMR_FENCER_##name,
    KMR_FENCER_PHASES(X)
#undef X
        KMR_FENCER_PHASE_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_fencer_phase_text(enum kmr_fencer_phase phase);

#define KMR_FENCER_EVENTS(X)                                                  \
    X(MESSAGE, "message") /* The target has sent `step` for `id`. */          \
    X(SEEN, "seen")       /* The target has sent any message, from `boot`. */ \
    X(QUIT, "quit")       /* Its kemarid has left the process group. */       \
    X(LEFT, "left")       /* It left corosync; `present` if it is back. */    \
    X(REJOINED, "rejoined") /* It has joined corosync. */                     \
    X(LOST, "lost")         /* This node has lost corosync. */                \
    X(TICK, "tick")
enum kmr_fencer_event_type {
#define X(name, text) KMR_FENCER_EVENT_##name,
    KMR_FENCER_EVENTS(X)
#undef X
        KMR_FENCER_EVENT_COUNT
};

struct kmr_fencer_event {
    enum kmr_fencer_event_type type;
    uint64_t now_ms;
    enum kmr_fence_step step;
    const char *id;
    uint64_t boot;
    uint32_t settle_ms;
    const char *reason;
    bool present;
};

struct kmr_fencer {
    enum kmr_fencer_phase phase;
    uint64_t boot; /* the boot ID of the target */
    char id[KMR_UUID_MAX];
    uint32_t leave_ms, settle_ms;
    bool present; /* The target is a member of corosync. */
    uint64_t deadline_ms;
    char reason[KMR_REASON_MAX];
};

/*
 * Begins the request `id`; the caller then sends REQUEST. The target has
 * `confirm_ms` to send DONE, and then `leave_ms` to leave corosync. It may
 * raise `settle_ms`.
 */
void kmr_fencer_start(struct kmr_fencer *fencer, const char *id, uint64_t boot,
                      uint32_t confirm_ms, uint32_t leave_ms,
                      uint32_t settle_ms, uint64_t now_ms);

/* Applies `event`. Returns true if the caller must send GO. */
bool kmr_fencer_step(struct kmr_fencer *fencer,
                     const struct kmr_fencer_event *event);

/* Returns true if the phase is VERIFIED or FAILED. */
bool kmr_fencer_is_finished(const struct kmr_fencer *fencer);

/* ---- The target: one state machine per kemarid ---- */

#define KMR_FENCED_PHASES(X)                                               \
    X(IDLE, "idle")                                                        \
    X(INHIBITING, "inhibiting") /* The inhibit marker is being written. */ \
    X(KILLING, "killing")       /* The QEMUs are being killed. */          \
    X(CONFIRMED, "confirmed")   /* All are dead, and DONE was sent. */     \
    X(DOWN, "down")             /* The node is self-fencing. */
enum kmr_fenced_phase {
#define X(name, text) KMR_FENCED_##name,
    KMR_FENCED_PHASES(X)
#undef X
        KMR_FENCED_PHASE_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_fenced_phase_text(enum kmr_fenced_phase phase);

#define KMR_FENCED_EVENTS(X)                                              \
    X(REQUEST, "request")     /* with `id`, `action` and `boot` */        \
    X(INHIBITED, "inhibited") /* DO_INHIBIT has completed, with `ok`. */  \
    X(ALL_DEAD, "all dead")   /* No QEMU is left. */                      \
    X(GO, "go")               /* with `id` */                             \
    X(RESUME, "resume")       /* A restarted kemarid found the marker. */ \
    X(TICK, "tick")
enum kmr_fenced_event_type {
#define X(name, text) KMR_FENCED_EVENT_##name,
    KMR_FENCED_EVENTS(X)
#undef X
        KMR_FENCED_EVENT_COUNT
};

struct kmr_fenced_event {
    enum kmr_fenced_event_type type;
    uint64_t now_ms;
    const char *id;
    uint64_t boot;
    enum kmr_fence_action action;
    bool ok;
};

/* The caller carries out these effects in ascending order. */
enum kmr_fenced_effect {
    KMR_FENCED_DO_INHIBIT = 1, /* Inhibit starts until a reboot. */
    KMR_FENCED_DO_KILL = 2,    /* Kill all QEMUs, and report ALL_DEAD. */
    KMR_FENCED_DO_DONE = 4,    /* Send DONE for each of `ids`. */
    KMR_FENCED_DO_REFUSE = 8,  /* Send REFUSE for each of `refused`. */
    KMR_FENCED_DO_DOWN = 16    /* Leave the group, and carry out `action`. */
};

struct kmr_fenced {
    enum kmr_fenced_phase phase;
    uint64_t boot;
    enum kmr_fence_action action;
    char ids[KMR_FENCE_IDS_MAX][KMR_UUID_MAX];
    unsigned count; /* the number of requests in `ids` */
    char refused[KMR_FENCE_IDS_MAX][KMR_UUID_MAX];
    unsigned refused_count;
    const char *refusal;            /* the reason for REFUSE, a static string */
    uint64_t deadline_ms, again_ms; /* when to self-fence, and to kill again */
};

/* Initializes the state. `boot` is the local boot ID. */
void kmr_fenced_init(struct kmr_fenced *fenced, uint64_t boot);

/* Applies `event`, and returns a bit mask of enum kmr_fenced_effect. */
unsigned kmr_fenced_step(struct kmr_fenced *fenced,
                         const struct kmr_fenced_event *event);

/* Returns the monotonic time in ms for the next TICK, or 0 for none. */
uint64_t kmr_fenced_deadline(const struct kmr_fenced *fenced);

#endif
