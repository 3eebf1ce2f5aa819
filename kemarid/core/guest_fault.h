/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_GUEST_FAULT_H
#define KMR_CORE_GUEST_FAULT_H

/*
 * Guest faults: QEMU is alive, but has stopped the guest for an I/O error, a
 * panic, the guest's watchdog or an internal error. The operator configures a
 * recovery action for each in kemari.conf(5).
 *
 * When QEMU reports such a run state, the VM's state machine (the "pair",
 * pair.h) schedules the action, and starts it when it is due. After an I/O
 * error, it first tries a handover: it moves the guest to the standby, whose
 * node may still reach the storage.
 *
 * QEMU itself passes the error of a bad sector to the guest. It stops the guest
 * only if the standby has its own replica, and gives up at the retry.
 */

#include <stdbool.h>
#include <stdint.h>

/* I/O errors cause at most one handover from a node in this time. */
#define KMR_IO_HANDOVER_INTERVAL_MS 30000u
/* Likewise for ENOSPC: a standby does not report a full thin pool or quota. */
#define KMR_NO_SPACE_HANDOVER_INTERVAL_MS 600000u
/*
 * Bad sectors cause only so many handovers from a node, each within the given
 * time of the last. Each replica may have one that a rewrite does not repair.
 */
#define KMR_BAD_SECTOR_HANDOVERS_MAX 4u
#define KMR_BAD_SECTOR_RESET_MS 86400000u
/* Without a handover, the guest gets the error of a bad sector this soon. */
#define KMR_BAD_SECTOR_RETRY_MS 50u
/* This is the longest backoff between retries of failed I/O. */
#define KMR_IO_RETRY_MAX_MS 30000u
/* The REPORT action passes I/O errors to the guest for this long. */
#define KMR_REPORT_MS 60000u
/* The backoff is reset when the guest has run for this long. */
#define KMR_FAULT_RESET_MS 60000u
/* A takeover request is repeated at this interval. */
#define KMR_TAKEOVER_RETRY_MS 1000u
/* After an I/O error, a handover has this long before the action applies. */
#define KMR_RECOVERY_WAIT_MS 5000u

/* A subset of QEMU's RunState. The values from IO_ERROR on are faults. */
#define KMR_RUN_STATES(X)               \
    X(UNKNOWN, "")                      \
    X(RUNNING, "running")               \
    X(PAUSED, "paused")                 \
    X(SUSPENDED, "suspended")           \
    X(FINISH_MIGRATE, "finish-migrate") \
    X(IO_ERROR, "io-error")             \
    X(PANICKED, "guest-panicked")       \
    X(WATCHDOG, "watchdog")             \
    X(INTERNAL_ERROR, "internal-error")
enum kmr_run_state {
#define X(name, text) KMR_RUN_##name,
    KMR_RUN_STATES(X)
#undef X
        KMR_RUN_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_run_state_text(enum kmr_run_state run);

#define KMR_RECOVERY_ACTIONS(X)                                            \
    X(HOLD, "hold")         /* Keep the guest paused; retry failed I/O. */ \
    X(REPORT, "report")     /* Pass I/O errors to the guest. */            \
    X(STOP, "stop")         /* Stop the VM. */                             \
    X(RESTART, "restart")   /* Reset the guest. */                         \
    X(TAKEOVER, "takeover") /* Resume the last checkpoint on the standby. */
enum kmr_recovery {
#define X(name, text) KMR_RECOVERY_##name,
    KMR_RECOVERY_ACTIONS(X)
#undef X
};

/* The configured action for each fault, with the values that are allowed. */
struct kmr_guest_policy {
    enum kmr_recovery io_error;       /* HOLD, REPORT */
    enum kmr_recovery panic;          /* RESTART, STOP, HOLD */
    enum kmr_recovery watchdog;       /* RESTART, STOP, HOLD */
    enum kmr_recovery internal_error; /* TAKEOVER, RESTART, STOP, HOLD */
    bool dump; /* Dump memory after a panic or watchdog. */
};

/* Returns the actions that apply unless kemari.conf sets others. */
static inline struct kmr_guest_policy kmr_guest_policy_default(void)
{
    return (struct kmr_guest_policy){ KMR_RECOVERY_HOLD, KMR_RECOVERY_RESTART,
                                      KMR_RECOVERY_RESTART,
                                      KMR_RECOVERY_TAKEOVER, false };
}

/* The recovery state of the local guest. Times are monotonic, or 0 for none. */
struct kmr_guest_fault {
    enum kmr_run_state run;
    bool no_space;      /* The I/O error is ENOSPC. */
    bool bad_sector;    /* It concerns one sector of the local replica. */
    uint64_t act_ms;    /* when the recovery action is due */
    uint64_t ran_ms;    /* since when the guest has been running */
    unsigned tries;     /* consecutive recovery attempts */
    uint64_t report_ms; /* until when I/O errors are passed to the guest */
    unsigned refused;   /* consecutive failures to turn that off */
    enum kmr_run_state dumped; /* the fault last dumped in these attempts */
    bool reset_done; /* QEMU has confirmed the reset that was last requested. */
};

struct kmr_pair;

/* Returns why a RESET event would be ignored, as a static string, or NULL. */
const char *kmr_guest_fault_why_no_reset(const struct kmr_pair *pair);

/* ---- Internal to the pair's state machine ---- */

struct kmr_step;

/* Clears the recovery state when QEMU has exited. */
void kmr_guest_fault_reset(struct kmr_pair *pair);

/*
 * Schedules the end of I/O error reporting in a QEMU found at startup. A
 * previous kemarid may have turned it on, and QEMU never turns it off by
 * itself.
 */
void kmr_guest_fault_adopted(struct kmr_step *step);

/* Handles a GUEST event, and schedules the recovery from a new fault. */
void kmr_guest_fault_on_run_state(struct kmr_step *step);

/* Handles a RESET event: sends RESTART once, and never repeats it. */
void kmr_guest_fault_on_reset_request(struct kmr_step *step);

/* Handles the result of RETRY_IO, REPORT_IO, RESTART or DUMP. */
void kmr_guest_fault_on_done(struct kmr_step *step);

/* Starts the recovery action when it is due. */
void kmr_guest_fault_reconcile(struct kmr_step *step);

/* Returns when the next action is due, or 0 for never. */
uint64_t kmr_guest_fault_deadline(const struct kmr_pair *pair);

#endif
