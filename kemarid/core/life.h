/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_LIFE_H
#define KMR_CORE_LIFE_H

/*
 * The life of this node's QEMU of a VM, from the order to start it until it is
 * certainly dead: kmr_life_step(life, event) -> what is to be done. No clock,
 * no call. What its engine does is the pair's business (pair.h).
 *
 * A QEMU that is started for its guest is started paused, and libvirtd gets a
 * second order to run the guest. So a start that comes true after it was given
 * up, and after the QEMU was said to be dead, runs nothing.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/record.h"

#define KMR_LATE_MAX 16
#define KMR_EXIST_MS 200u /* what is in the way of a start goes soon */

enum kmr_life_stage {
    KMR_LIFE_NONE,
    KMR_LIFE_UNNAMED,  /* the state file has to name it before it is started */
    KMR_LIFE_SOON,     /* it is started at `due_ms` */
    KMR_LIFE_READYING, /* what libvirtd is to start is made ready */
    KMR_LIFE_CREATING, /* libvirtd is to start it */
    KMR_LIFE_PAUSED,   /* it is there, and libvirtd is to run its guest */
    KMR_LIFE_THERE,    /* QEMU exists, as far as we know */
    KMR_LIFE_SOUGHT    /* the kemarid before had it started, and there is no
                        * process: it may still come */
};

struct kmr_life {
    enum kmr_life_stage stage;
    bool guest;  /* it is started to run a guest, not as a standby */
    bool killed; /* the pair has ordered a kill */
    char id[KMR_UUID_MAX];
    /* QEMUs whose start we gave up, the newest first; "" ends the list.
     * libvirtd may still start them. */
    char late[KMR_LATE_MAX][KMR_UUID_MAX];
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
    char late[KMR_LATE_MAX][KMR_UUID_MAX];
};

/* How libvirtd took an order. */
enum kmr_life_answer {
    KMR_LIFE_WELL,
    KMR_LIFE_REFUSED,
    KMR_LIFE_MAYBE,   /* nobody knows: it may happen still */
    KMR_LIFE_OCCUPIED /* the VM's QEMU before this one is still there */
};

enum kmr_life_event_type {
    KMR_LIFE_ORDER,    /* `guest`, `durable`: start one */
    KMR_LIFE_DUE,      /* the time has come; `process` */
    KMR_LIFE_IN_WAY,   /* READYING: something is in the way, and goes soon */
    KMR_LIFE_GIVEN,    /* READYING: libvirtd has got the order */
    KMR_LIFE_ANSWERED, /* by libvirtd, or for it: `answer`, `process` */
    KMR_LIFE_KILL,     /* `process` */
    KMR_LIFE_ENDED,    /* QEMU's process has ended */
    KMR_LIFE_ADOPT,    /* an earlier kemarid started QEMU; `process` */
    KMR_LIFE_LOOKED    /* SOUGHT: looked for it again; `process` */
};

struct kmr_life_event {
    enum kmr_life_event_type type;
    uint64_t now_ms;
    uint32_t start_ms; /* how long a start may take */
    bool guest, durable;
    bool process;   /* QEMU's process exists */
    const char *id; /* ORDER, ADOPT */
    enum kmr_life_answer answer;
};

enum kmr_life_act {
    KMR_LIFE_NOTHING,
    KMR_LIFE_START,  /* make it ready, and give it to libvirtd */
    KMR_LIFE_RESUME, /* libvirtd is to run its guest */
    KMR_LIFE_DO_KILL,
    KMR_LIFE_STARTED, /* the order is done, in the way that the answer says */
    KMR_LIFE_FAILED,  /* the start has failed; `reason` says why */
    KMR_LIFE_DEAD     /* QEMU is certainly dead */
};

enum kmr_life_act kmr_life_step(struct kmr_life *life,
                                const struct kmr_life_event *event,
                                const char **ret_reason);

/* The state file that names it was handed over / is on disk, as `ticket`. */
void kmr_life_handed(struct kmr_life *life, uint64_t ticket);
void kmr_life_written(struct kmr_life *life, uint64_t ticket, uint64_t now_ms);
/* `id`: one of `late` came, and was ended. */
void kmr_life_late_ended(struct kmr_life *life, const char *id);
/*
 * At kemarid's start, before ADOPT. The state file has `writes`, and names the
 * QEMU `named` ("": none). It is old if `unsaved` knows of later votes, or has
 * given up that QEMU. Then `life->unsaved` is set, and the caller must not
 * adopt the QEMU from the state file: it may have been said to be dead.
 */
void kmr_life_recall(struct kmr_life *life, const struct kmr_unsaved *unsaved,
                     uint64_t writes, const char *named);
/* QEMU's start is under way. */
bool kmr_life_begins(const struct kmr_life *life);
/* QEMU's start is over, and no kill was ordered. */
bool kmr_life_goes_on(const struct kmr_life *life);

#endif
