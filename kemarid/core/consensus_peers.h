/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_CONSENSUS_PEERS_H
#define KMR_CORE_CONSENSUS_PEERS_H

/*
 * The table of the other nodes, for the Paxos code in consensus.c.
 *
 * A voter (acceptor) keeps its promises in a state file with a random ID. Its
 * vote counts only under that ID, so a node that has lost the file cannot break
 * a promise. The table also serves the two-voter exception (consensus.h), by
 * which one of two voters may decide alone after the other was fenced.
 */

#include "core/consensus.h"

/* Returns true if `node` is the local node. */
bool kmr_consensus_is_local(const struct kmr_consensus *self, const char *node);

/* Finds or adds the entry for `node`. Returns NULL if the table is full. */
struct kmr_consensus_peer *kmr_consensus_peers_get(struct kmr_consensus *self,
                                                   const char *node);

/* Returns the entry for `node`, or NULL. */
const struct kmr_consensus_peer *kmr_consensus_peers_find(
    const struct kmr_consensus *self, const char *node);

/*
 * Records a message from `node`, which therefore no longer counts as fenced.
 * `id` identifies its state file, or is "". `writes` counts that file's writes.
 */
void kmr_consensus_peers_update(struct kmr_consensus *self, const char *node,
                                const char *id, uint64_t writes);

/*
 * Forgets the IDs of the voters that the earlier ownership record `before`
 * lists, but the current one does not. Such a node is not admitted again until
 * it resends its ID.
 */
void kmr_consensus_peers_prune(struct kmr_consensus *self,
                               const struct kmr_record *before);

/*
 * Records that `node`, with the state file `id`, has answered our ballot and
 * that we know all it has accepted. It has seen this node alive, so it decides
 * nothing alone until this node is fenced.
 */
void kmr_consensus_peers_set_exchanged(struct kmr_consensus *self,
                                       const char *node, const char *id);

#endif
