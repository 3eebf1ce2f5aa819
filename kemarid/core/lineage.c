/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Decides which of two unrelated records stays. See lineage.h. */
#include "core/lineage.h"

#include "core/consensus_peers.h"
#include "core/text.h"

static bool is_seen(const struct kmr_pair *pair, const struct kmr_inst *inst)
{
    const struct kmr_peer *peer = kmr_pair_peer(pair, inst->node);

    if (kmr_text_equal(inst->node, pair->node)) {
        return kmr_phase_has_qemu(pair->phase) &&
               kmr_inst_is(inst, pair->instance);
    }
    return peer && peer->present && kmr_inst_is(inst, peer->instance);
}

/* Returns true if an online node has the record's owner or standby. */
static bool runs(const struct kmr_pair *pair, const struct kmr_record *record)
{
    return is_seen(pair, &record->owner) || is_seen(pair, &record->standby);
}

/* With all nodes online, an absent name is one of another cluster. */
static bool may_run_unseen(const struct kmr_pair *pair,
                           const struct kmr_inst *inst)
{
    return inst->id[0] != '\0' && !inst->dead &&
           !kmr_pair_is_online(pair, inst->node) &&
           pair->consensus.online < pair->consensus.nodes;
}

/* Counts the online nodes that have a state file which `record` names. */
static unsigned count_voters(const struct kmr_pair *pair,
                             const struct kmr_record *record)
{
    const struct kmr_consensus *consensus = &pair->consensus;
    unsigned count = 0;

    for (unsigned i = 0; i < kmr_record_voters(record); i++) {
        const struct kmr_voter *voter = &record->voters[i];
        const struct kmr_consensus_peer *peer =
            kmr_consensus_peers_find(consensus, voter->node);
        const char *id = kmr_consensus_is_local(consensus, voter->node)
                             ? consensus->id
                         : peer ? peer->id
                                : "";

        count += kmr_pair_is_online(pair, voter->node) &&
                 kmr_text_equal(id, voter->id);
    }
    return count;
}

static bool can_decide(const struct kmr_pair *pair,
                       const struct kmr_record *record)
{
    return count_voters(pair, record) > kmr_record_voters(record) / 2;
}

/*
 * An override on a node without a record begins a lineage. So a record with a
 * later override may have superseded `other`, although the two are unrelated.
 */
static bool may_supersede(const struct kmr_record *record,
                          const struct kmr_record *other)
{
    return record->generation >= KMR_FORCED_GENERATIONS &&
           record->generation > other->generation;
}

bool kmr_lineage_must_yield(const struct kmr_pair *pair,
                            const struct kmr_record *other)
{
    const struct kmr_record *ours = &pair->consensus.record;

    if (!pair->synced) {
        return false;
    }
    if (runs(pair, ours)) {
        return runs(pair, other) && may_supersede(other, ours);
    }
    if (runs(pair, other)) {
        return true;
    }
    if (!can_decide(pair, other) || may_supersede(ours, other)) {
        return false;
    }
    /* This is the operator's answer if the rules below leave the case open. */
    if (kmr_record_is_forced(other) && may_supersede(other, ours)) {
        return true;
    }
    return !may_run_unseen(pair, &ours->owner) &&
           !may_run_unseen(pair, &ours->standby) &&
           (!can_decide(pair, ours) ||
            count_voters(pair, other) > pair->consensus.nodes / 2);
}

const char *kmr_lineage_foreign_node(const struct kmr_pair *pair)
{
    for (unsigned i = 0; i < KMR_TALLY_MAX; i++) {
        const struct kmr_consensus_peer *peer = &pair->consensus.peers[i];

        if (peer->foreign && kmr_pair_is_online(pair, peer->node)) {
            return peer->node;
        }
    }
    return NULL;
}
