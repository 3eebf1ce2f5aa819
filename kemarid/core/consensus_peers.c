/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tracks what this node knows about the voters: which state file each one uses,
 * and whether the conditions of the two-voter exception hold (see consensus.h).
 */
#include "core/consensus_peers.h"

#include "core/text.h"

bool kmr_consensus_is_local(const struct kmr_consensus *self, const char *node)
{
    return kmr_text_equal(self->node, node);
}

struct kmr_consensus_peer *kmr_consensus_peers_get(struct kmr_consensus *self,
                                                   const char *node)
{
    /* The table has KMR_TALLY_MAX slots, and a free one has no node name. */
    struct kmr_consensus_peer *spare = NULL;

    for (unsigned i = 0; i < KMR_TALLY_MAX; i++) {
        if (kmr_text_equal(self->peers[i].node, node)) {
            return &self->peers[i];
        }
        if (!spare && self->peers[i].node[0] == '\0') {
            spare = &self->peers[i];
        }
    }
    if (spare && node[0] != '\0') {
        kmr_text_set(spare->node, sizeof(spare->node), node);
        return spare;
    }
    return NULL;
}

const struct kmr_consensus_peer *kmr_consensus_peers_find(
    const struct kmr_consensus *self, const char *node)
{
    for (unsigned i = 0; i < KMR_TALLY_MAX; i++) {
        if (kmr_text_equal(self->peers[i].node, node)) {
            return &self->peers[i];
        }
    }
    return NULL;
}

void kmr_consensus_peers_update(struct kmr_consensus *self, const char *node,
                                const char *id, uint64_t writes)
{
    struct kmr_consensus_peer *other = kmr_consensus_peers_get(self, node);

    if (!other || kmr_consensus_is_local(self, node)) {
        return;
    }
    other->fenced = false;
    if (id[0] == '\0') {
        return;
    }
    /* A new state file counts its writes from zero. */
    if (!kmr_text_equal(other->id, id)) {
        kmr_text_set(other->id, sizeof(other->id), id);
        other->writes = 0;
    }
    if (writes > other->writes) {
        other->writes = writes;
    }
}

void kmr_consensus_fenced(struct kmr_consensus *self, const char *node)
{
    struct kmr_consensus_peer *other = kmr_consensus_peers_get(self, node);

    if (other && !kmr_consensus_is_local(self, node)) {
        other->fenced = true;
    }
}

const char *kmr_consensus_id_of(const struct kmr_consensus *self,
                                const char *node)
{
    const struct kmr_consensus_peer *other =
        kmr_consensus_peers_find(self, node);

    if (kmr_consensus_is_local(self, node)) {
        return self->id;
    }
    return other && !other->foreign ? other->id : "";
}

void kmr_consensus_peers_set_exchanged(struct kmr_consensus *self,
                                       const char *node, const char *id)
{
    const struct kmr_voter *voter = kmr_record_voter(&self->record, node);
    struct kmr_consensus_peer *other = kmr_consensus_peers_get(self, node);

    if (other && voter && kmr_text_equal(voter->id, id)) {
        other->exchanged = true;
    }
}

void kmr_consensus_peers_prune(struct kmr_consensus *self,
                               const struct kmr_record *before)
{
    for (unsigned i = 0; i < kmr_record_voters(before); i++) {
        const struct kmr_voter *voter = &before->voters[i];
        struct kmr_consensus_peer *other;

        if (kmr_consensus_is_local(self, voter->node) ||
            kmr_record_voter(&self->record, voter->node)) {
            continue;
        }
        other = kmr_consensus_peers_get(self, voter->node);
        if (other && kmr_text_equal(other->id, voter->id)) {
            other->id[0] = '\0';
        }
    }
}

bool kmr_consensus_is_voter(const struct kmr_consensus *self)
{
    const struct kmr_voter *voter = kmr_record_voter(&self->record, self->node);

    if (self->record.generation == 0) {
        /*
         * Until the first record lists the voters, every node votes, unless it
         * has lost a state file, which may have held a record or a promise.
         */
        return !self->lost;
    }
    return voter && self->id[0] != '\0' && kmr_text_equal(voter->id, self->id);
}

/* Returns the other voter if this node is one of exactly two, or else NULL. */
static const struct kmr_voter *other_of_two(const struct kmr_consensus *self)
{
    const struct kmr_voter *voters = self->record.voters;

    if (kmr_record_voters(&self->record) != 2 ||
        !kmr_consensus_is_voter(self)) {
        return NULL;
    }
    return kmr_consensus_is_local(self, voters[0].node) ? &voters[1]
                                                        : &voters[0];
}

const struct kmr_voter *kmr_consensus_fenced_peer(
    const struct kmr_consensus *self)
{
    const struct kmr_voter *peer = other_of_two(self);
    const struct kmr_consensus_peer *other =
        peer ? kmr_consensus_peers_find(self, peer->node) : NULL;

    /* With `exchanged`, we know all that the peer has accepted. */
    return other && other->fenced && other->exchanged ? peer : NULL;
}

const struct kmr_voter *kmr_consensus_unprobed_peer(
    const struct kmr_consensus *self)
{
    const struct kmr_voter *peer = other_of_two(self);
    const struct kmr_consensus_peer *other =
        peer ? kmr_consensus_peers_find(self, peer->node) : NULL;

    return other && other->exchanged ? NULL : peer;
}
