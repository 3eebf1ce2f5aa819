/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_CONSENSUS_H
#define KMR_CORE_CONSENSUS_H

/*
 * Consensus on a VM's ownership record (R3; docs/design/ownership.md).
 *
 * The record names the QEMU that may run the guest, so all nodes must agree on
 * it. Each change makes a new version of the record, a "generation".
 *
 * Each generation of the record is one instance of single-decree Paxos (Leslie
 * Lamport, "Paxos Made Simple", ACM SIGACT News 32(4), 2001). Every kemarid is
 * a proposer and a learner. The acceptors of generation G + 1 are the "voters"
 * that record G names; the first record needs a majority of corosync's node
 * list. A chosen value is called "decided".
 *
 * The two-voter exception: a majority of two acceptors tolerates no failure. So
 * one of two acceptors is a quorum by itself, in both phases, if:
 *
 * 1. its peer is confirmed fenced, and has sent nothing since;
 * 2. since this kemarid started, the peer has answered one of its ballots,
 *    and had accepted nothing that this acceptor has not; and
 * 3. the value removes the peer from the voters, or was accepted before.
 *
 * Quorums then no longer intersect, and these conditions take the place of
 * that. By 1, the peer is not choosing a value now. By 2, it has not chosen one
 * alone while this node was down. By 3, it cannot vote with stale state after
 * the new value. The exception is not part of Paxos; tests/model checks it.
 *
 * The functions do no I/O. They append to `out`, which the caller zeroes first.
 * `fresh` is an unused UUID, and `now_ms` is the monotonic time.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/ballot_timeout.h"
#include "core/ownership_record.h"

#define KMR_RECENT_MAX 32u /* messages kept to detect duplicates */
#define KMR_TALLY_MAX 32   /* nodes that answer a ballot */
/* The first record waits this long for the promises of all online nodes. */
#define KMR_GATHER_MS 300u
/* The backoff after a failed ballot doubles within this range. */
#define KMR_BALLOT_MIN_MS 5u
#define KMR_BALLOT_MAX_MS 1000u
#define KMR_PROBES_MAX 5u /* ballots before a probe gives up */

/*
 * A proposal number, ordered by round and then by ID. The ID is new for each
 * attempt, so no ballot is reused even after a crash. Round 0 means "none".
 */
struct kmr_ballot {
    uint32_t round;
    char id[KMR_UUID_MAX];
};

#define KMR_PAXOS_KINDS(X)                                      \
    X(PREPARE, "prepare")   /* phase 1a */                      \
    X(PROMISE, "promise")   /* phase 1b */                      \
    X(REJECT, "reject")     /* A higher ballot was promised. */ \
    X(ACCEPT, "accept")     /* phase 2a */                      \
    X(ACCEPTED, "accepted") /* phase 2b */                      \
    X(DECIDED, "decided")   /* A value was chosen. */

enum kmr_paxos_kind {
#define X(name, text) KMR_PAXOS_##name,
    KMR_PAXOS_KINDS(X)
#undef X
        KMR_PAXOS_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_paxos_text(enum kmr_paxos_kind kind);

/* A Paxos message. All messages are broadcast. */
struct kmr_paxos {
    enum kmr_paxos_kind kind;
    uint64_t generation; /* the Paxos instance */
    /* `other` is the accepted ballot in PROMISE, and the promised one in
     * REJECT. */
    struct kmr_ballot ballot, other;
    char id[KMR_UUID_MAX]; /* PROMISE, ACCEPTED: the sender's state file */
    uint64_t writes;       /* the number of writes to that file */
    /* PREPARE has `base`, the proposer's last decided record. PROMISE, ACCEPT
     * and DECIDED have a `value`. */
    struct kmr_record base, value;
    /* PREPARE has the last known `writes` of each voter of `base`. */
    uint64_t seen[KMR_VOTERS_MAX];
    uint64_t checksum; /* set by the decoder, or 0; not sent */
};

/* The knowledge about another node. It must not survive a restart. */
struct kmr_consensus_peer {
    char node[KMR_NODE_MAX];
    char id[KMR_UUID_MAX]; /* the ID of its state file */
    uint64_t writes;       /* the last known number of writes to that file */
    bool exchanged;        /* condition 2 of the two-voter exception */
    bool fenced;           /* condition 1 of the two-voter exception */
    bool foreign;          /* Its record is unrelated to ours (lineage.h). */
};

enum kmr_proposer {
    KMR_PROPOSER_IDLE,
    KMR_PROPOSER_PREPARING,
    KMR_PROPOSER_ACCEPTING,
    KMR_PROPOSER_WAITING /* backing off before the next ballot */
};

struct kmr_consensus {
    char node[KMR_NODE_MAX];

    /* The learner's and acceptor's state is stored in the state file. */
    struct kmr_record record; /* the latest decided record */
    char id[KMR_UUID_MAX];    /* the state file's ID, or "" before any write */
    uint64_t writes;          /* counts its writes, to detect a restored copy */
    bool lost;                /* A state file existed, but was unusable. */
    struct kmr_ballot promised, accepted; /* for the next generation */
    struct kmr_record value; /* the value of the ballot `accepted` */

    unsigned set_aside; /* counts the calls of kmr_consensus_start_over() */

    /* The proposer's state is volatile. */
    enum kmr_proposer proposer;
    bool probing;               /* See kmr_consensus_probe(). */
    struct kmr_record desired;  /* this node's own value */
    struct kmr_record proposal; /* the value of the current ballot */
    struct kmr_ballot ballot, highest_accepted;
    struct kmr_voter tally[KMR_TALLY_MAX]; /* the replies in this phase */
    unsigned tally_count;
    unsigned attempts;
    uint32_t highest_round;
    uint64_t began_ms, deadline_ms;
    struct kmr_ballot_timeout timeout;

    /* This ring holds the checksums of handled messages. Each message may
     * arrive twice: through corosync, and as a datagram. */
    uint64_t recent[KMR_RECENT_MAX];
    unsigned recent_next;

    unsigned nodes;  /* the size of corosync's node list, or 0 if unknown */
    unsigned online; /* kemarids in the group, ours included */
    struct kmr_consensus_peer peers[KMR_TALLY_MAX];
};

#define KMR_CONSENSUS_OUT_MAX 3

/* The messages to send, and the other results of a call. */
struct kmr_consensus_out {
    unsigned count;
    struct kmr_paxos list[KMR_CONSENSUS_OUT_MAX];
    /* A durable message may be sent only after the state file is on disk. If
     * that write fails, it must never be sent. */
    bool durable[KMR_CONSENSUS_OUT_MAX];
    bool decided; /* A newer record was learned. */
    bool persist; /* The state file must be written. */
};

/* Initializes the state of the local node `node`, without a record. */
void kmr_consensus_init(struct kmr_consensus *self, const char *node);

/* Returns true if this node is an acceptor for the next generation. */
bool kmr_consensus_is_voter(const struct kmr_consensus *self);

/*
 * Proposes `wanted` for the next generation, and retries until some value is
 * decided. If a ballot is in progress, `wanted` applies from the next one.
 */
void kmr_consensus_claim(struct kmr_consensus *self,
                         const struct kmr_record *wanted, uint64_t now_ms,
                         const char *fresh, struct kmr_consensus_out *out);

/*
 * Runs a ballot without a value of its own. That establishes condition 2, and
 * completes any value that was already accepted. Does nothing during a claim.
 */
void kmr_consensus_probe(struct kmr_consensus *self, uint64_t now_ms,
                         const char *fresh, struct kmr_consensus_out *out);

/* A forced record skips more generations than a partition could decide. */
#define KMR_FORCED_GENERATIONS 1000000u

/* When and where an operator overrides the record. */
struct kmr_override {
    uint32_t wall_s; /* seconds since 1970 */
    uint32_t nodeid; /* corosync's ID of this node */
};

/*
 * Installs `wanted` without consensus, with this node as its only voter. Of two
 * overrides that know nothing of each other, the later one gets the higher
 * generation.
 */
void kmr_consensus_force(struct kmr_consensus *self,
                         const struct kmr_record *wanted,
                         struct kmr_override override, const char *fresh,
                         struct kmr_consensus_out *out);

/*
 * Returns true if the record may be a forced one. Unlike a decided record, that
 * need not be on any disk yet.
 */
bool kmr_consensus_may_be_forced(const struct kmr_consensus *self);

/* Returns the other of two voters if condition 2 is not met yet, or NULL. */
const struct kmr_voter *kmr_consensus_unprobed_peer(
    const struct kmr_consensus *self);

/* Makes the next ballot due at once. Call it when a node joins or is fenced. */
void kmr_consensus_retry_now(struct kmr_consensus *self, uint64_t now_ms);

/* Handles a message from `node`, which may be the local node. */
void kmr_consensus_receive(struct kmr_consensus *self, const char *node,
                           const struct kmr_paxos *msg, uint64_t now_ms,
                           const char *fresh, struct kmr_consensus_out *out);

/* Handles a timeout or the end of a backoff, if one is due. */
void kmr_consensus_tick(struct kmr_consensus *self, uint64_t now_ms,
                        const char *fresh, struct kmr_consensus_out *out);

/* Returns the time for the next kmr_consensus_tick(), or 0 for none. */
uint64_t kmr_consensus_deadline(const struct kmr_consensus *self);

/* Learns the decided record from `node`, unless it is unrelated to ours. `id`
 * names that node's state file, or is "". */
void kmr_consensus_learn(struct kmr_consensus *self, const char *node,
                         const struct kmr_record *record, const char *id,
                         const char *fresh, struct kmr_consensus_out *out);

/*
 * R11: forgets the record and the votes, and learns the unrelated `record`. The
 * node takes a new ID, as after the loss of its state file, unless `record` may
 * be a successor of its own.
 */
void kmr_consensus_start_over(struct kmr_consensus *self,
                              const struct kmr_record *record,
                              const char *fresh, struct kmr_consensus_out *out);

/* Records that the last known boot of `node` is confirmed fenced. */
void kmr_consensus_fenced(struct kmr_consensus *self, const char *node);

/* Returns the other of two voters if conditions 1 and 2 are met, or NULL. */
const struct kmr_voter *kmr_consensus_fenced_peer(
    const struct kmr_consensus *self);

/* Returns the state file ID that `node` reported last. It is "" if that
 * is unknown, or if the node is foreign. */
const char *kmr_consensus_id_of(const struct kmr_consensus *self,
                                const char *node);

#endif
