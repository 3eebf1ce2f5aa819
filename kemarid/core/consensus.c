/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The learner, acceptor and proposer of Paxos, by which the nodes agree on a
 * VM's ownership record: which QEMU may run the guest, and which may take over.
 * Each version of the record has a number, its generation, and is decided
 * separately. claim.c drives this file; consensus.h describes the protocol.
 *
 * Safety rules R3 and R5 are defined in docs/design/ownership.md.
 */
#include "core/consensus.h"

#include <string.h>

#include "core/consensus_peers.h"
#include "core/text.h"

#define X(name, text) text,
KMR_TEXT_OF(kmr_paxos_text, kmr_paxos_kind, KMR_PAXOS_KINDS(X))
#undef X

void kmr_consensus_init(struct kmr_consensus *self, const char *node)
{
    memset(self, 0, sizeof(*self));
    kmr_text_set(self->node, sizeof(self->node), node);
    self->online = 1;
}

/* Orders two ballots. The result is as for strcmp(). */
static int compare_ballots(const struct kmr_ballot *a,
                           const struct kmr_ballot *b)
{
    if (a->round != b->round) {
        return a->round < b->round ? -1 : 1;
    }
    return strcmp(a->id, b->id);
}

static uint64_t next_generation(const struct kmr_consensus *self)
{
    return self->record.generation + 1;
}

/* ---- Output ---- */

/*
 * Appends a message to `out`. In a full list, it replaces the last one. A
 * `durable` message is a vote, which must wait until the state file is on disk.
 */
static struct kmr_paxos *add_message(struct kmr_consensus *self,
                                     struct kmr_consensus_out *out,
                                     enum kmr_paxos_kind kind, bool durable)
{
    unsigned at =
        out->count < KMR_CONSENSUS_OUT_MAX ? out->count++ : out->count - 1;
    struct kmr_paxos *msg = &out->list[at];

    memset(msg, 0, sizeof(*msg));
    msg->kind = kind;
    msg->generation = next_generation(self);
    out->durable[at] = durable;
    return msg;
}

static void send_decided(struct kmr_consensus *self,
                         struct kmr_consensus_out *out)
{
    struct kmr_paxos *msg = add_message(self, out, KMR_PAXOS_DECIDED, false);

    msg->generation = self->record.generation;
    msg->value = self->record;
}

/* Requests a write of the state file. A new file gets the ID `fresh`. */
static void persist(struct kmr_consensus *self, const char *fresh,
                    struct kmr_consensus_out *out)
{
    if (self->id[0] == '\0') {
        kmr_text_set(self->id, sizeof(self->id), fresh);
    }
    self->writes++;
    out->persist = true;
}

/* ---- Learner ---- */

static void reset_proposer(struct kmr_consensus *self)
{
    self->proposer = KMR_PROPOSER_IDLE;
    self->probing = false;
    self->tally_count = 0;
    self->attempts = 0;
    self->deadline_ms = 0;
}

/* Merges a decided record. A newer one begins the next Paxos instance. */
static void learn(struct kmr_consensus *self, const struct kmr_record *record,
                  const char *fresh, struct kmr_consensus_out *out)
{
    bool newer;

    struct kmr_record before = self->record;

    /* The merge updates our record, and returns false if nothing changed. */
    if (!kmr_record_learn(&self->record, record, &newer)) {
        return;
    }
    persist(self, fresh, out);
    if (newer) {
        kmr_consensus_peers_prune(self, &before);
        /* The acceptor's state belonged to the instance that is decided now. */
        memset(&self->promised, 0, sizeof(self->promised));
        memset(&self->accepted, 0, sizeof(self->accepted));
        memset(&self->value, 0, sizeof(self->value));
        reset_proposer(self);
        self->timeout = (struct kmr_ballot_timeout){ 0 };
        self->highest_round = 0;
        self->lost = false;
        out->decided = true;
    }
}

void kmr_consensus_learn(struct kmr_consensus *self, const char *node,
                         const struct kmr_record *record, const char *id,
                         const char *fresh, struct kmr_consensus_out *out)
{
    struct kmr_consensus_peer *other = kmr_consensus_peers_get(self, node);
    bool related = kmr_record_is_related(&self->record, record);

    if (related) {
        learn(self, record, fresh, out);
    }
    if (other) {
        other->foreign = !related;
    }
    kmr_consensus_peers_update(self, node, id, 0);
    if (other && id[0] == '\0') {
        other->id[0] = '\0'; /* The node has no vote, or is giving it up. */
    }
}

/*
 * The old ID would relate `record` to the one that is given up. But a sole
 * voter may already be admitting that ID, and would lose its majority. Keeping
 * it is safe only for a higher generation, in which it has promised nothing.
 */
static bool keeps_id(const struct kmr_consensus *self,
                     const struct kmr_record *record)
{
    const struct kmr_voter *voter = kmr_record_voter(record, self->node);

    return record->generation > self->record.generation &&
           (record->generation >= KMR_FORCED_GENERATIONS ||
            (voter && kmr_text_equal(voter->id, self->id)));
}

void kmr_consensus_start_over(struct kmr_consensus *self,
                              const struct kmr_record *record,
                              const char *fresh, struct kmr_consensus_out *out)
{
    for (unsigned i = 0; i < KMR_TALLY_MAX; i++) {
        struct kmr_consensus_peer *peer = &self->peers[i];

        /* The next status of each node corrects this guess. */
        peer->foreign = !peer->foreign && peer->id[0] != '\0';
        peer->exchanged = false;
    }
    if (!keeps_id(self, record)) {
        self->id[0] = '\0';
        self->writes = 0;
    }
    memset(&self->record, 0, sizeof(self->record));
    self->set_aside++;
    learn(self, record, fresh, out);
}

/* ---- Acceptor ---- */

/*
 * Returns true if `msg` belongs to the open Paxos instance. A sender that lags
 * behind is sent the decided record.
 */
static bool is_current(struct kmr_consensus *self, const struct kmr_paxos *msg,
                       struct kmr_consensus_out *out)
{
    if (msg->generation < next_generation(self)) {
        send_decided(self, out);
        return false;
    }
    return msg->generation == next_generation(self);
}

/*
 * Returns true if the proposer has seen more writes of our state file than the
 * file records. Then the file is an old copy, which lacks promises. The node
 * takes a new ID, and so does not vote until a record admits it again.
 */
static bool detect_rollback(struct kmr_consensus *self,
                            const struct kmr_paxos *msg, const char *fresh,
                            struct kmr_consensus_out *out)
{
    for (unsigned i = 0; i < kmr_record_voters(&msg->base); i++) {
        const struct kmr_voter *voter = &msg->base.voters[i];

        if (kmr_consensus_is_local(self, voter->node) && self->id[0] != '\0' &&
            kmr_text_equal(voter->id, self->id) &&
            msg->seen[i] > self->writes) {
            kmr_text_set(self->id, sizeof(self->id), fresh);
            self->writes = 0;
            memset(&self->promised, 0, sizeof(self->promised));
            memset(&self->accepted, 0, sizeof(self->accepted));
            self->lost = true;
            persist(self, fresh, out);
            return true;
        }
    }
    return false;
}

static void reject(struct kmr_consensus *self, const struct kmr_ballot *ballot,
                   struct kmr_consensus_out *out)
{
    struct kmr_paxos *msg = add_message(self, out, KMR_PAXOS_REJECT, false);

    msg->ballot = *ballot;
    msg->other = self->promised;
}

/* Phase 1b: promises to accept no lower ballot. */
static void on_prepare(struct kmr_consensus *self, const struct kmr_paxos *msg,
                       const char *fresh, struct kmr_consensus_out *out)
{
    struct kmr_paxos *reply;

    /* Catch up first: `base` is the proposer's latest decided record. */
    learn(self, &msg->base, fresh, out);
    if (detect_rollback(self, msg, fresh, out) || !is_current(self, msg, out) ||
        !kmr_consensus_is_voter(self)) {
        return;
    }
    if (compare_ballots(&msg->ballot, &self->promised) < 0) {
        reject(self, &msg->ballot, out);
        return;
    }
    self->promised = msg->ballot;
    persist(self, fresh, out);
    reply = add_message(self, out, KMR_PAXOS_PROMISE, true);
    reply->ballot = self->promised;
    reply->other = self->accepted;
    reply->value = self->value;
    kmr_text_set(reply->id, sizeof(reply->id), self->id);
    reply->writes = self->writes;
}

/* Phase 2b: accepts the value, unless a higher ballot was promised. */
static void on_accept(struct kmr_consensus *self, const struct kmr_paxos *msg,
                      const char *fresh, struct kmr_consensus_out *out)
{
    struct kmr_paxos *reply;

    if (!is_current(self, msg, out) || !kmr_consensus_is_voter(self)) {
        return;
    }
    if (compare_ballots(&msg->ballot, &self->promised) < 0) {
        reject(self, &msg->ballot, out);
        return;
    }
    self->promised = self->accepted = msg->ballot;
    self->value = msg->value;
    persist(self, fresh, out);
    reply = add_message(self, out, KMR_PAXOS_ACCEPTED, true);
    reply->ballot = msg->ballot;
    kmr_text_set(reply->id, sizeof(reply->id), self->id);
    reply->writes = self->writes;
}

/* ---- Proposer ---- */

/* Phase 1a: sends PREPARE with a ballot above all that this node has seen. */
static void begin_ballot(struct kmr_consensus *self, uint64_t now_ms,
                         const char *fresh, struct kmr_consensus_out *out)
{
    struct kmr_paxos *msg;

    if (self->promised.round > self->highest_round) {
        self->highest_round = self->promised.round;
    }
    self->highest_round++;
    self->ballot.round = self->highest_round;
    kmr_text_set(self->ballot.id, sizeof(self->ballot.id), fresh);
    memset(&self->highest_accepted, 0, sizeof(self->highest_accepted));
    self->proposal = self->desired;
    self->tally_count = 0;
    self->attempts++;
    self->proposer = KMR_PROPOSER_PREPARING;
    self->began_ms = now_ms;
    self->deadline_ms = now_ms + kmr_ballot_timeout_ms(&self->timeout);
    msg = add_message(self, out, KMR_PAXOS_PREPARE, false);
    msg->ballot = self->ballot;
    msg->base = self->record;
    /* Tell each voter its last known write count, for detect_rollback(). */
    for (unsigned i = 0; i < kmr_record_voters(&self->record); i++) {
        const struct kmr_voter *voter = &self->record.voters[i];
        const struct kmr_consensus_peer *other =
            kmr_consensus_peers_find(self, voter->node);

        if (other && kmr_text_equal(other->id, voter->id)) {
            msg->seen[i] = other->writes;
        }
    }
}

/*
 * Schedules the next ballot, with a randomized exponential backoff against
 * dueling proposers. The UUID `fresh` is the source of randomness.
 */
static void back_off(struct kmr_consensus *self, uint64_t now_ms,
                     uint64_t extra_ms, const char *fresh)
{
    uint64_t span_ms = KMR_BALLOT_MIN_MS;
    uint64_t jitter = 0;

    for (unsigned i = 1; i < self->attempts && span_ms < KMR_BALLOT_MAX_MS;
         i++) {
        span_ms *= 2;
    }
    span_ms += extra_ms;
    for (const char *at = fresh; *at != '\0'; at++) {
        jitter = jitter * 31 + (unsigned char)*at;
    }
    self->proposer = KMR_PROPOSER_WAITING;
    self->deadline_ms = now_ms + KMR_BALLOT_MIN_MS + jitter % (span_ms + 1);
}

void kmr_consensus_claim(struct kmr_consensus *self,
                         const struct kmr_record *wanted, uint64_t now_ms,
                         const char *fresh, struct kmr_consensus_out *out)
{
    self->desired = *wanted;
    if (self->proposer == KMR_PROPOSER_IDLE || self->probing) {
        self->probing = false;
        self->timeout = (struct kmr_ballot_timeout){ 0 };
        begin_ballot(self, now_ms, fresh, out);
    }
}

/*
 * Each second has a range of generations, and each node a slot in that range.
 * Any 32-bit time fits into the 48 bits of a disk's reservation key.
 */
#define FORCED_SLOT 1000u
#define FORCED_SLOTS 32u

static uint64_t forced_generation(uint64_t last, struct kmr_override override)
{
    uint64_t least =
        (last + KMR_FORCED_GENERATIONS) / (FORCED_SLOT * FORCED_SLOTS) + 1;
    uint64_t range = override.wall_s > least ? override.wall_s : least;

    return (range * FORCED_SLOTS + override.nodeid % FORCED_SLOTS) *
           FORCED_SLOT;
}

bool kmr_consensus_may_be_forced(const struct kmr_consensus *self)
{
    return self->record.generation % FORCED_SLOT == 0 &&
           kmr_record_voters(&self->record) == 1;
}

void kmr_consensus_force(struct kmr_consensus *self,
                         const struct kmr_record *wanted,
                         struct kmr_override override, const char *fresh,
                         struct kmr_consensus_out *out)
{
    struct kmr_record record = *wanted;

    if (self->id[0] == '\0') {
        kmr_text_set(self->id, sizeof(self->id), fresh);
    }
    record.generation = forced_generation(self->record.generation, override);
    record.lineage = kmr_record_lineage(&self->record);
    memset(record.voters, 0, sizeof(record.voters));
    kmr_record_add_voter(&record, self->node, self->id);
    learn(self, &record, fresh, out);
    send_decided(self, out);
}

void kmr_consensus_probe(struct kmr_consensus *self, uint64_t now_ms,
                         const char *fresh, struct kmr_consensus_out *out)
{
    if (self->proposer == KMR_PROPOSER_IDLE) {
        self->probing = true;
        begin_ballot(self, now_ms, fresh, out);
    }
}

void kmr_consensus_retry_now(struct kmr_consensus *self, uint64_t now_ms)
{
    if (self->proposer == KMR_PROPOSER_IDLE) {
        return;
    }
    self->attempts = 0;
    self->proposer = KMR_PROPOSER_WAITING;
    self->deadline_ms = now_ms;
}

/* Counts a reply once, and only from a state file that the record names. */
static void count_vote(struct kmr_consensus *self, const char *node,
                       const char *id)
{
    const struct kmr_voter *voter = kmr_record_voter(&self->record, node);

    if (self->record.generation != 0 &&
        (!voter || !kmr_text_equal(voter->id, id))) {
        return;
    }
    for (unsigned i = 0; i < self->tally_count; i++) {
        if (kmr_text_equal(self->tally[i].node, node)) {
            return;
        }
    }
    if (self->tally_count < KMR_TALLY_MAX) {
        kmr_text_set(self->tally[self->tally_count].node, KMR_NODE_MAX, node);
        kmr_text_set(self->tally[self->tally_count].id, KMR_UUID_MAX, id);
        self->tally_count++;
    }
}

/* Returns true if the two-voter exception applies (R3; see consensus.h). */
static bool own_vote_suffices(const struct kmr_consensus *self)
{
    const struct kmr_voter *peer = kmr_consensus_fenced_peer(self);

    /*
     * The other voter is fenced, and the only reply is ours. The proposal
     * either was accepted in an earlier ballot, or removes that voter.
     */
    return peer && self->tally_count == 1 &&
           kmr_text_equal(self->tally[0].node, self->node) &&
           (self->highest_accepted.round != 0 ||
            !kmr_record_voter(&self->proposal, peer->node));
}

/* R5: returns true if the replies so far are a quorum. */
static bool have_majority(const struct kmr_consensus *self)
{
    unsigned voters = self->record.generation == 0
                          ? self->nodes
                          : kmr_record_voters(&self->record);

    return (voters != 0 && self->tally_count > voters / 2) ||
           own_vote_suffices(self);
}

/* Phase 2a: sends ACCEPT. */
static void propose(struct kmr_consensus *self, uint64_t now_ms,
                    struct kmr_consensus_out *out)
{
    struct kmr_paxos *msg;

    if (self->probing && self->highest_accepted.round == 0) {
        reset_proposer(self); /* The probe found no accepted value. */
        self->timeout = (struct kmr_ballot_timeout){ 0 };
        return;
    }
    if (self->record.generation == 0 && self->highest_accepted.round == 0) {
        /* In the first record, the nodes that promised become the voters. */
        memset(self->proposal.voters, 0, sizeof(self->proposal.voters));
        /* We have an ID only once we have requested a state file write. */
        if (self->id[0] != '\0') {
            kmr_record_add_voter(&self->proposal, self->node, self->id);
        }
        for (unsigned i = 0; i < self->tally_count; i++) {
            kmr_record_add_voter(&self->proposal, self->tally[i].node,
                                 self->tally[i].id);
        }
    }
    self->proposer = KMR_PROPOSER_ACCEPTING;
    self->tally_count = 0;
    self->deadline_ms = now_ms + kmr_ballot_timeout_ms(&self->timeout);
    msg = add_message(self, out, KMR_PAXOS_ACCEPT, false);
    msg->ballot = self->ballot;
    msg->value = self->proposal;
}

/* Collects promises, and adopts the value of the highest accepted ballot. */
static void on_promise(struct kmr_consensus *self, const char *node,
                       const struct kmr_paxos *msg, uint64_t now_ms,
                       struct kmr_consensus_out *out)
{
    if (compare_ballots(&msg->ballot, &self->ballot) != 0) {
        return;
    }
    /*
     * `other` is the last ballot that the sender accepted. If ours is no older,
     * the sender has decided nothing without us (condition 2 in consensus.h).
     */
    if (compare_ballots(&msg->other, &self->accepted) <= 0) {
        kmr_consensus_peers_set_exchanged(self, node, msg->id);
    }
    if (self->proposer != KMR_PROPOSER_PREPARING) {
        return;
    }
    count_vote(self, node, msg->id);
    if (compare_ballots(&msg->other, &self->highest_accepted) > 0) {
        self->highest_accepted = msg->other;
        self->proposal = msg->value;
    }
    if (!have_majority(self)) {
        return;
    }
    /* The nodes that promise become the first voters, so wait for more. */
    if (self->record.generation == 0 && self->tally_count < self->online &&
        now_ms < self->began_ms + KMR_GATHER_MS) {
        self->deadline_ms = self->began_ms + KMR_GATHER_MS;
        return;
    }
    propose(self, now_ms, out);
}

/* Collects acceptances. A quorum of them decides the value. */
static void on_accepted(struct kmr_consensus *self, const char *node,
                        const struct kmr_paxos *msg, const char *fresh,
                        struct kmr_consensus_out *out)
{
    struct kmr_record proposal = self->proposal;

    if (self->proposer != KMR_PROPOSER_ACCEPTING ||
        compare_ballots(&msg->ballot, &self->ballot) != 0) {
        return;
    }
    count_vote(self, node, msg->id);
    if (have_majority(self)) {
        /* These voters have answered our ballot, which meets condition 2. */
        for (unsigned i = 0; i < self->tally_count; i++) {
            kmr_consensus_peers_set_exchanged(self, self->tally[i].node,
                                              self->tally[i].id);
        }
        learn(self, &proposal, fresh, out);
        send_decided(self, out);
    }
}

static void on_reject(struct kmr_consensus *self, const struct kmr_paxos *msg,
                      uint64_t now_ms, const char *fresh)
{
    if ((self->proposer != KMR_PROPOSER_PREPARING &&
         self->proposer != KMR_PROPOSER_ACCEPTING) ||
        compare_ballots(&msg->ballot, &self->ballot) != 0) {
        return;
    }
    if (msg->other.round > self->highest_round) {
        self->highest_round = msg->other.round;
    }
    back_off(self, now_ms, kmr_ballot_timeout_rival_ms(&self->timeout), fresh);
}

static bool is_duplicate(const struct kmr_consensus *self, uint64_t checksum)
{
    for (unsigned i = 0; checksum != 0 && i < KMR_RECENT_MAX; i++) {
        if (self->recent[i] == checksum) {
            return true;
        }
    }
    return false;
}

void kmr_consensus_receive(struct kmr_consensus *self, const char *node,
                           const struct kmr_paxos *msg, uint64_t now_ms,
                           const char *fresh, struct kmr_consensus_out *out)
{
    if (is_duplicate(self, msg->checksum)) {
        return;
    }
    /* R11: a message without a record only counts as a reply to our ballot. */
    if (!kmr_record_is_related(&self->record, &msg->base) ||
        !kmr_record_is_related(&self->record, &msg->value)) {
        kmr_consensus_peers_update(self, node, "", 0);
        return;
    }
    if (msg->kind != KMR_PAXOS_PREPARE && msg->kind != KMR_PAXOS_ACCEPT) {
        kmr_ballot_timeout_on_reply(&self->timeout, msg->ballot.id, now_ms);
    }
    switch (msg->kind) {
    case KMR_PAXOS_PREPARE:
        on_prepare(self, msg, fresh, out);
        break;
    case KMR_PAXOS_PROMISE:
        if (msg->generation == next_generation(self)) {
            on_promise(self, node, msg, now_ms, out);
        }
        break;
    case KMR_PAXOS_REJECT:
        if (msg->generation == next_generation(self)) {
            on_reject(self, msg, now_ms, fresh);
        }
        break;
    case KMR_PAXOS_ACCEPT:
        on_accept(self, msg, fresh, out);
        break;
    case KMR_PAXOS_ACCEPTED:
        if (msg->generation == next_generation(self)) {
            on_accepted(self, node, msg, fresh, out);
        }
        break;
    case KMR_PAXOS_DECIDED:
        learn(self, &msg->value, fresh, out);
        break;
    case KMR_PAXOS_COUNT:
        break;
    }
    kmr_consensus_peers_update(self, node, msg->id, msg->writes);
    /* A message that came too early may be of use when its duplicate
     * arrives. */
    if (msg->generation <= next_generation(self)) {
        self->recent[self->recent_next++ % KMR_RECENT_MAX] = msg->checksum;
    }
}

static void time_out(struct kmr_consensus *self, uint64_t now_ms,
                     const char *fresh)
{
    kmr_ballot_timeout_expired(&self->timeout, self->ballot.id, self->began_ms);
    back_off(self, now_ms, 0, fresh);
}

void kmr_consensus_tick(struct kmr_consensus *self, uint64_t now_ms,
                        const char *fresh, struct kmr_consensus_out *out)
{
    if (self->deadline_ms == 0 || now_ms < self->deadline_ms) {
        return;
    }
    switch (self->proposer) {
    case KMR_PROPOSER_IDLE:
        self->deadline_ms = 0;
        break;
    case KMR_PROPOSER_PREPARING:
        /* A quorum may exist, as after the wait for the first voters. */
        if (have_majority(self)) {
            propose(self, now_ms, out);
            break;
        }
        time_out(self, now_ms, fresh);
        break;
    case KMR_PROPOSER_ACCEPTING:
        time_out(self, now_ms, fresh);
        break;
    case KMR_PROPOSER_WAITING:
        if (self->probing && self->attempts >= KMR_PROBES_MAX) {
            reset_proposer(self);
            break;
        }
        begin_ballot(self, now_ms, fresh, out);
        break;
    }
}

uint64_t kmr_consensus_deadline(const struct kmr_consensus *self)
{
    return self->deadline_ms;
}
