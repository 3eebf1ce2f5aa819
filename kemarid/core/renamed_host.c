/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Follows a host to its new name. This needs no vote: each node comes to the
 * same result, and the voters remain the same state files (R3).
 */
#include "core/renamed_host.h"

#include "core/lineage.h"
#include "core/step.h"
#include "core/text.h"

/*
 * Returns the only online node whose state file has `id`, or NULL. Two have it
 * if a host was cloned.
 */
static const char *find_holder(const struct kmr_pair *pair, const char *id)
{
    const char *holder =
        kmr_text_equal(pair->consensus.id, id) ? pair->node : NULL;

    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const char *node = pair->peers[i].node;

        if (!pair->peers[i].present ||
            !kmr_text_equal(kmr_consensus_id_of(&pair->consensus, node), id)) {
            continue;
        }
        if (holder) {
            return NULL;
        }
        holder = node;
    }
    return holder;
}

/* Returns true if `node` was `from`, and is now `to`. */
static bool replace(char node[KMR_NODE_MAX], const char *from, const char *to)
{
    if (!kmr_text_equal(node, from)) {
        return false;
    }
    kmr_text_set(node, KMR_NODE_MAX, to);
    return true;
}

/* Returns true if `record` has changed. */
static bool rename_node(struct kmr_record *record, const char *from,
                        const char *to)
{
    bool changed = replace(record->owner.node, from, to);

    changed |= replace(record->standby.node, from, to);
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        changed |= replace(record->earlier[i].node, from, to);
    }
    /* If the new name is already admitted, a vote removes the old one. */
    if (!kmr_record_voter(record, to)) {
        for (unsigned i = 0; i < kmr_record_voters(record); i++) {
            changed |= replace(record->voters[i].node, from, to);
        }
    }
    return changed;
}

/*
 * Only with all nodes online is an absent name known to have left the cluster.
 * Even then, its holder may be a clone, which proves no QEMU dead.
 */
static bool may_rename(const struct kmr_pair *pair)
{
    const struct kmr_consensus *consensus = &pair->consensus;

    return pair->synced && consensus->nodes != 0 &&
           consensus->online >= consensus->nodes &&
           kmr_record_all_dead(&consensus->record) &&
           !kmr_lineage_foreign_node(pair);
}

void kmr_renamed_host_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_consensus *consensus = &pair->consensus;
    bool changed = false;

    if (!may_rename(pair)) {
        return;
    }
    for (unsigned i = 0; i < kmr_record_voters(&consensus->record); i++) {
        const struct kmr_voter old = consensus->record.voters[i];
        const char *name = find_holder(pair, old.id);

        if (name && !kmr_pair_is_online(pair, old.node)) {
            changed |= rename_node(&consensus->record, old.node, name);
            /* An accepted proposal may still be decided. */
            changed |= rename_node(&consensus->value, old.node, name);
        }
    }
    if (changed) {
        consensus->writes++;
        kmr_step_effect(step, KMR_EFFECT_PERSIST);
        kmr_step_log(step, "the ownership record follows a renamed host");
    }
}
