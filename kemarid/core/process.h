/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_PROCESS_H
#define KMR_CORE_PROCESS_H

/*
 * Tracks a VM's local QEMU process, from the request to start it until it is
 * confirmed dead. The requests come from the VM's main state machine, called
 * the "pair" (pair.h), which decides the role of that QEMU. This module does no
 * I/O: it takes an event, and returns an action for the daemon.
 *
 * Each QEMU process is an "instance", named by a UUID. kemarid writes the UUID
 * to the VM's state file, and asks libvirtd to create the domain. A restarted
 * kemarid "adopts" the instance that the file names: it searches for the
 * process, and manages it again.
 *
 * A request to libvirtd can time out and still take effect later. Such a start
 * is "abandoned", and its UUID is remembered. A primary is created paused, and
 * resumed by a second request, so a QEMU that appears after it was declared
 * dead never runs its guest.
 *
 * If the state file cannot be written, it may still name an instance that was
 * declared dead. kemarid then leaves a note in /run (struct kmr_unsaved), which
 * keeps the next kemarid from adopting that instance.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/ownership_record.h"

#define KMR_ABANDONED_MAX 16 /* abandoned starts that are remembered */
#define KMR_PROCESS_BUSY_RETRY_MS 200u /* the delay before a start is retried */

#define KMR_PROCESS_STAGES(X)                          \
    X(NONE, "none")                                    \
    /* The state file must name the instance first. */ \
    X(PERSISTING, "persisting")                        \
    /* The start is due at `due_ms`. */                \
    X(SCHEDULED, "scheduled")                          \
    /* The daemon prepares the domain. */              \
    X(PREPARING, "preparing")                          \
    /* libvirtd is creating the domain. */             \
    X(CREATING, "creating")                            \
    /* QEMU exists, and libvirtd is resuming it. */    \
    X(PAUSED, "paused")                                \
    /* The start is over, and QEMU may exist. */       \
    X(ACTIVE, "active")                                \
    /* An adopted instance has no process yet. */      \
    X(SEARCHING, "searching")
enum kmr_process_stage {
#define X(name, text) KMR_PROCESS_##name,
    KMR_PROCESS_STAGES(X)
#undef X
};

struct kmr_process {
    enum kmr_process_stage stage;
    bool guest;  /* QEMU boots a guest, and is not a standby. */
    bool killed; /* The pair has requested a kill. */
    char id[KMR_UUID_MAX];
    /* libvirtd may still start these instances, which we have given up. The
     * newest comes first, and "" ends the list. */
    char abandoned[KMR_ABANDONED_MAX][KMR_UUID_MAX];
    /* The state file is out of date, so the note in /run must be kept. */
    bool unsaved;
    uint64_t since_ms; /* when the start or the adoption began */
    uint64_t due_ms;   /* the time for a TIMER event, or 0 */
    uint64_t ticket;   /* the state file write that names the instance, or 0 */
};

/* The note in /run: the values that the state file should have had. */
struct kmr_unsaved {
    uint64_t writes; /* the state file's write counter */
    char abandoned[KMR_ABANDONED_MAX][KMR_UUID_MAX];
};

/* The result of a request to libvirtd. */
enum kmr_process_result {
    KMR_PROCESS_RESULT_OK,
    KMR_PROCESS_RESULT_FAILED,
    KMR_PROCESS_RESULT_UNKNOWN, /* The request may still take effect. */
    KMR_PROCESS_RESULT_BUSY     /* The VM's previous domain still exists. */
};

#define KMR_PROCESS_EVENTS(X)                          \
    /* The pair wants a QEMU. */                       \
    X(START, "start")                                  \
    /* `due_ms` has passed. */                         \
    X(TIMER, "timer")                                  \
    /* The preparation must be retried shortly. */     \
    X(BUSY, "busy")                                    \
    /* The request was sent to libvirtd. */            \
    X(SUBMITTED, "submitted")                          \
    /* The request has completed with `result`. */     \
    X(REPLY, "reply")                                  \
    /* The pair wants QEMU dead. */                    \
    X(KILL, "kill")                                    \
    /* The same, within KMR_RETIRE_MS. */              \
    X(RETIRE, "retire")                                \
    /* The process has exited. */                      \
    X(EXITED, "exited")                                \
    /* A previous kemarid started the instance. */     \
    X(ADOPT, "adopt")                                  \
    /* The daemon has looked for the process again. */ \
    X(SEARCHED, "searched")
enum kmr_process_event_type {
#define X(name, text) KMR_PROCESS_EVENT_##name,
    KMR_PROCESS_EVENTS(X)
#undef X
};

struct kmr_process_event {
    enum kmr_process_event_type type;
    uint64_t now_ms;
    uint32_t start_ms;   /* the timeout of a start */
    bool guest, durable; /* START: boot a guest; wait for the state file */
    bool exists;         /* The QEMU process exists now. */
    const char *id;      /* START, ADOPT: the instance */
    enum kmr_process_result result;
};

#define KMR_PROCESS_ACTIONS(X)                          \
    X(DO_NOTHING, "do nothing")                         \
    /* Prepare the domain, and submit it. */            \
    X(DO_START, "start")                                \
    /* Ask libvirtd to resume the guest. */             \
    X(DO_RESUME, "resume")                              \
    X(DO_KILL, "kill")                                  \
    /* Ask QEMU to store its dirty log, and to exit. */ \
    X(DO_RETIRE, "retire")                              \
    /* Pass libvirtd's result to the pair. */           \
    X(REPORT_RESULT, "report the result")               \
    /* Tell the pair that the start has failed. */      \
    X(REPORT_FAILURE, "report a failure")               \
    /* Tell the pair that QEMU is dead. */              \
    X(REPORT_DEATH, "report the death")
enum kmr_process_action {
#define X(name, text) KMR_PROCESS_##name,
    KMR_PROCESS_ACTIONS(X)
#undef X
};

/* These return the texts from the tables above, as static strings. */
const char *kmr_process_stage_text(enum kmr_process_stage stage);
const char *kmr_process_event_text(enum kmr_process_event_type type);
const char *kmr_process_action_text(enum kmr_process_action action);

/*
 * Applies `event`, and returns what the caller must do. With REPORT_FAILURE,
 * `ret_reason` is set to a static string.
 */
enum kmr_process_action kmr_process_step(struct kmr_process *process,
                                         const struct kmr_process_event *event,
                                         const char **ret_reason);

/* Records that the current state was submitted as write number `ticket`. */
void kmr_process_write_submitted(struct kmr_process *process, uint64_t ticket);

/* Records that write `ticket` is on disk, which may make the start due. */
void kmr_process_write_done(struct kmr_process *process, uint64_t ticket,
                            uint64_t now_ms);

/* Removes `id` from the abandoned starts, after it was killed or adopted. */
void kmr_process_forget_abandoned(struct kmr_process *process, const char *id);

/*
 * Returns true if the next abandoned start displaces the oldest one. Before a
 * REPLY event, the caller must then kill any QEMU of an abandoned start.
 */
bool kmr_process_abandoned_is_full(const struct kmr_process *process);

/*
 * Checks whether the state file is out of date. Call it at kemarid's start,
 * before ADOPT, if the previous kemarid has left a note in /run.
 *
 * The argument `unsaved` is that note. `writes` and `instance` come from the
 * state file: its write counter, and the UUID that it names, or "". The file is
 * out of date if the note counts more writes, or lists `instance` as abandoned.
 *
 * The result is stored in the flag `process->unsaved`. If it is true, the
 * note's abandoned starts are copied to `process`, and the caller must not
 * adopt an instance from the state file.
 */
void kmr_process_restore(struct kmr_process *process,
                         const struct kmr_unsaved *unsaved, uint64_t writes,
                         const char *instance);

/* Returns true while a start is in progress. */
bool kmr_process_is_starting(const struct kmr_process *process);

/* Returns true if the start is over and no kill was requested. */
bool kmr_process_is_active(const struct kmr_process *process);

#endif
