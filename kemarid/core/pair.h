/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_PAIR_H
#define KMR_CORE_PAIR_H

/*
 * The state machine of one VM on one node. A "pair" is a VM with its two QEMU
 * instances: the owner (primary), which runs the guest, and the standby.
 *
 * kmr_pair_step() takes an event (event.h), may change the phase (phase.h), and
 * returns effects (effect.h) for the daemon to carry out. It does no I/O, reads
 * no clock and allocates nothing, so the simulator can run the same code. All
 * times are monotonic, and 0 means "none". The rules R1 to R10 are in
 * docs/design/ownership.md.
 *
 * The nodes agree on both roles by Paxos, in the ownership record
 * (ownership_record.h). A "claim" is a proposal for the next record. The
 * "engine" is the checkpointing code in QEMU, which the state machine controls
 * with commands (command.h).
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/consensus.h"
#include "core/disks.h"
#include "core/effect.h"
#include "core/event.h"
#include "core/guest_fault.h"
#include "core/health_color.h"
#include "core/migration.h"
#include "core/network.h"
#include "core/ownership_record.h"
#include "core/pair_timing.h"
#include "core/phase.h"
#include "core/reason.h"
#include "core/side_state.h"
#include "core/timeouts.h"
#include "core/unprotected.h"
#include "core/wait_kind.h"

/* The role that Pacemaker has requested last for this node. */
#define KMR_WANTS(X)            \
    X(STOPPED, "stopped")       \
    X(UNPROMOTED, "unpromoted") \
    X(PROMOTED, "promoted")
enum kmr_want {
#define X(name, text) KMR_WANT_##name,
    KMR_WANTS(X)
#undef X
};

/* Returns the text from the table above, as a static string. */
const char *kmr_want_text(enum kmr_want want);

/* The changes of the ownership record that a node can propose (R4). */
#define KMR_CLAIMS(X)             \
    X(NONE, "none")               \
    X(BOOT, "boot")               \
    X(PAIR, "record the standby") \
    X(DEGRADED, "run degraded")   \
    X(TAKEOVER, "take over")      \
    X(DOWN, "record the stop")    \
    X(VOTERS, "change the voters")
enum kmr_claim {
#define X(name, text) KMR_CLAIM_##name,
    KMR_CLAIMS(X)
#undef X
};

/* Returns the text from the table above, as a static string. */
const char *kmr_claim_text(enum kmr_claim claim);

/* Another node, as far as it concerns this VM. */
struct kmr_peer {
    char node[KMR_NODE_MAX]; /* "" in a free slot */
    uint64_t boot;           /* its boot ID, or 0 if unknown */
    uint64_t fenced_boot;    /* the boot ID that was fenced, or 0 */
    /* struct kmr_event_peer describes these flags. */
    bool present, up, started, idle, has_qemu, reported, unmanaged, draining,
        full, no_space, is_spare, listens, refused, may_sync;
    char instance[KMR_UUID_MAX]; /* its QEMU, or "" */
    bool was_started;            /* `started` when the node was last present */
    bool has_hosted;  /* It was ever `started`, so it does more than vote. */
    uint64_t left_ms; /* when it ceased to be present */
    enum kmr_reachability reachability;
    enum kmr_color color;
    enum kmr_read_only read_only; /* Only the owner knows this. */
    struct kmr_side_report side;
    uint64_t answered, passed_ms; /* our last request that it answered; when */
    uint64_t avoid_until_ms;      /* the backoff after a failed standby */
    uint64_t failed_ms; /* its last failure since the VM had a standby, or 0 */
    struct kmr_replica replica; /* all zero unless the node is present */
};

struct kmr_pair {
    char vm[KMR_VM_MAX];
    char node[KMR_NODE_MAX]; /* the local node */
    uint64_t boot;           /* its boot ID */

    enum kmr_phase phase;
    uint64_t since_ms; /* the time of the last transition */
    char reason[KMR_REASON_MAX];
    enum kmr_reason_code reason_code;
    struct kmr_wait wait; /* belongs to `reason` */
    enum kmr_want want;
    struct kmr_consensus consensus;
    bool quorate, synced; /* `synced`: Every kemarid has sent its status. */

    /* A non-promotable resource has a standby only during a migration. */
    bool nonpromotable;
    char moving_to[KMR_NODE_MAX];         /* the migration's target, or "" */
    char migration_error[KMR_REASON_MAX]; /* why the last one failed */
    enum kmr_migration_mode migration;    /* of the current attempt */
    uint64_t fallback_until_ms; /* Until then, a failed attempt is repeated. */
    struct kmr_postcopy postcopy;

    /* These describe the local QEMU. */
    char instance[KMR_UUID_MAX];
    uint64_t engine_generation; /* the generation of its last command (R7) */
    enum kmr_engine engine;     /* the last reported replication state */

    /* While the standby is unreachable, output has waited for this checkpoint
     * since `stuck_ms`. */
    uint64_t stuck_checkpoint, stuck_ms;

    /* These name the other QEMU, once the owner has asked for a standby. */
    char peer[KMR_UUID_MAX];
    char peer_node[KMR_NODE_MAX];

    /* At most one command and one claim are pending. */
    enum kmr_command command;
    uint32_t tag; /* matches a DONE event to the pending command */
    enum kmr_claim claim;
    /* We have proposed a standby, and know of no decision since. So a degraded
     * record does not allow us to release output (R1). */
    bool proposed;

    bool promote;             /* A promote action is pending. */
    uint64_t promote_end_ms;  /* when a standby gives the promote up */
    uint64_t promote_next_ms; /* when it is retried, or fails */

    bool loading; /* The owner died while we loaded the first checkpoint. */
    bool handover_wanted; /* A handover waits for a claim or command. */
    char handover_reason[KMR_REASON_MAX];
    /* Another node must get the guest: we retry the handover until it works. */
    bool demoted;
    unsigned percent;              /* the progress of the initial sync */
    bool shutting_down;            /* A graceful shutdown was requested. */
    uint64_t shutdown_deadline_ms; /* when QEMU is killed instead */
    enum kmr_end end;      /* why the local primary ends, or may if stuck */
    uint64_t off_until_ms; /* The role outlasts the guest; see guest_off.h. */
    bool unmanaged; /* An unmanaged domain with the VM's name runs here. */
    char duplicate_warning[KMR_REASON_MAX]; /* reports such a domain */
    bool takeover_requested; /* This standby was asked to take over. */
    bool leaving;            /* This node is giving up its vote. */
    uint64_t keep_voters_ms; /* Until then, an offline node keeps its vote. */
    struct kmr_override override; /* that of the last force-boot */
    /* This owner was stopped, but the record does not say so yet. */
    char down_id[KMR_UUID_MAX];
    char announced[KMR_UUID_MAX]; /* the instance in the last DEATH message */
    uint64_t announce_ms;         /* when that message is repeated */
    uint64_t deadline_ms;         /* the timeout of the current phase */
    uint64_t retry_ms; /* the earliest retry of a standby or command */
    bool overloaded;   /* The standby is being dropped for overload. */
    unsigned failures; /* consecutive failed standbys */
    char failure[KMR_REASON_MAX]; /* why a boot or promote failed, or "" */
    enum kmr_reason_code failure_code;
    struct kmr_wait failure_wait;
    uint64_t failure_ms;             /* when `failure` expires */
    enum kmr_blocker logged_blocker; /* avoids repeated log lines */

    /* Until then, the status says that a standby had a wrong checksum. */
    uint64_t wrong_checksum_ms;

    /* No standby is invited before this time; see suspension.h. */
    uint64_t suspended_until_ms;

    /* placement.c uses these. */
    struct kmr_demand demand;
    uint64_t drain_ms;             /* Until then, this node takes no standby. */
    enum kmr_color color;          /* the health of the local node */
    char standby_to[KMR_NODE_MAX]; /* the target of a requested move, or "" */

    struct kmr_spare spare;
    struct kmr_move move;

    /* The last peer probably keeps the guest's memory (kept_memory.h). */
    struct kmr_inst last_peer;
    uint64_t unpaired_ms; /* when that pair ended */

    /* The owner's last evaluation of the guest's network (network.h). */
    struct {
        enum kmr_network_move move, spare_move;
        char reason[KMR_REASON_MAX];
        bool down;
        bool overruled; /* Hand over anyway, to avoid a shutdown. */
    } network;

    enum kmr_read_only read_only;        /* this node's read-only images */
    char read_only_text[KMR_REASON_MAX]; /* names one that is not EQUAL */

    struct kmr_disks disks;
    struct kmr_side side;

    struct kmr_unprotected unprotected;

    struct kmr_guest_fault fault;
    char fault_text[KMR_REASON_MAX];
    uint64_t io_moved_ms;     /* the last handover for an I/O error */
    uint64_t sector_moved_ms; /* the last one for a bad sector */
    unsigned sector_moves;    /* see KMR_BAD_SECTOR_HANDOVERS_MAX */

    struct kmr_timeouts timeouts;
    struct kmr_guest_policy policy;
    struct kmr_peer peers[KMR_PEERS_MAX];
};

/* Initializes a STOPPED pair on the local `node`, with the default settings. */
void kmr_pair_init(struct kmr_pair *pair, const char *vm, const char *node,
                   uint64_t boot);

/* Applies `event`, and overwrites `effects` with what the caller must do. */
void kmr_pair_step(struct kmr_pair *pair, const struct kmr_event *event,
                   struct kmr_effects *effects);

/* Returns the time for the next TICK event, or 0 for none. */
uint64_t kmr_pair_deadline(const struct kmr_pair *pair);

/* Returns true if the local QEMU is the owner, and has not handed over. */
bool kmr_pair_owns(const struct kmr_pair *pair);

/* Like kmr_pair_owns(), but also true in HANDED_OVER and ADOPTING. */
bool kmr_pair_hosts_guest(const struct kmr_pair *pair);

/*
 * Returns true if the local QEMU is a standby that could be replaced: it is
 * ready, syncing or synchronized, and has not lost its primary.
 */
bool kmr_pair_hosts_standby(const struct kmr_pair *pair);

/* R4, R8: returns what in the record or the disks prevents a boot here. */
enum kmr_blocker kmr_pair_may_boot(const struct kmr_pair *pair);

/* R9: returns true once the replica is marked open, so that QEMU may start. */
bool kmr_pair_replica_is_open(const struct kmr_pair *pair);
/* Returns the metadata of the owner's replica, as far as this node knows. */
struct kmr_metadata kmr_pair_source(const struct kmr_pair *pair);

/*
 * These return why the replicas rule out `kemarictl discard` or `force-boot`,
 * or NULL. The string is valid until the next step.
 */
const char *kmr_pair_discard_refusal(const struct kmr_pair *pair);
const char *kmr_pair_force_refusal(const struct kmr_pair *pair);

/*
 * Returns the reason to show in the status: the most serious current problem,
 * or else the cause of the last transition. It is "" for a healthy pair, and
 * valid until the next step.
 */
const char *kmr_pair_reason(const struct kmr_pair *pair);

/* Returns the code that belongs to kmr_pair_reason(). */
enum kmr_reason_code kmr_pair_reason_code(const struct kmr_pair *pair);

/* Returns true if Pacemaker is waiting for the guest to leave this node. */
bool kmr_pair_must_move(const struct kmr_pair *pair);

/* Returns true if a demote or stop needs a handover that has not begun. */
bool kmr_pair_handover_pending(const struct kmr_pair *pair);

/* Returns a node that runs an unmanaged domain with the VM's name, or NULL. */
const char *kmr_pair_unmanaged_node(const struct kmr_pair *pair);

/* Returns true if `node` is the local node, or its kemarid is in the group. */
bool kmr_pair_is_online(const struct kmr_pair *pair, const char *node);

/*
 * Returns an offline node whose QEMU may still write to the VM's shared or
 * reserved disks, or "". A shutdown of the guest would not change that.
 */
const char *kmr_pair_lost_writer(const struct kmr_pair *pair);

/* Returns true if `voter` is online, with the state file in the record. */
bool kmr_pair_can_vote(const struct kmr_pair *pair,
                       const struct kmr_voter *voter);

/* Returns true if the messages of a node are refused; see group.h. */
bool kmr_pair_has_refused_peer(const struct kmr_pair *pair);

/* Returns how long a guest that has just moved gets the CPU for itself. */
uint32_t kmr_pair_settle_ms(const struct kmr_pair *pair);

/* Returns true if another node has started the VM, or has a QEMU of it. */
bool kmr_pair_has_active_peer(const struct kmr_pair *pair);

/* Returns true if the VM is stopped on all nodes, and nothing is pending. */
bool kmr_pair_is_dormant(const struct kmr_pair *pair);

/* After a LEAVE event, returns true once this VM lets kemarid exit. */
bool kmr_pair_has_left(const struct kmr_pair *pair);

/*
 * Returns the entry for `node`, or NULL if that is unknown or the local node.
 */
const struct kmr_peer *kmr_pair_peer(const struct kmr_pair *pair,
                                     const char *node);

#endif
