/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_EVENT_H
#define KMR_CORE_EVENT_H

/*
 * The input of a VM's state machine, kmr_pair_step().
 *
 * An event is a tagged union. It holds no pointers, so it can be copied, queued
 * and recorded as it is. An "instance" is one QEMU process, named by a UUID.
 *
 * The daemon makes events from Pacemaker's actions, other nodes' messages, and
 * reports of the engine, the checkpointing code in QEMU. The "record"
 * (ownership_record.h) is the cluster's agreement on the instance that runs the
 * guest, the owner, and on its standby.
 *
 * Safety rule R7 is defined in docs/design/ownership.md.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/command.h"
#include "core/consensus.h"
#include "core/disks.h"
#include "core/engine.h"
#include "core/guest_end.h"
#include "core/guest_fault.h"
#include "core/health_color.h"
#include "core/load.h"
#include "core/migration.h"
#include "core/network.h"
#include "core/ownership_record.h"
#include "core/read_only.h"
#include "core/side_state.h"
#include "core/spare_state.h"

#define KMR_PEERS_MAX 32 /* nodes of a cluster */

/* The event types that have a payload are described at their structs. */
/* clang-format off */
#define KMR_EVENTS(X)                                                      \
    /* The time of kmr_pair_deadline() may have come. */                   \
    X(TICK, "tick")                                                        \
    X(CLUSTER, "cluster")                                                  \
    X(PEER, "peer")                                                        \
    X(UNMANAGED, "unmanaged domain")                                       \
    X(HEALTH, "health")                                                    \
    X(NETWORK, "network")                                                  \
    X(READ_ONLY, "read-only images")                                       \
    X(SAMPLE, "sample")                                                    \
    X(PROBED, "probed")                                                    \
    X(PLACE, "place")                                                      \
    X(FENCED, "fenced")                                                    \
    X(START, "start")                                                      \
    X(PROMOTE, "promote")                                                  \
    X(DEMOTE, "demote")                                                    \
    X(STOP, "stop")                                                        \
    X(DRAIN, "drain")                                                      \
    X(HANDOVER_TIMEOUT, "handover timeout")                                \
    X(MIGRATE_TO, "migrate_to")                                            \
    /* Pacemaker completes a migration on its target, this node. */        \
    X(MIGRATE_FROM, "migrate_from")                                        \
    /* The owner is asked to hand the guest over to its standby. */        \
    X(HANDOVER, "handover")                                                \
    /* The standby is asked to take over without the owner's help. */      \
    X(TAKEOVER, "takeover")                                                \
    /* The operator asks for a new standby without further backoff. */     \
    X(RESYNC, "resync")                                                    \
    X(SUSPEND, "suspend")                                                  \
    X(MOVE, "move")                                        \
    /* This kemarid is shutting down, and should give up its vote. */      \
    X(LEAVE, "leave")                                                      \
    /* The operator declares the VM stopped on all nodes. */               \
    X(FORCE_BOOT, "force-boot")                                            \
    /* The operator lets the local QEMU go on without a majority. */       \
    X(FORCE_QUORUM, "force-quorum")                                        \
    /* The operator allows the local replica to be overwritten. */         \
    X(DISCARD, "discard")                                                  \
    /* The closed images, or the owner's disks, may have changed. */       \
    X(INSPECT, "inspect")                                                  \
    X(REPLICA, "replica")                                                  \
    X(DAMAGE, "damage")                                                    \
    /* The guest of a newly booted QEMU is about to run. */                \
    X(RESUMING, "resuming")                                                \
    /* The guest is powering off, and both replicas are equal. */          \
    X(IN_SYNC, "in sync")                                                  \
    X(ADOPT, "adopt")                                                      \
    X(PAXOS, "paxos")                                                      \
    X(RECORD, "record")                                                    \
    X(DEAD, "dead")                                                        \
    X(FROZEN, "frozen")                                                    \
    X(INVITE, "invite")                                                    \
    X(READY, "ready")                                                      \
    X(REFUSED, "refused")                                                  \
    X(DROP, "drop")                                                        \
    X(JOIN, "join") \
    X(DISMISS, "dismiss") \
    X(DONE, "done")                                                        \
    X(PROGRESS, "progress")                                                \
    X(ENGINE, "engine")                                                    \
    /* The guest has powered itself off. */                                \
    X(POWEROFF, "poweroff")                                                \
    /* The operator forces the guest off. */                               \
    X(DESTROY, "destroy")                                                  \
    /* `kemarictl release` has saved the guest, and ends its QEMU. */      \
    X(RELEASED, "released")                                                \
    X(OFF_VERDICT, "off verdict")                                          \
    X(GUEST, "guest")                                                      \
    /* The operator asks the owner to reset the guest. */                  \
    X(RESET, "reset")                                                      \
    /* The local QEMU process has exited. */                               \
    X(REAPED, "reaped")                                                    \
    /* The killed QEMU cannot exit, but has lost its way to the disks. */  \
    X(DISCONNECTED, "disconnected")
/* clang-format on */

enum kmr_event_type {
#define X(name, text) KMR_EVENT_##name,
    KMR_EVENTS(X)
#undef X
};

/* Returns the name of an event type, as a static string. */
const char *kmr_event_text(enum kmr_event_type type);

/* ---- Cluster membership ---- */

/* The quorum or the number of nodes has changed. */
struct kmr_event_cluster {
    bool quorate;
    bool synced;     /* Every kemarid in the group has sent its status. */
    unsigned nodes;  /* the number of nodes in corosync's node list */
    unsigned online; /* the kemarids in the group, including this one */
};

/* Whether a node's heartbeats arrive. They bypass corosync. */
enum kmr_reachability {
    /* None has arrived for long, or ever. A firewall may be the cause. */
    KMR_REACH_UNKNOWN,
    /* Heartbeats arrive. */
    KMR_REACH_DIRECT,
    /* The heartbeat timeout has expired, while other nodes are reachable. */
    KMR_REACH_LOST,
    /* The timeout has expired, but a third node still receives them. */
    KMR_REACH_INDIRECT
};

/* Another node has joined or left, or its status of this VM has changed. */
struct kmr_event_peer {
    char node[KMR_NODE_MAX];
    uint64_t boot; /* the node's boot ID, or 0 if unknown */
    bool up;       /* The node is a member of corosync. */
    bool present;  /* Its kemarid is in the process group. */
    bool refused;  /* It is not `present`, because its messages are too old. */
    enum kmr_reachability reachability;
    bool reported;  /* It has sent a status, which the members below show. */
    bool started;   /* Pacemaker has started the resource there. */
    bool idle;      /* The resource is started, and has no QEMU. */
    bool has_qemu;  /* An instance of the VM exists there. */
    bool unmanaged; /* An unmanaged domain with the VM's name runs there. */
    bool draining;  /* Pacemaker is about to stop the resource there. */
    bool full;      /* The node lacks the memory for a spare of the VM. */
    bool no_space;  /* A file system of its replica is full. */
    bool is_spare;  /* Its instance is a spare. */
    bool listens;   /* That spare accepts a feed from our instance. */
    bool may_sync;  /* Its instance sends a first copy, or is being adopted. */
    char instance[KMR_UUID_MAX];
    struct kmr_side_report side;
    struct kmr_spare_choice spare; /* the choice of an owner */
    struct kmr_replica replica;
};

/* The hardware health of a node, possibly this one, has changed. */
struct kmr_event_health {
    char node[KMR_NODE_MAX];
    enum kmr_color color;
};

/* It is this VM's turn to get a standby; see sync_queue.h. */
struct kmr_event_place {
    struct kmr_load local;
    struct kmr_load peers[KMR_PEERS_MAX]; /* in the order of the pair's peers */
};

/* Pacemaker has confirmed the power fencing of a node. */
struct kmr_event_fenced {
    char node[KMR_NODE_MAX];
};

/*
 * ---- Actions of the resource agent ----
 *
 * `shutdown_ms` is how long the guest may take to power off, if it has to. The
 * setting of that name is the upper bound, and applies if the value is 0.
 */

struct kmr_event_start {
    bool nonpromotable; /* The resource is a primitive: boot the guest now. */
};

struct kmr_event_promote {
    uint32_t timeout_ms; /* Pacemaker's timeout, or 0 for none */
    bool disks_unusable; /* The local disks cannot boot; see `reason`. */
    bool early; /* Pacemaker has yet to send its promote; see promote.c. */
};

/*
 * A demote or a stop. With neither `hand_over` nor `end`, the guest keeps
 * running here. With both, it ends only if it cannot be handed over.
 */
struct kmr_event_stop {
    uint32_t shutdown_ms;
    bool hand_over;   /* The guest should continue on another node. */
    enum kmr_end end; /* the reason for which it may end, if any */
};

/* Pacemaker has told whether it is about to stop the resource on this node. */
struct kmr_event_drain {
    bool planned;
};

/* A stop or demote can wait no longer for its handover. */
struct kmr_event_handover_timeout {
    uint32_t shutdown_ms;
};

/* Pacemaker migrates a non-promotable VM away from this node. */
struct kmr_event_migrate_to {
    char node[KMR_NODE_MAX]; /* the target, or "" to cancel the migration */
    enum kmr_migration_mode mode;
};

/* ---- Messages from a kemarid, possibly this one ---- */

/* A message of the consensus protocol has arrived. */
struct kmr_event_paxos {
    char node[KMR_NODE_MAX]; /* the sender */
    struct kmr_paxos message;
};

/* Another node has sent its copy of the ownership record. */
struct kmr_event_record {
    char node[KMR_NODE_MAX];
    char voter[KMR_UUID_MAX]; /* the ID of its state file, or "" for no vote */
    struct kmr_record value;
};

/* An instance is certainly dead. */
struct kmr_event_dead {
    char id[KMR_UUID_MAX];
};

/* An instance has stopped its guest and sent a handover's last checkpoint. */
struct kmr_event_frozen {
    char id[KMR_UUID_MAX];
    uint64_t generation; /* the generation of the record at that time */
};

/* The owner asks this node to start a standby. */
struct kmr_event_invite {
    char node[KMR_NODE_MAX];    /* the owner's node */
    char owner[KMR_UUID_MAX];   /* the owner's instance */
    char standby[KMR_UUID_MAX]; /* the UUID for the new instance */
    bool migration; /* The standby is the target of a non-promotable VM. */
    bool postcopy;  /* That migration uses post-copy. */
    bool spare;     /* The instance begins as a spare. */
    struct kmr_load load; /* of this node; the daemon adds it */
};

/* An invited standby listens for the stream (READY), or failed (REFUSED). */
struct kmr_event_invite_reply {
    char id[KMR_UUID_MAX];
    bool busy; /* The node has reached max_syncs, which is no failure. */
};

/* A standby is no longer wanted, and its node should kill it. */
struct kmr_event_drop {
    char id[KMR_UUID_MAX];
};

/* The owner is asked to run without a standby for a while. */
struct kmr_event_suspend {
    uint32_t seconds; /* 0 ends a suspension. */
};

/* An owner makes its spare the standby (JOIN), or gives it up (DISMISS). */
struct kmr_event_spare {
    char id[KMR_UUID_MAX], owner[KMR_UUID_MAX];
    uint64_t generation; /* JOIN: that of the owner's record */
};

/* ---- The local QEMU, its disks and its network ---- */

/* A restarted kemarid has found an instance that its predecessor started. */
struct kmr_event_adopt {
    char id[KMR_UUID_MAX];
};

/* A domain with the VM's name that kemarid did not start has come or gone. */
struct kmr_event_unmanaged {
    bool exists;
};

/* A KMR_EFFECT_COMMAND has completed. */
struct kmr_event_done {
    enum kmr_command command;
    uint32_t tag; /* the tag of the effect */
    bool ok;
    bool uncertain; /* The command failed, but may still take effect. */
};

/* QEMU and all its storage have answered a KMR_EFFECT_PROBE. */
struct kmr_event_probed {
    uint32_t tag; /* the tag of the effect */
};

/* The initial synchronization is still running. */
struct kmr_event_progress {
    unsigned percent; /* 0 to 100 */
    bool advanced;    /* The copy advanced, even if `percent` did not. */
};

/* The engine has reported its state, in a QMP event or in a query's reply. */
struct kmr_event_engine {
    enum kmr_engine state;
    enum kmr_engine_role role;
    enum kmr_engine_cause cause;
    enum kmr_postcopy_status postcopy;
    bool unsolicited;        /* This is a QMP event, which lacks `peer`. */
    char id[KMR_UUID_MAX];   /* the local instance, or "" */
    char peer[KMR_UUID_MAX]; /* the instance at the stream's other end */
    uint64_t generation;     /* the generation of the last command (R7) */
    uint64_t checkpoint;     /* the number of the last checkpoint */
    uint32_t silent_ms;      /* how long the engine has waited for its peer */
    bool output_held;        /* Output waits for an acknowledgment. */
    bool overloaded;         /* The owner must go on without its standby. */
    struct kmr_feed feed;    /* A QMP event lacks this, too. */
};

/* The guest's run state has changed. `reason` may name a failed disk. */
struct kmr_event_guest {
    enum kmr_run_state state;
    bool no_space;   /* The I/O error is ENOSPC. */
    bool bad_sector; /* A retry passes the I/O error to the guest. */
};

/* The guest is off (guest_off.h). It boots again, or its stop is on the way. */
struct kmr_event_off_verdict {
    bool boot;
};

/* I/O on the local disk replica's metadata (KMR_EFFECT_STORE) has completed. */
struct kmr_event_replica {
    bool ok;
    struct kmr_replica state; /* the local replica after the request */
};

/* An image that QEMU has open was tampered with, or is back in its place. */
struct kmr_event_damage {
    enum kmr_damage kind;
};

/* The local replica is to become the only current one. */
struct kmr_event_force_boot {
    struct kmr_override override;
    bool keep_others; /* Nobody has consented to overwrite another replica. */
};

/* The comparison of the guest's network on both nodes has a new result. */
struct kmr_event_network {
    enum kmr_network_move move;
    enum kmr_network_move spare_move; /* the same for the spare's node */
    bool down; /* This node has lost a network of the guest. */
};

/* A node's read-only images compare differently. `reason` is about ours. */
struct kmr_event_read_only {
    enum kmr_read_only local;
    enum kmr_read_only peers[KMR_PEERS_MAX]; /* as in the pair's peers */
};

struct kmr_event {
    enum kmr_event_type type;
    uint64_t now_ms; /* the monotonic time */
    /* An unused UUID, in case the step needs one: the core has no entropy. */
    char fresh[KMR_UUID_MAX];
    char reason[KMR_REASON_MAX]; /* the cause, for logs and status, or "" */

    /* Only the member that is named after `type` is valid. */
    union {
        struct kmr_event_place place;
        struct kmr_event_paxos paxos;
        struct kmr_event_cluster cluster;
        struct kmr_event_peer peer;
        struct kmr_event_health health;
        struct kmr_event_fenced fenced;
        struct kmr_event_start start;
        struct kmr_event_promote promote;
        struct kmr_event_stop demote;
        struct kmr_event_stop stop;
        struct kmr_event_drain drain;
        struct kmr_event_handover_timeout handover_timeout;
        struct kmr_event_migrate_to migrate_to;
        struct kmr_event_record record;
        struct kmr_event_dead dead;
        struct kmr_event_frozen frozen;
        struct kmr_event_invite invite;
        struct kmr_event_invite_reply invite_reply; /* READY and REFUSED */
        struct kmr_event_drop drop;
        struct kmr_event_suspend suspend;
        struct kmr_move_request move;
        struct kmr_event_spare spare; /* JOIN and DISMISS */
        struct kmr_event_adopt adopt;
        struct kmr_event_unmanaged unmanaged;
        struct kmr_event_done done;
        struct kmr_event_progress progress;
        struct kmr_event_engine engine;
        struct kmr_event_guest guest;
        struct kmr_event_off_verdict off_verdict;
        struct kmr_event_replica replica;
        struct kmr_event_damage damage;
        struct kmr_event_force_boot force_boot;
        struct kmr_override force_quorum;
        struct kmr_event_network network;
        struct kmr_event_read_only read_only;
        struct kmr_side_sample sample; /* `reason` names unreachable storage. */
        struct kmr_event_probed probed;
    };
};

/* An initializer that names no member of the union zeroes only the first. */
_Static_assert(offsetof(struct kmr_event, place) +
                       sizeof(struct kmr_event_place) ==
                   sizeof(struct kmr_event),
               "the first member of the union must be the largest");

#endif
