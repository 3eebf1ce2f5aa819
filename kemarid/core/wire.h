/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_WIRE_H
#define KMR_CORE_WIRE_H

/*
 * The messages between the kemarids, and their encoding. Integers are
 * big-endian. Every length and count from a peer is checked before it is used.
 *
 *   message: u32 magic "KMRD", u16 version, u16 type, u32 total length,
 *            u16 newest version of the sender, str node, u64 boot ID, body
 *   str:     u16 length, bytes without a NUL
 *   blob:    u32 length, bytes
 *   part:    u32 length, fields
 *
 * Versioning: version N may only append fields to a part or to the body, under
 * `if (walk->version >= N)` in wire.c. A kemarid sends the newest version that
 * all members support (kmr_group_wire_version()). A newer message may still be
 * in flight when an older kemarid joins, so the decoder skips the unknown end
 * of each part.
 *
 * A "pair" is one VM with its primary and standby QEMU. An "instance" is one
 * such QEMU, and the "owner" is the one that runs the guest.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/health.h"
#include "core/nodefence.h"
#include "core/pair.h"
#include "core/release.h"
#include "core/transport.h"
#include "core/verify.h"

#define KMR_WIRE_MAGIC 0x4b4d5244u
#define KMR_WIRE_OLDEST 20 /* the version of Kemari 0.3 */
#define KMR_WIRE_IMAGES 21 /* the first that reports on changed images */
#define KMR_WIRE_VERSION 21
#define KMR_WIRE_MAX (512u * 1024)       /* bytes of a message */
#define KMR_WIRE_XML_MAX (384u * 1024)   /* bytes of an XML */
#define KMR_WIRE_INPUT_MAX (64u * 1024)  /* bytes of frames */
#define KMR_WIRE_DOCTOR_MAX (32u * 1024) /* bytes of a node's findings */
#define KMR_WIRE_TASK_MAX (256u * 1024)  /* bytes of a task or its result */
#define KMR_WIRE_PAIRS_MAX 32            /* pairs in one STATUS */
#define KMR_WIRE_HEADER 12               /* bytes through the total length */

/*
 * The position of a type is its number on the wire, so only append. The types
 * from PAXOS to TAKEOVER carry the effects of the same names (effect.h).
 */
#define KMR_MSGS(X)                                                            \
    X(STATUS, "status") /* the status of the sender's pairs */                 \
    X(PAXOS, "paxos")                                                          \
    X(DEATH, "death")                                                          \
    X(FROZEN, "frozen")                                                        \
    X(INVITE, "invite")                                                        \
    X(READY, "ready")                                                          \
    X(REFUSE, "refuse")                                                        \
    X(DROP, "drop")                                                            \
    X(HANDOVER, "handover")                                                    \
    X(TAKEOVER, "takeover")                                                    \
    X(UNUSED, "unused") /* It keeps the numbers of the rest. */                \
    X(FENCE, "fence")   /* a step of the protocol in nodefence.h */            \
    X(INPUT, "input")   /* frames that arrived for a dead QEMU's guest */      \
    X(HEALTH, "health") /* the hardware health of the sender */                \
    X(MOVING, "moving") /* the announcement of a move (health.h) */            \
    X(DOCTOR_REQUEST, "doctor-request") /* for `kemarictl doctor` */           \
    X(DOCTOR_REPLY, "doctor-reply")     /* a node's findings */                \
    X(VERIFY, "verify")                 /* for the primary `id` */             \
    X(SUSPEND, "suspend")               /* see suspension.h */                 \
    X(TASK_REQUEST, "task-request")     /* for all nodes */                    \
    X(TASK_REPLY, "task-reply")         /* a node's result of the task `id` */ \
    X(MOVE, "move")                     /* see move.h */                       \
    X(JOIN, "join")                     /* see effect.h */                     \
    X(DISMISS, "dismiss")               /* likewise */

enum kmr_msg_type {
#define X(name, text) KMR_MSG_##name,
    KMR_MSGS(X)
#undef X
        KMR_MSG_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_msg_text(enum kmr_msg_type type);

/*
 * Returns true if a type also travels by UDP, because corosync blocks while a
 * node is failing. Its receiver must tolerate duplicates and any order.
 */
static inline bool kmr_msg_is_urgent(enum kmr_msg_type type)
{
    return type == KMR_MSG_PAXOS || type == KMR_MSG_JOIN ||
           type == KMR_MSG_READY;
}

struct kmr_quantiles {
    uint64_t p50, p95, p99, max;
};

/* Whether kemari-mced monitors the node's hardware. */
#define KMR_MCED_STATES(X)      \
    X(NONE, "no kemari-mced")   \
    X(CONNECTED, "watched")     \
    X(NO_SOURCES, "no sources") \
    X(EXITED, "kemari-mced has exited")
enum kmr_mced {
#define X(name, text) KMR_MCED_##name,
    KMR_MCED_STATES(X)
#undef X
        KMR_MCED_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_mced_text(enum kmr_mced mced);

#define KMR_HEALTH_LOG_MAX 16 /* reports and decisions that are shown */
#define KMR_SCOPE_MAX 64
#define KMR_SOURCES_MAX 4096 /* with the NUL */

/* A report of kemari-mced, or a resulting decision with the scope "pair:VM". */
struct kmr_health_log_entry {
    uint64_t time_us;       /* since 1970 */
    uint8_t verdict, color; /* enum kmr_verdict, enum kmr_color */
    char scope[KMR_SCOPE_MAX];
    char reason[KMR_REASON_MAX];
};

/* The body of a HEALTH message. */
struct kmr_node_health {
    uint8_t mced, color; /* enum kmr_mced, enum kmr_color */
    char reason[KMR_REASON_MAX];
    uint64_t lost;                 /* records that the kernel dropped */
    uint64_t reports, moves;       /* since its kemarid was started */
    uint64_t memory_failures;      /* MEMORY_FAILURE events of its QEMUs */
    char sources[KMR_SOURCES_MAX]; /* JSON, {"NAME": "ok" or why not} */
    uint8_t count;
    struct kmr_health_log_entry log[KMR_HEALTH_LOG_MAX]; /* the newest last */
    char replication_address[KMR_NODE_MAX];
};

#define KMR_RESOURCE_MAX 128 /* with the NUL */

/* One node's status of one VM, in a STATUS message. */
struct kmr_pair_status {
    char vm[KMR_VM_MAX];
    uint8_t phase, want; /* enum kmr_phase, enum kmr_want */
    char instance[KMR_UUID_MAX];
    char reason[KMR_REASON_MAX];
    uint8_t reason_code; /* enum kmr_reason_code */
    struct kmr_wait wait;
    struct kmr_record record;
    char voter[KMR_UUID_MAX]; /* the id of its state file, or "" */
    bool unmanaged;           /* An unmanaged domain has the VM's name. */
    uint32_t progress;        /* percent */
    uint32_t left_s;          /* of the synchronization, or 0 */
    uint32_t throttle;        /* percent of time the guest is held */
    /* when the owner entered this state (wall clock), or 0 */
    uint64_t since_us;
    uint64_t checkpoints, lag_ms; /* Lag is the time since the last commit. */
    struct kmr_replica replica;
    /* Each checkpoint pauses the guest, and then awaits its acknowledgment. */
    struct kmr_quantiles freeze_us, ack_us;
    struct kmr_disk_list disks; /* replicated disks */
    struct kmr_network_report network;
    struct kmr_verify_status verify;
    /* of the stream that it sends */
    struct kmr_transport_status transport;
    struct kmr_stream_load stream;
    struct kmr_stream_cost cost;
    uint32_t suspended_s;          /* the rest of a suspension */
    struct kmr_binary binary;      /* of its QEMU */
    bool draining;                 /* A stop is planned. */
    uint32_t memory_mib, disk_mib; /* see struct kmr_demand */
    bool no_space;                 /* likewise */
    struct kmr_spare_status spare;
    struct kmr_network_report spare_network; /* the owner's, toward the spare */
    char resource[KMR_RESOURCE_MAX];         /* its ID in Pacemaker, or "" */
    bool abstains; /* It cannot write its state file. */
    struct kmr_side_report side;
    char run_state[24]; /* of its guest (KMR_RUN_STATES), or "" */
};

/* A decoded message. walk_body() in wire.c shows the members of each type. */
struct kmr_msg {
    enum kmr_msg_type type;
    uint16_t version;        /* When encoding, 0 means KMR_WIRE_VERSION. */
    uint16_t latest;         /* the sender's newest version; wire.c sets it */
    char node[KMR_NODE_MAX]; /* sender */
    uint64_t boot;           /* the sender's boot ID */
    char vm[KMR_VM_MAX];
    char id[KMR_UUID_MAX];     /* the instance or fencing request concerned */
    char peer[KMR_UUID_MAX];   /* INVITE: the inviting owner */
    char target[KMR_NODE_MAX]; /* the node to invite or to fence */
    uint64_t generation;
    struct kmr_paxos paxos;
    char reason[KMR_REASON_MAX];
    char address[KMR_NODE_MAX]; /* READY: "tcp:ADDR:PORT" */
    uint32_t staging_mib;       /* READY: the sender's staging memory */
    uint32_t link_mbit;         /* READY: the speed of its NIC, or 0 */
    bool compares_ram;          /* READY: see memory_keeper.h */
    uint8_t sync_channels;      /* INVITE, READY: 0 means 1 */
    /* This is the domain XML in INVITE, Ethernet frames in INPUT, and JSON in
     * DOCTOR_REPLY and TASK_*. The message does not own it. */
    const char *blob;
    uint32_t blob_len;
    bool secret;   /* It is never sent unencrypted. This is not on the wire. */
    bool moving;   /* INVITE: for a migration */
    bool spare;    /* INVITE: as a spare */
    bool postcopy; /* INVITE: by post-copy */
    uint8_t reason_code;          /* enum kmr_reason_code */
    uint16_t release;             /* INVITE: the standby's QEMU release */
    bool previous_build;          /* INVITE: see kmr_release_falls_back() */
    struct kmr_releases releases; /* STATUS: those of the sender */
    struct kmr_load load;         /* STATUS: the sender's */
    /* FENCE uses these, and `target`, `id` and `reason`. */
    enum kmr_fence_step step;
    enum kmr_fence_action action;
    uint64_t target_boot;
    uint32_t settle_ms;
    struct kmr_verify_request verify;
    struct kmr_move_request move;
    uint32_t suspend_s; /* SUSPEND: the duration, or 0 to resume */
    bool last;          /* STATUS: this is the last message of the report. */
    uint16_t count;
    struct kmr_pair_status *pairs;  /* room for KMR_WIRE_PAIRS_MAX */
    struct kmr_node_health *health; /* HEALTH: room for one */
};

/*
 * Encodes `msg` into `buf`. Returns the length in bytes, or 0 if the message
 * does not fit or has an invalid field.
 */
size_t kmr_wire_encode(const struct kmr_msg *msg, uint8_t *buf, size_t size);

/*
 * Decodes and validates a message. Returns false if it is malformed or too
 * old. The caller sets `msg->pairs` and `msg->health` first; a
 * message that needs one of them is rejected if it is NULL. `msg->blob` points
 * into `buf`.
 */
bool kmr_wire_decode(const uint8_t *buf, size_t len, struct kmr_msg *msg);

/*
 * Returns true for a message that is refused for its version. `ret` then gets
 * only the header, which is the same in all versions.
 */
bool kmr_wire_is_too_old(const uint8_t *buf, size_t len, struct kmr_msg *ret);

#endif
