/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "core/consensus_peers.h"

#include "core/text.h"

/* What a node remembers of the other voters. */

bool kmr_consensus_is_local(const struct kmr_consensus *us, const char *node)
{
    return kmr_text_equal(us->node, node);
}

struct kmr_consensus_peer *kmr_consensus_peers_get(struct kmr_consensus *us,
                                                   const char *node)
{
    struct kmr_consensus_peer *spare = NULL;

    for (unsigned i = 0; i < KMR_TALLY_MAX; i++) {
        if (kmr_text_equal(us->peers[i].node, node)) {
            return &us->peers[i];
        }
        if (!spare && us->peers[i].node[0] == '\0') {
            spare = &us->peers[i];
        }
    }
    if (spare && node[0] != '\0') {
        kmr_text_set(spare->node, sizeof(spare->node), node);
        return spare;
    }
    return NULL;
}

const struct kmr_consensus_peer *kmr_consensus_peers_find(
    const struct kmr_consensus *us, const char *node)
{
    for (unsigned i = 0; i < KMR_TALLY_MAX; i++) {
        if (kmr_text_equal(us->peers[i].node, node)) {
            return &us->peers[i];
        }
    }
    return NULL;
}

void kmr_consensus_peers_update(struct kmr_consensus *us, const char *node,
                                const char *id, uint64_t writes)
{
    struct kmr_consensus_peer *other = kmr_consensus_peers_get(us, node);

    if (!other || kmr_consensus_is_local(us, node)) {
        return;
    }
    other->fenced = false;
    if (id[0] == '\0') {
        return;
    }
    if (!kmr_text_equal(other->id, id)) {
        kmr_text_set(other->id, sizeof(other->id), id);
        other->writes = 0;
    }
    if (writes > other->writes) {
        other->writes = writes;
    }
}

void kmr_consensus_fenced(struct kmr_consensus *us, const char *node)
{
    struct kmr_consensus_peer *other = kmr_consensus_peers_get(us, node);

    if (other && !kmr_consensus_is_local(us, node)) {
        other->fenced = true;
    }
}

const char *kmr_consensus_id_of(const struct kmr_consensus *us,
                                const char *node)
{
    const struct kmr_consensus_peer *other = kmr_consensus_peers_find(us, node);

    if (kmr_consensus_is_local(us, node)) {
        return us->id;
    }
    return other ? other->id : "";
}

/*
 * `node`, by its file `id`, answered a message of ours, and what it had
 * accepted is known here. As it heard us, it decides nothing without us until
 * we are fenced.
 */
void kmr_consensus_peers_set_exchanged(struct kmr_consensus *us,
                                       const char *node, const char *id)
{
    const struct kmr_voter *voter = kmr_record_voter(&us->record, node);
    struct kmr_consensus_peer *other = kmr_consensus_peers_get(us, node);

    if (other && voter && kmr_text_equal(voter->id, id)) {
        other->exchanged = true;
    }
}

void kmr_consensus_peers_prune(struct kmr_consensus *us,
                               const struct kmr_record *before)
{
    for (unsigned i = 0; i < kmr_record_voters(before); i++) {
        const struct kmr_voter *voter = &before->voters[i];
        struct kmr_consensus_peer *other;

        if (kmr_consensus_is_local(us, voter->node) ||
            kmr_record_voter(&us->record, voter->node)) {
            continue;
        }
        other = kmr_consensus_peers_get(us, voter->node);
        if (other && kmr_text_equal(other->id, voter->id)) {
            other->id[0] = '\0';
        }
    }
}
