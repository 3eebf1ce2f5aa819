/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_EFFECT_H
#define KMR_CORE_EFFECT_H

/*
 * The output of a VM's state machine, kmr_pair_step(): a list of effects, which
 * the daemon must carry out in order.
 *
 * The state machine does no I/O itself; daemon/dispatch.c does it, and reports
 * results such as DONE as events (event.h). An "instance" is one QEMU process.
 * The owner is the instance that runs the guest; it "freezes" when it stops the
 * guest to hand it over to the standby.
 */

#include "core/command.h"
#include "core/consensus.h"
#include "core/phase.h"
#include "core/reason.h"

#define KMR_EFFECTS_MAX 24 /* per step */

#define KMR_EFFECTS(X)                                                     \
    /* Run `command` on the local instance, and report DONE with `tag`. */ \
    X(COMMAND, "command")                                                  \
    /* Kill the local QEMU process. */                                     \
    X(KILL, "kill")                                                        \
    /* Broadcast the message `paxos`. */                                   \
    X(PAXOS, "paxos")                                                      \
    /* Broadcast that the instance `id` is dead. */                        \
    X(DEATH, "death")                                                      \
    /* Broadcast that the instance `id` froze under `generation`. */       \
    X(FROZEN, "frozen")                                                    \
    /* Ask `node` to start the standby `id`. */                            \
    X(INVITE, "invite")                                                    \
    /* Tell the owner that the standby `id` is listening. */               \
    X(READY, "ready")                                                      \
    /* Tell the owner that the standby `id` has failed. */                 \
    X(REFUSE, "refuse")                                                    \
    /* Ask the standby's node to kill the instance `id`. */                \
    X(DROP, "drop")                                                        \
    /* Ask the spare `id` to become the standby of `peer`. */              \
    X(JOIN, "join")                                                        \
    /* Ask the spare's node to kill the instance `id`. */                  \
    X(DISMISS, "dismiss")                                                  \
    /* Ask the owner's node for a handover. */                             \
    X(HANDOVER, "handover")                                                \
    /* Ask the standby's node to take over. */                             \
    X(TAKEOVER, "takeover")                                                \
    /* Report the transition between the phases `from` and `to`. */        \
    X(TRANSITION, "transition")                                            \
    /* Log `reason`. */                                                    \
    X(LOG, "log")                                                          \
    /* Write the state file. */                                            \
    X(PERSIST, "persist")                                                  \
    /* Run `disks.request` on the local replica, and report REPLICA. */    \
    X(STORE, "store")                                                      \
    /* Test QEMU and its storage, and report PROBED with `tag`. */         \
    X(PROBE, "probe")                                                      \
    /* Report an internal error, such as an undeclared transition. */      \
    X(BUG, "bug")

enum kmr_effect_type {
#define X(name, text) KMR_EFFECT_##name,
    KMR_EFFECTS(X)
#undef X
};

/* Returns the text from the table above, as a static string. */
const char *kmr_effect_text(enum kmr_effect_type type);

struct kmr_effect {
    enum kmr_effect_type type;
    enum kmr_command command;
    uint32_t tag;
    uint64_t generation; /* a fencing token, which only grows */
    char node[KMR_NODE_MAX];
    char id[KMR_UUID_MAX];   /* the instance that the effect concerns */
    char peer[KMR_UUID_MAX]; /* the other instance of the pair, or "" */
    enum kmr_phase from, to;
    enum kmr_reason_code reason_code;
    char reason[KMR_REASON_MAX];
    struct kmr_paxos paxos;
    /* A durable PAXOS or COMMAND waits until the new state is on disk. */
    bool durable;
    bool moving; /* INVITE: the standby is the target of a migration. */
    bool spare;  /* INVITE: the QEMU begins as a spare. */
    bool retire; /* KILL: QEMU may first store its dirty log (process.h). */
};

struct kmr_effects {
    unsigned count;
    struct kmr_effect list[KMR_EFFECTS_MAX];
};

#endif
