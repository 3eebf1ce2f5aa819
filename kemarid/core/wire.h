/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_WIRE_H
#define KMR_CORE_WIRE_H

/*
 * Messages between the kemarids. Big-endian, versioned; every length and
 * count from the peer is checked before it is used.
 *
 *   u32 magic "KMRD", u16 version, u16 type, u32 length (all of it),
 *   u16 latest (version that the sender knows), str node, u64 boot,
 *   then the body of its type
 *   (str: u16 length, bytes without NUL; blob: u32 length, bytes; part: u32
 *   length, what belongs together)
 *
 * How it grows: what version N adds stands at the end of a part or of the body,
 * in wire.c behind `if (walk->version >= N)`. A kemarid writes the lowest
 * version of those that are in the group (core/group.h), so that nobody gets
 * what he doesn't know. A message that was under way when an older one joined
 * is read all the same: what it does not know of each part is skipped.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/health.h"
#include "core/nodefence.h"
#include "core/pair.h"
#include "core/verify.h"

#define KMR_WIRE_MAGIC 0x4b4d5244u
#define KMR_WIRE_OLDEST 10 /* every later kemarid must understand it */
#define KMR_WIRE_VERSION 13
#define KMR_WIRE_MAX (512u * 1024)       /* bytes of a message */
#define KMR_WIRE_XML_MAX (384u * 1024)   /* bytes of an XML */
#define KMR_WIRE_INPUT_MAX (64u * 1024)  /* bytes of frames */
#define KMR_WIRE_DOCTOR_MAX (32u * 1024) /* bytes of what a node found */
#define KMR_WIRE_PAIRS_MAX 32            /* pairs in one STATUS */
#define KMR_WIRE_HEADER 12

/* Add at the end only: the place is the number on the wire. The same for the
 * phases of core/pair.h, which STATUS has. */
#define KMR_MSGS(X)                                                            \
    X(STATUS, "status") /* pairs of the sender; `last`: the end */             \
    X(PAXOS, "paxos")   /* consensus.h */                                      \
    X(DEATH, "death")                                                          \
    X(FROZEN, "frozen")                                                        \
    X(INVITE, "invite")                                                        \
    X(READY, "ready")                                                          \
    X(REFUSE, "refuse")                                                        \
    X(DROP, "drop")                                                            \
    X(HANDOVER, "handover")                                                    \
    X(TAKEOVER, "takeover")                                                    \
    X(EVENT, "event") /* a transition, for `kemarictl events`; of the node's \
                       * health, if `vm` is empty */ \
    X(FENCE, "fence") /* a step of a node's fencing, see nodefence.h */        \
    X(INPUT, "input") /* frames for a guest whose QEMU is no more */           \
    X(HEALTH, "health") /* of the sender's node */                             \
    X(MOVING, "moving") /* the sender is about to give up a guest for its \
                         * node's health: health.h */    \
    X(DOCTOR_REQUEST, "examine") /* each is to look at its node */             \
    X(DOCTOR_REPLY, "found")     /* the answer to EXAMINE */                   \
    X(VERIFY, "verify")          /* for the primary `id`; since version 12 */

enum kmr_msg_type {
#define X(name, text) KMR_MSG_##name,
    KMR_MSGS(X)
#undef X
        KMR_MSG_COUNT
};
const char *kmr_msg_text(enum kmr_msg_type type);

struct kmr_quantiles {
    uint64_t p50, p95, p99, max;
};

/* Is the node's hardware watched? */
#define KMR_MCED_STATES(X)      \
    X(NONE, "no kemari-mced")   \
    X(CONNECTED, "watched")     \
    X(NO_SOURCES, "no sources") \
    X(EXITED, "kemari-mced has ended")
enum kmr_mced {
#define X(name, text) KMR_MCED_##name,
    KMR_MCED_STATES(X)
#undef X
        KMR_MCED_COUNT
};
const char *kmr_mced_text(enum kmr_mced mced);

#define KMR_HEALTH_LOG_MAX 16 /* reports and decisions that are shown */
#define KMR_SCOPE_MAX 64
#define KMR_SOURCES_MAX 4096 /* with the NUL */

/* One report of a kemari-mced, or what was decided then: scope pair:VM. */
struct kmr_health_log_entry {
    uint64_t time_us; /* since 1970 */
    uint8_t verdict, color;
    char scope[KMR_SCOPE_MAX];
    char reason[KMR_REASON_MAX];
};

/* What one node says of its hardware. */
struct kmr_node_health {
    uint8_t mced, color;
    char reason[KMR_REASON_MAX];
    uint64_t lost;                 /* records that the kernel dropped */
    uint64_t reports, moves;       /* since its kemarid was started */
    uint64_t memory_failures;      /* of QEMUs, as libvirt says */
    char sources[KMR_SOURCES_MAX]; /* JSON, {"NAME": "ok" or why not} */
    uint8_t count;
    struct kmr_health_log_entry log[KMR_HEALTH_LOG_MAX]; /* the newest last */
    char replication_address[KMR_NODE_MAX];              /* since version 12 */
};

/* What one node says of one pair. */
struct kmr_pair_status {
    char vm[KMR_VM_MAX];
    uint8_t phase, want;
    char instance[KMR_UUID_MAX];
    char reason[KMR_REASON_MAX];
    uint8_t reason_code; /* enum kmr_reason_code; since version 13 */
    struct kmr_record record;
    char voter[KMR_UUID_MAX]; /* the id of its state file, or "" */
    bool unmanaged;           /* a domain of this name is there, not ours */
    uint32_t progress;        /* percent */
    uint32_t throttle;        /* percent of time the guest is held */
    /* when the owner entered this state (wall clock), or 0 */
    uint64_t since_us;
    uint64_t checkpoints, lag_ms;
    struct kmr_replica replica; /* since version 12 */
    struct kmr_quantiles freeze_us, ack_us;
    struct kmr_disk_list disks;      /* own ones; since version 11 */
    struct kmr_net_report network;   /* since version 12 */
    struct kmr_verify_status verify; /* since version 12 */
};

struct kmr_msg {
    enum kmr_msg_type type;
    uint16_t version; /* of this message; 0: send it in the latest version */
    uint16_t latest;  /* the sender's newest version; wire.c sets it */
    char node[KMR_NODE_MAX]; /* sender */
    uint64_t boot;
    char vm[KMR_VM_MAX];
    char id[KMR_UUID_MAX];
    char peer[KMR_UUID_MAX];
    char target[KMR_NODE_MAX];
    uint64_t generation;
    struct kmr_paxos paxos;
    char reason[KMR_REASON_MAX];
    char address[KMR_NODE_MAX]; /* READY: "tcp:ADDR:PORT" */
    uint32_t staging_mib;       /* READY: [overload], of the sender */
    /* INVITE: the XML, INPUT: frames (taps.c), FOUND: JSON; in the message
     * itself */
    const char *blob;
    uint32_t blob_len;
    bool moving;           /* INVITE: for a migration */
    char from[32], to[32]; /* EVENT */
    uint64_t time_us, mono_us;
    uint8_t reason_code; /* enum kmr_reason_code; since version 13 */
    /* FENCE; with target, id, reason */
    enum kmr_fence_step step;
    enum kmr_fence_action action;
    uint64_t target_boot;
    uint32_t settle_ms;
    struct kmr_verify_request verify;
    bool last; /* STATUS */
    uint16_t count;
    struct kmr_pair_status *pairs;  /* room for KMR_WIRE_PAIRS_MAX */
    struct kmr_node_health *health; /* HEALTH: room for one */
};

/* Bytes written, or 0: no room, or something is too long. */
size_t kmr_wire_encode(const struct kmr_msg *msg, uint8_t *buf, size_t size);

/* False: malformed, or of a version before KMR_WIRE_OLDEST. `msg->pairs` and
 * `msg->health` are to be set beforehand (a message that has no room is
 * refused); `msg->blob` points into `buf`. Names, UUIDs and enums are checked.
 */
bool kmr_wire_decode(const uint8_t *buf, size_t len, struct kmr_msg *msg);

#endif
