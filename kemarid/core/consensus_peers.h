/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_CONSENSUS_PEERS_H
#define KMR_CORE_CONSENSUS_PEERS_H

/* What consensus.c and consensus_others.c share. */

#include "core/consensus.h"

bool kmr_consensus_is_local(const struct kmr_consensus *us, const char *node);
/* The entry for `node`, or NULL. kmr_consensus_peers_get() adds a missing entry if
 * there is room. */
struct kmr_consensus_peer *kmr_consensus_peers_get(struct kmr_consensus *us,
                                                   const char *node);
const struct kmr_consensus_peer *kmr_consensus_peers_find(
    const struct kmr_consensus *us, const char *node);
/* `node` spoke, of state file `id` with `writes` ("": did not say). */
void kmr_consensus_peers_update(struct kmr_consensus *us, const char *node,
                                const char *id, uint64_t writes);
/* A removed voter is not added again until it sends its id again. */
void kmr_consensus_peers_prune(struct kmr_consensus *us,
                               const struct kmr_record *before);
void kmr_consensus_peers_set_exchanged(struct kmr_consensus *us,
                                       const char *node, const char *id);

#endif
