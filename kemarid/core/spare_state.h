/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_SPARE_STATE_H
#define KMR_CORE_SPARE_STATE_H

/*
 * The data about a VM's spare: a third QEMU that keeps a nearly current copy of
 * the guest, and so can become its standby at once. The primary sends it that
 * copy over the "feed". A spare is in no ownership record, and can neither take
 * over nor boot. See docs/design/spare.md.
 */

#include "core/ownership_record.h"
#include "core/text.h"

/* The engine's states of the feed. the QAPI schema explains them. */
#define KMR_FEED_STATES(X)          \
    X(NONE, "none")                 \
    X(CONNECTING, "connecting")     \
    X(COPYING, "copying")           \
    X(FOLLOWING, "following")       \
    X(DISCONNECTED, "disconnected") \
    X(REFUSED, "refused")           \
    X(LISTENING, "listening")       \
    X(FAILED, "failed")

enum kmr_feed_state {
#define X(name, text) KMR_FEED_##name,
    KMR_FEED_STATES(X)
#undef X
};

/* The feed, as a query of the local engine has shown it. */
struct kmr_feed {
    enum kmr_feed_state state;
    char id[KMR_UUID_MAX]; /* the spare for which it logs changes, or "" */
    char reason[KMR_REASON_MAX];
    uint64_t total, pending, sent; /* bytes */
    uint64_t rounds, round_ms, lag_ms;
};

/* Returns true if the primary is connected or connecting to its spare. */
static inline bool kmr_feed_is_open(const struct kmr_feed *feed)
{
    return feed->state == KMR_FEED_CONNECTING ||
           feed->state == KMR_FEED_COPYING || feed->state == KMR_FEED_FOLLOWING;
}

/* In these two tables, a position is a number on the wire. */
#define KMR_SPARE_STAGES(X)                                               \
    X(NONE, "none")                                                       \
    X(INVITED, "starting") /* Its node has not reported it yet. */        \
    X(COPYING, "copying")  /* The first round is incomplete. */           \
    X(FOLLOWING, "following")                                             \
    X(SWITCHING, "switching") /* It gets ready to replace the standby. */ \
    X(JOINING, "joining")     /* It is the owner's new standby. */

#define KMR_SPARE_OBSTACLES(X)                                            \
    X(NONE, "none")                                                       \
    X(NO_NODE, "no-node")                                                 \
    X(UNSUPPORTED, "unsupported") /* A node could take only a standby. */ \
    X(SLOW, "slow")               /* The spare does not catch up. */      \
    X(FAILED, "failed") /* Several spares, or a switch, have failed. */

enum kmr_spare_stage {
#define X(name, text) KMR_SPARE_##name,
    KMR_SPARE_STAGES(X)
#undef X
        KMR_SPARE_STAGE_COUNT
};

enum kmr_spare_obstacle {
#define X(name, text) KMR_OBSTACLE_##name,
    KMR_SPARE_OBSTACLES(X)
#undef X
        KMR_OBSTACLE_COUNT
};

/* These return the texts from the tables above, as static strings. */
const char *kmr_spare_stage_text(enum kmr_spare_stage stage);
const char *kmr_spare_obstacle_text(enum kmr_spare_obstacle obstacle);

/* The spare that an owner has chosen. Its standby keeps a copy of this. */
struct kmr_spare_choice {
    uint8_t stage; /* enum kmr_spare_stage */
    char id[KMR_UUID_MAX];
    char node[KMR_NODE_MAX]; /* "" until a restarted kemarid has found it */
};

/* This is part of each node's status of the VM. */
struct kmr_spare_status {
    /* The spare's node sets these. */
    bool is_local;
    char source[KMR_UUID_MAX]; /* the primary for which it listens, or "" */
    char address[KMR_NODE_MAX];

    /* The owner sets these. */
    struct kmr_spare_choice choice;
    bool permanent, connected;
    uint8_t percent;  /* of the first round */
    uint8_t obstacle; /* enum kmr_spare_obstacle */
    uint32_t failures;
    uint64_t lag_ms;
    uint64_t gap_ms; /* the expected time without a standby in a move */
    char reason[KMR_REASON_MAX];
};

/*
 * A request to replace one of the VM's QEMUs (move.h). Without `id` it is a
 * drain, which concerns any QEMU on the node.
 */
struct kmr_move_request {
    char from[KMR_NODE_MAX];
    char id[KMR_UUID_MAX];
    char to[KMR_NODE_MAX]; /* the node for the new standby, or "" for any */
    bool cancel; /* This ends the request with the same `from` and `id`. */
};

enum kmr_move_cause {
    KMR_MOVE_NONE,
    KMR_MOVE_REQUESTED,
    KMR_MOVE_HEALTH, /* The standby's node is yellow or red. */
    KMR_MOVE_UNFIT   /* It lacks the guest's network or storage. */
};

struct kmr_move {
    enum kmr_move_cause cause;
    struct kmr_move_request request; /* It stays when the cause has ended. */
    uint64_t until_ms;               /* when a request expires */
    uint64_t linger_ms; /* Until then, its spare is kept for a repetition. */
    uint64_t rest_ms;   /* Until then, kemarid begins no move by itself. */
    uint64_t fit_ms;    /* when the standby was last fit for a handover */
};

struct kmr_spare {
    bool permanent; /* the VM's setting */
    bool is_local;  /* The local QEMU is the spare. */
    bool listens;   /* It accepts a feed from the pair's `peer`. */
    bool caught_up; /* Its owner reports that the first round is complete. */
    bool is_dying;  /* It was killed as a spare. */
    struct kmr_feed feed;
    struct kmr_spare_choice choice;
    uint64_t alive_ms; /* when it last advanced, or a source was last online */
    uint64_t due_ms;   /* the earliest timer; see kmr_step_has_reached() */

    /* Only the owner uses these. */
    bool hurried;           /* The feed's rounds follow each other closely. */
    bool prepared;          /* While SWITCHING, it has answered with READY. */
    bool wants_node;        /* It only waits for a PLACE event. */
    uint64_t tries;         /* the rounds since the first query in that hurry */
    bool counts_tries;      /* That query has been answered. */
    uint64_t round_seen_ms; /* when a query last showed a further try */
    uint64_t command_ms;    /* when the last command about the feed was sent */
    uint64_t join_ms, dismiss_ms; /* when these messages may be repeated */
    uint64_t retry_ms;            /* the earliest next invitation */
    uint64_t behind_ms; /* when the VM last had no spare that followed it */
    unsigned failures;
    char failed_node[KMR_NODE_MAX], failure[KMR_REASON_MAX];
    enum kmr_spare_obstacle obstacle;
    char reason[KMR_REASON_MAX]; /* explains that, or any other delay */
};

#endif
