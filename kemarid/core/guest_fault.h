/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_GUEST_FAULT_H
#define KMR_CORE_GUEST_FAULT_H

/*
 * A guest that stopped without anybody asking for it, in a QEMU that is well:
 * what there is, and what an operator may want done about it.
 */

#include <stdbool.h>
#include <stdint.h>

#define KMR_IO_HANDOVER_INTERVAL_MS \
    30000u /* from one handover for a disk to the next */
#define KMR_IO_RETRY_MAX_MS 30000u  /* between two tries of a disk */
#define KMR_REPORT_MS 60000u        /* a guest is told of errors for so long */
#define KMR_FAULT_RESET_MS 60000u   /* running so long resets `tries` */
#define KMR_TAKEOVER_RETRY_MS 1000u /* between two takeover requests */
#define KMR_RECOVERY_WAIT_MS \
    5000u /* for a handover, before the policy is due */

/* QEMU's run state, as far as it matters; from IO_ERROR on it is trouble. */
#define KMR_RUN_STATES(X)         \
    X(UNKNOWN, "")                \
    X(RUNNING, "running")         \
    X(PAUSED, "paused")           \
    X(IO_ERROR, "io-error")       \
    X(PANICKED, "guest-panicked") \
    X(WATCHDOG, "watchdog")       \
    X(INTERNAL_ERROR, "internal-error")
enum kmr_run_state {
#define X(name, text) KMR_RUN_##name,
    KMR_RUN_STATES(X)
#undef X
        KMR_RUN_COUNT
};
const char *kmr_run_state_text(enum kmr_run_state run);

#define KMR_RECOVERY_ACTIONS(X) \
    X(HOLD, "hold")             \
    X(REPORT, "report")         \
    X(STOP, "stop")             \
    X(RESTART, "restart")       \
    X(TAKEOVER, "takeover")
enum kmr_recovery {
#define X(name, text) KMR_RECOVERY_##name,
    KMR_RECOVERY_ACTIONS(X)
#undef X
};

struct kmr_guest_policy {
    enum kmr_recovery io_error;       /* HOLD, REPORT, STOP */
    enum kmr_recovery panic;          /* RESTART, STOP, HOLD */
    enum kmr_recovery watchdog;       /* RESTART, STOP, HOLD */
    enum kmr_recovery internal_error; /* TAKEOVER, RESTART, STOP, HOLD */
    bool dump;                        /* dump memory first at a panic or hang */
};

static inline struct kmr_guest_policy kmr_guest_policy_default(void)
{
    return (struct kmr_guest_policy){ KMR_RECOVERY_HOLD, KMR_RECOVERY_RESTART,
                                      KMR_RECOVERY_RESTART,
                                      KMR_RECOVERY_TAKEOVER, false };
}

/* The trouble of the guest in this node's QEMU. */
struct kmr_guest_fault {
    enum kmr_run_state run;
    uint64_t act_ms;    /* when to apply the remedy; 0: never */
    uint64_t ran_ms;    /* since when it runs; 0: it doesn't */
    unsigned tries;     /* in a row */
    uint64_t report_ms; /* the guest is told of errors until then; 0: not */
    unsigned refused;   /* failed orders to end the reporting, in a row */
    enum kmr_run_state
        dumped; /* the trouble last dumped in this series of tries */
};

#endif
