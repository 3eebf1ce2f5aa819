/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_PAIR_H
#define KMR_CORE_PAIR_H

/*
 * One VM, as one node sees it: kmr_pair_step(state, event) -> effects.
 * No clock, no call, no allocation. What other nodes know arrives as events;
 * what is to be done leaves as effects, in the order in which it must happen.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/health_color.h"
#include "core/consensus.h"
#include "core/disks.h"
#include "core/event.h"
#include "core/timeouts.h"
#include "core/network.h"
#include "core/reason.h"
#include "core/record.h"
#include "core/guest_fault.h"

#define KMR_PEERS_MAX 32   /* nodes of a cluster */
#define KMR_EFFECTS_MAX 24 /* of one step */

/* Deadlines and limits. None of them decides anything: they say when to try,
 * or when to say something; core/timeouts.h has those that are settings. */
#define KMR_COMMAND_TIMEOUT_MS 10000u /* timeout of an order to the engine */
#define KMR_ANNOUNCE_MS 2000u /* an unrecorded death is announced again */
#define KMR_KILL_MS 1000u     /* a kill that was not enough: once more */
#define KMR_ADOPT_MS 15000u   /* wait for an adopted QEMU's answer */
#define KMR_PROGRESS_MS 5000u /* between two reports of an owner that copies */
#define KMR_LOAD_MS 20000u    /* a received checkpoint is being loaded */
#define KMR_ORPHAN_TIMEOUT_MS 2000u /* a copy that nobody needs is dropped */
#define KMR_SETTLE_MS \
    800u                         /* after a takeover the guest comes first: a
                                  * new standby's start costs CPU */
#define KMR_BACKOFF_MIN_MS 1000u /* until the next try for a standby */
#define KMR_BACKOFF_MAX_MS 60000u
#define KMR_OVERLOAD_MS 60000u /* the same, after an overload */
#define KMR_OVERLOAD_GRACE_MS \
    3000u /* ignore overload for so long: the first copy may be its cause */
#define KMR_FAILURE_MS 30000u /* no promotion score after a failed boot */
#define KMR_POWER_BUTTON_RETRY_MS \
    5000u /* the power button again, if nothing came of it */
#define KMR_ELSEWHERE_MS \
    3000u /* a VM seems to run elsewhere: wait for news of its stop */
#define KMR_DROP_MS 1000u           /* between two DROP messages to a standby */
#define KMR_UNREACHABLE_POLL_MS 20u /* between queries while a peer is missed */
/* Between two standbys that are replaced for their node's health; doubled each
 * time, since each time costs a synchronisation. */
#define KMR_REPLACE_MIN_MS 60000u
#define KMR_REPLACE_MAX_MS 3600000u

/* name, text, has a QEMU, is on the owner's side */
#define KMR_PHASES(X)                               \
    X(STOPPED, "STOPPED", 0, 0)                     \
    X(IDLE, "IDLE", 0, 0)                           \
    X(ADOPTING, "ADOPTING", 1, 0)                   \
    X(BOOTING, "BOOTING", 1, 1)                     \
    X(DEGRADED, "DEGRADED", 1, 1)                   \
    X(INVITING, "INVITING", 1, 1)                   \
    X(SYNCING, "SYNCING", 1, 1)                     \
    X(IN_SYNC, "IN_SYNC", 1, 1)                     \
    X(PROTECTED, "PROTECTED", 1, 1)                 \
    X(HOLDING, "HOLDING", 1, 1)                     \
    X(HANDING_OVER, "HANDING_OVER", 1, 1)           \
    X(HANDED_OVER, "HANDED_OVER", 1, 1)             \
    X(SHUTTING_DOWN, "SHUTTING_DOWN", 1, 1)         \
    X(STANDBY_STARTING, "STANDBY_STARTING", 1, 0)   \
    X(STANDBY_PREPARING, "STANDBY_PREPARING", 1, 0) \
    X(STANDBY_READY, "STANDBY_READY", 1, 0)         \
    X(STANDBY_SYNCING, "STANDBY_SYNCING", 1, 0)     \
    X(SYNCHRONIZED, "SYNCHRONIZED", 1, 0)           \
    X(PRIMARY_LOST, "PRIMARY_LOST", 1, 0)           \
    X(CLAIMED, "CLAIMED", 1, 1)                     \
    X(TAKING_OVER, "TAKING_OVER", 1, 1)             \
    X(KILLING, "KILLING", 1, 0)

enum kmr_phase {
#define X(name, text, qemu, owner) KMR_PHASE_##name,
    KMR_PHASES(X)
#undef X
        KMR_PHASE_COUNT
};
const char *kmr_phase_text(enum kmr_phase phase);
bool kmr_phase_has_qemu(enum kmr_phase phase);
bool kmr_phase_is_owner(enum kmr_phase phase);
/* Declared transitions; every move is checked against them. */
bool kmr_phase_allows_transition(enum kmr_phase from, enum kmr_phase to);
struct kmr_pair;
/* Returns which condition of its phase the pair breaks, or NULL. Call it
 * between two steps. */
const char *kmr_phase_check_invariant(const struct kmr_pair *pair);

/* What Pacemaker asked for last. */
#define KMR_WANTS(X)            \
    X(STOPPED, "stopped")       \
    X(UNPROMOTED, "unpromoted") \
    X(PROMOTED, "promoted")
enum kmr_want {
#define X(name, text) KMR_WANT_##name,
    KMR_WANTS(X)
#undef X
};
const char *kmr_want_text(enum kmr_want want);

#define KMR_CLAIMS(X)        \
    X(NONE, "none")          \
    X(BOOT, "boot")          \
    X(PAIR, "pair")          \
    X(DEGRADED, "go solo")   \
    X(TAKEOVER, "take over") \
    X(DOWN, "down")          \
    X(VOTERS, "change the voters")
enum kmr_claim {
#define X(name, text) KMR_CLAIM_##name,
    KMR_CLAIMS(X)
#undef X
};
const char *kmr_claim_text(enum kmr_claim claim);

#define KMR_EFFECTS(X)                                                       \
    X(COMMAND, "order")     /* `order`, `tag`; for our instance */           \
    X(KILL, "kill")         /* our QEMU, by its process */                   \
    X(PAXOS, "send")        /* broadcast `paxos`; `durable`: see there */    \
    X(DEATH, "death")       /* broadcast: `id` is dead */                    \
    X(FROZEN, "frozen")     /* broadcast: `id` is frozen (`generation`) */   \
    X(INVITE, "invite")     /* to `node`, as `id`; with our XML; `moving` */ \
    X(READY, "ready")       /* standby `id` listens */                       \
    X(REFUSE, "refuse")     /* standby `id` can't: `reason` */               \
    X(DROP, "drop")         /* standby `id` is given up */                   \
    X(HANDOVER, "handover") /* ask the owner's node for one */               \
    X(TAKEOVER, "takeover") /* ask the standby's node for one: `reason` */   \
    X(TRANSITION, "moved")  /* transition `from` -> `to`: `reason` */        \
    X(LOG, "note")          /* worth a line in the log: `reason` */          \
    X(PERSIST, "persist")   /* write the state file */                       \
    X(STORE, "store")       /* carry out `disks.request` of the pair */      \
    X(BUG, "bug")           /* a move that was not declared: `reason` */

enum kmr_effect_type {
#define X(name, text) KMR_EFFECT_##name,
    KMR_EFFECTS(X)
#undef X
};
const char *kmr_effect_text(enum kmr_effect_type type);

struct kmr_effect {
    enum kmr_effect_type type;
    enum kmr_command command;
    uint32_t tag;
    uint64_t generation;
    char node[KMR_NODE_MAX];
    char id[KMR_UUID_MAX];   /* the instance that it is about */
    char peer[KMR_UUID_MAX]; /* its other half, or "" */
    enum kmr_phase from, to;
    enum kmr_reason_code reason_code;
    char reason[KMR_REASON_MAX];
    struct kmr_paxos paxos; /* SEND */
    /* SEND, ORDER: not before the state as it is after the step is on disk */
    bool durable;
    bool moving; /* INVITE: the standby is there for a migration */
};

struct kmr_effects {
    unsigned count;
    struct kmr_effect list[KMR_EFFECTS_MAX];
};

struct kmr_peer {
    char node[KMR_NODE_MAX]; /* "": free */
    uint64_t boot;
    uint64_t fenced_boot; /* the boot that was fenced; 0: none */
    bool present, up, started, idle, has_qemu, reported, unmanaged;
    bool was_started; /* `started`, when it was last present */
    enum kmr_reachability reachability;
    enum kmr_color color;
    uint64_t avoid_until_ms;    /* it failed as a standby */
    struct kmr_replica replica; /* All is 0 unless it is present. */
};

struct kmr_pair {
    char vm[KMR_VM_MAX];
    char node[KMR_NODE_MAX]; /* this one */
    uint64_t boot;

    enum kmr_phase phase;
    uint64_t since_ms;
    char reason[KMR_REASON_MAX];
    enum kmr_reason_code reason_code;
    enum kmr_want want;
    struct kmr_consensus consensus;
    bool quorate, synced;

    /* Pacemaker runs one instance and no standby; here, a standby is only on
     * its way to be the owner. */
    bool nonpromotable;
    char moving_to[KMR_NODE_MAX]; /* target of our migration; "": none */
    char migration_error[KMR_REASON_MAX]; /* why the last one failed */

    /* our QEMU */
    char instance[KMR_UUID_MAX];
    uint64_t engine_generation; /* of the last order to it, as far as known */
    enum kmr_engine engine;

    /* While the standby's node is missed: the checkpoint that output waits for,
     * and since when. */
    uint64_t stuck_checkpoint, stuck_ms;

    /* its other half: invited, synchronising or in step */
    char peer[KMR_UUID_MAX];
    char peer_node[KMR_NODE_MAX];

    /* the order and the claim under way */
    enum kmr_command command;
    uint32_t tag;
    enum kmr_claim claim;
    /* We proposed a standby and know of no decision since. So the solo record
     * does not allow us to release output (R1). */
    bool proposed;

    bool promote;             /* asked for, not yet fulfilled */
    uint64_t promote_end_ms;  /* then a standby forgets it */
    uint64_t promote_next_ms; /* then it asks the owner again, or fails */

    bool loading;         /* standby: the owner is dead, we load */
    bool handover_wanted; /* hand over after the claim or order ends */
    char handover_reason[KMR_REASON_MAX];
    /* Another node must get the guest: we retry the handover until it works. */
    bool demoted;
    bool stop_waits;               /* `waits` of the last STOP */
    unsigned percent;              /* highest progress of the first copy */
    bool shutting_down;            /* the guest is to power off ... */
    uint64_t shutdown_deadline_ms; /* ... until then */
    char shutdown_reason[KMR_REASON_MAX];
    bool unmanaged; /* a domain of this name runs here that is not ours */
    char duplicate_warning
        [KMR_REASON_MAX];         /* warns that the VM was started twice */
    bool takeover_requested;      /* this standby was asked to take over */
    bool leaving;                 /* this node gives up its vote */
    char down_id[KMR_UUID_MAX];   /* must be recorded as down, then dead */
    char announced[KMR_UUID_MAX]; /* DEATH was sent for it ... */
    uint64_t announce_ms;         /* ... and is sent again then */
    uint64_t deadline_ms;         /* of the phase; 0: none */
    uint64_t retry_ms; /* earliest next try for a standby or an order */
    bool overloaded;   /* an overload makes us give up the standby */
    unsigned failures; /* in a row */
    char failure[KMR_REASON_MAX]; /* why a boot failed; "" */
    enum kmr_reason_code failure_code;
    uint64_t failure_ms; /* when `failure` expires; no promotion before */
    enum kmr_blocker logged_blocker; /* the gate that was noted last */

    /* health */
    enum kmr_color color; /* of this node */
    bool replacing;       /* the standby was told to go, for a better one */
    unsigned replaced;    /* standbys replaced in a row */
    uint64_t replace_ms;  /* earliest next replacement; 0: at once */

    /* the owner's verdict on the guest's network */
    struct {
        enum kmr_net_move move;
        char reason[KMR_REASON_MAX];
        bool overruled; /* a refusal would end the guest */
    } network;

    struct kmr_disks disks;

    struct kmr_guest_fault fault; /* with the guest of our QEMU */
    char fault_text[KMR_REASON_MAX];
    uint64_t io_moved_ms; /* last handover for an I/O error; 0: never */

    struct kmr_timeouts timeouts;
    struct kmr_guest_policy policy;
    struct kmr_peer peers[KMR_PEERS_MAX];
};

void kmr_pair_init(struct kmr_pair *pair, const char *vm, const char *node,
                   uint64_t boot);

/* `effects` is overwritten. */
void kmr_pair_step(struct kmr_pair *pair, const struct kmr_event *event,
                   struct kmr_effects *effects);

/* When a TICK is wanted; 0: not at all. */
uint64_t kmr_pair_deadline(const struct kmr_pair *pair);

/* The owner's QEMU is this node's and (as far as we know) runs. */
bool kmr_pair_owns(const struct kmr_pair *pair);
/* The same, also while it is being handed over, or adopted. */
bool kmr_pair_hosts_guest(const struct kmr_pair *pair);
/* A standby that can be made anew: its memory is being filled, or kept. */
bool kmr_pair_hosts_standby(const struct kmr_pair *pair);

/* R4, R8: may this node boot the VM, as far as record and disks go? */
enum kmr_blocker kmr_pair_may_boot(const struct kmr_pair *pair);

/* R9: is the replica marked open for our QEMU? That must not start before. */
bool kmr_pair_replica_is_open(const struct kmr_pair *pair);
/* Returns the metadata of the owner's replica, as far as this node knows. */
struct kmr_metadata kmr_pair_source(const struct kmr_pair *pair);
/* These return why our replica rules out a DISCARD, or a FORCE; else NULL. */
const char *kmr_pair_discard_refusal(const struct kmr_pair *pair);
const char *kmr_pair_force_refusal(const struct kmr_pair *pair);

/* The reason to show: a second copy runs, the guest has stopped, a boot has
 * failed, or why the phase changed last. "": all is well. */
const char *kmr_pair_reason(const struct kmr_pair *pair);
enum kmr_reason_code kmr_pair_reason_code(const struct kmr_pair *pair);

/* Pacemaker waits for the guest to get to another node. */
bool kmr_pair_must_move(const struct kmr_pair *pair);
/* The guest is to go to another node, and has not begun to. */
bool kmr_pair_handover_pending(const struct kmr_pair *pair);

/* The node where a domain of this name runs that is not ours, or NULL. */
const char *kmr_pair_unmanaged_node(const struct kmr_pair *pair);

/* The VM is stopped on all nodes, and nothing about it is being decided. */
bool kmr_pair_is_dormant(const struct kmr_pair *pair);

/* After LEAVE: nothing has to be decided any more before this kemarid ends. */
bool kmr_pair_has_left(const struct kmr_pair *pair);

const struct kmr_peer *kmr_pair_peer(const struct kmr_pair *pair,
                                     const char *node);

#endif
