/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_PROCESS_H
#define KMR_CORE_PROCESS_H

/*
 * The life of this node's QEMU of a VM, from the order to start it until it is
 * certainly dead: kmr_process_step(life, event) -> what is to be done. No clock,
 * no call. What its engine does is the pair's business (pair.h).
 *
 * A QEMU that is started for its guest is started paused, and libvirtd gets a
 * second order to run the guest. So a start that comes true after it was given
 * up, and after the QEMU was said to be dead, runs nothing.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/record.h"

#define KMR_ABANDONED_MAX 16
#define KMR_PROCESS_BUSY_RETRY_MS \
    200u /* what is in the way of a start goes soon */

enum kmr_process_stage {
    KMR_PROCESS_NONE,
    KMR_PROCESS_PERSISTING, /* the state file has to name it before it is started */
    KMR_PROCESS_SCHEDULED, /* it is started at `due_ms` */
    KMR_PROCESS_PREPARING, /* what libvirtd is to start is made ready */
    KMR_PROCESS_CREATING,  /* libvirtd is to start it */
    KMR_PROCESS_PAUSED,    /* it is there, and libvirtd is to run its guest */
    KMR_PROCESS_ACTIVE,    /* QEMU exists, as far as we know */
    KMR_PROCESS_SEARCHING  /* the kemarid before had it started, and there is no
                        * process: it may still come */
};

struct kmr_process {
    enum kmr_process_stage stage;
    bool guest;  /* it is started to run a guest, not as a standby */
    bool killed; /* the pair has ordered a kill */
    char id[KMR_UUID_MAX];
    /* QEMUs whose start we gave up, the newest first; "" ends the list.
     * libvirtd may still start them. */
    char abandoned[KMR_ABANDONED_MAX][KMR_UUID_MAX];
    /* The state file is old, because a write has failed. Until a write
     * succeeds, /run has to keep a struct kmr_unsaved. */
    bool unsaved;
    uint64_t since_ms;
    uint64_t due_ms; /* when to send a DUE event; 0: never */
    uint64_t ticket; /* of the state file that names it; 0: not handed over */
};

/* What kemarid keeps in /run while it can't write its state file. */
struct kmr_unsaved {
    uint64_t writes; /* of struct kmr_consensus */
    char abandoned[KMR_ABANDONED_MAX][KMR_UUID_MAX];
};

/* How libvirtd took an order. */
enum kmr_process_result {
    KMR_PROCESS_RESULT_OK,
    KMR_PROCESS_RESULT_FAILED,
    KMR_PROCESS_RESULT_UNKNOWN, /* nobody knows: it may happen still */
    KMR_PROCESS_RESULT_BUSY /* the VM's QEMU before this one is still there */
};

enum kmr_process_event_type {
    KMR_PROCESS_EVENT_START, /* `guest`, `durable`: start one */
    KMR_PROCESS_EVENT_TIMER, /* the time has come; `process` */
    KMR_PROCESS_EVENT_BUSY, /* READYING: something is in the way, and goes soon */
    KMR_PROCESS_EVENT_SUBMITTED, /* READYING: libvirtd has got the order */
    KMR_PROCESS_EVENT_REPLY,   /* by libvirtd, or for it: `answer`, `process` */
    KMR_PROCESS_EVENT_KILL,    /* `process` */
    KMR_PROCESS_EVENT_EXITED,  /* QEMU's process has ended */
    KMR_PROCESS_EVENT_ADOPT,   /* an earlier kemarid started QEMU; `process` */
    KMR_PROCESS_EVENT_SEARCHED /* SOUGHT: looked for it again; `process` */
};

struct kmr_process_event {
    enum kmr_process_event_type type;
    uint64_t now_ms;
    uint32_t start_ms; /* how long a start may take */
    bool guest, durable;
    bool exists;    /* QEMU's process exists */
    const char *id; /* ORDER, ADOPT */
    enum kmr_process_result result;
};

enum kmr_process_action {
    KMR_PROCESS_DO_NOTHING,
    KMR_PROCESS_DO_START,  /* make it ready, and give it to libvirtd */
    KMR_PROCESS_DO_RESUME, /* libvirtd is to run its guest */
    KMR_PROCESS_DO_KILL,
    KMR_PROCESS_REPORT_RESULT, /* the order is done, in the way that the answer says */
    KMR_PROCESS_REPORT_FAILURE, /* the start has failed; `reason` says why */
    KMR_PROCESS_REPORT_DEATH    /* QEMU is certainly dead */
};

enum kmr_process_action kmr_process_step(struct kmr_process *life,
                                         const struct kmr_process_event *event,
                                         const char **ret_reason);

/* The state file that names it was handed over / is on disk, as `ticket`. */
void kmr_process_write_submitted(struct kmr_process *life, uint64_t ticket);
void kmr_process_write_done(struct kmr_process *life, uint64_t ticket,
                            uint64_t now_ms);
/* `id`: one of `late` came, and was ended. */
void kmr_process_forget_abandoned(struct kmr_process *life, const char *id);
/*
 * At kemarid's start, before ADOPT. The state file has `writes`, and names the
 * QEMU `named` ("": none). It is old if `unsaved` knows of later votes, or has
 * given up that QEMU. Then `life->unsaved` is set, and the caller must not
 * adopt the QEMU from the state file: it may have been said to be dead.
 */
void kmr_process_restore(struct kmr_process *life,
                         const struct kmr_unsaved *unsaved, uint64_t writes,
                         const char *named);
/* QEMU's start is under way. */
bool kmr_process_is_starting(const struct kmr_process *life);
/* QEMU's start is over, and no kill was ordered. */
bool kmr_process_is_active(const struct kmr_process *life);

#endif
