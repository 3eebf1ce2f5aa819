/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "core/pair_priv.h"

#include "core/text.h"

/*
 * Tells the operator what a claim waits for, and which command helps. A text
 * has each name twice at most, so that long names leave room for the
 * command.
 */

static void add(char *text, const char *a, const char *b)
{
    kmr_text_add(text, KMR_REASON_MAX, a);
    kmr_text_add(text, KMR_REASON_MAX, b);
}

static const char *instance_node(const struct kmr_pair *pair,
                                 enum kmr_blocker gate)
{
    const struct kmr_record *record = &pair->consensus.record;

    if (gate == KMR_BLOCKER_OWNER_ALIVE) {
        return record->owner.node;
    }
    if (gate == KMR_BLOCKER_STANDBY_ALIVE) {
        return record->standby.node;
    }
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        if (record->earlier[i].id[0] != '\0' && !record->earlier[i].dead) {
            return record->earlier[i].node;
        }
    }
    return record->owner.node;
}

/* A QEMU of it is not known to be dead. */
static void add_alive(const struct kmr_pair *pair, enum kmr_blocker gate,
                      char *text)
{
    const char *node = instance_node(pair, gate);
    const struct kmr_peer *peer = kmr_pair_peer(pair, node);
    bool standby = gate == KMR_BLOCKER_STANDBY_ALIVE;

    if (kmr_text_equal(node, pair->node) || (peer && peer->present)) {
        add(text, standby ? "its standby on " : "its QEMU on ", node);
        add(text, " is not dead yet", "");
        return;
    }
    add(text, node, standby ? " had its standby" : " ran it");
    if (peer && peer->up) {
        add(text, " and has no kemarid; on ", node);
        add(text, ": systemctl start kemarid", "");
    } else {
        add(text, " and is not confirmed dead; if that node is off: ", "");
        add(text, "pcs stonith confirm ", node);
    }
}

static void add_majority(const struct kmr_pair *pair, char *text)
{
    const struct kmr_record *record = &pair->consensus.record;
    unsigned voters = kmr_record_voters(record), there = 0;
    const char *missing = NULL;
    const struct kmr_peer *peer;

    for (unsigned i = 0; i < voters; i++) {
        const char *node = record->voters[i].node;

        peer = kmr_pair_peer(pair, node);
        if (kmr_text_equal(node, pair->node) || (peer && peer->present)) {
            there++;
        } else if (!missing) {
            missing = node;
        }
    }
    if (!missing || there + 1 <= voters / 2) {
        add(text, "most of the nodes are away: pcs cluster start --all", "");
        return;
    }
    peer = kmr_pair_peer(pair, missing);
    add(text, "no majority without ", missing);
    if (peer && peer->up) {
        add(text, "'s kemarid; there: systemctl start kemarid", "");
    } else if (voters == 2 && peer && peer->fenced_boot != 0 &&
               kmr_consensus_unprobed_peer(&pair->consensus)) {
        add(text,
            ", which may know better, and is off; if nothing of it runs: "
            "kemarictl force-boot ",
            pair->vm);
        add(text, " --accept-data-loss", "");
    } else if (voters == 2) {
        add(text, "; if that node is off: pcs stonith confirm ", missing);
    } else {
        add(text, ": pcs cluster start ", missing);
    }
}

static void add_unheard(const struct kmr_pair *pair, char *text)
{
    if (pair->consensus.online == 0) {
        add(text, "this node is not in the cluster: pcs cluster start", "");
        return;
    }
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];

        if (peer->node[0] != '\0' && peer->up && !peer->reported) {
            add(text, peer->node, "'s kemarid has not reported yet");
            return;
        }
    }
    add(text, kmr_blocker_text(KMR_BLOCKER_NOT_SYNCED), "");
}

static bool is_up(const struct kmr_pair *pair, const char *node)
{
    const struct kmr_peer *peer = kmr_pair_peer(pair, node);

    return peer && peer->up;
}

static void add_stale(const struct kmr_pair *pair, char *text)
{
    const struct kmr_record *record = &pair->consensus.record;
    bool there = is_up(pair, record->owner.node);

    if (!record->owner.dead) { /* the guest may be running */
        add_alive(pair, KMR_BLOCKER_OWNER_ALIVE, text);
        return;
    }
    add(text, "its newest disks are on ", record->owner.node);
    if (record->standby.node[0] != '\0') {
        add(text, " and ", record->standby.node);
        there |= is_up(pair, record->standby.node);
    }
    if (there) {
        add(text, "; Pacemaker has to start it there", "");
    } else {
        add(text, "; if they are lost for ever: kemarictl force-boot ",
            pair->vm);
    }
}

void kmr_wait_reason_format(const struct kmr_pair *pair, enum kmr_claim claim,
                            enum kmr_blocker gate, char *ret_text)
{
    const char *stranger = kmr_pair_unmanaged_node(pair);

    kmr_text_set(ret_text, KMR_REASON_MAX, "waits to ");
    add(ret_text, kmr_claim_text(claim), ": ");
    switch (gate) {
    case KMR_BLOCKER_OWNER_ALIVE:
    case KMR_BLOCKER_EARLIER_ALIVE:
    case KMR_BLOCKER_STANDBY_ALIVE:
    case KMR_BLOCKER_TOO_MANY_OWNERS:
        add_alive(pair, gate, ret_text);
        break;
    case KMR_BLOCKER_NO_MAJORITY:
        add_majority(pair, ret_text);
        break;
    case KMR_BLOCKER_NOT_SYNCED:
        add_unheard(pair, ret_text);
        break;
    case KMR_BLOCKER_UNMANAGED:
        add(ret_text, kmr_blocker_text(gate), " on ");
        add(ret_text, stranger ? stranger : "another node",
            "; there: virsh shutdown ");
        add(ret_text, pair->vm, "");
        break;
    case KMR_BLOCKER_STALE:
        add_stale(pair, ret_text);
        break;
    case KMR_BLOCKER_NOT_ORIGIN:
        add(ret_text, "the first boot has to be on its origin, ",
            pair->disks.origin);
        break;
    case KMR_BLOCKER_NOT_SHARED:
        add(ret_text, kmr_blocker_text(gate),
            ": set disks=own; if the nodes share them now: ");
        add(ret_text, "kemarictl force-boot ", pair->vm);
        break;
    case KMR_BLOCKER_UNUSABLE:
        add(ret_text, pair->disks.problem, "");
        break;
    case KMR_BLOCKER_CHANGED:
    case KMR_BLOCKER_EMPTY:
    case KMR_BLOCKER_OUTDATED:
    case KMR_BLOCKER_OTHER_VM:
    case KMR_BLOCKER_CONFLICT:
    case KMR_BLOCKER_NODE_OFFLINE:
        add(ret_text, kmr_blocker_text(gate),
            "; on the node with the right data: ");
        add(ret_text, "kemarictl force-boot ", pair->vm);
        break;
    case KMR_BLOCKER_NONE:
    case KMR_BLOCKER_UNINSPECTED:
    case KMR_BLOCKER_NOT_OWNER:
    case KMR_BLOCKER_NOT_STANDBY:
        add(ret_text, kmr_blocker_text(gate), "");
        break;
    }
}

void kmr_wait_reason_no_standby(struct kmr_pair *pair)
{
    const struct kmr_peer *away = NULL, *present = NULL;
    char *text = pair->reason;

    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];

        if (peer->present && peer->started) {
            return;
        }
        if (peer->present) {
            present = peer;
        } else if (peer->node[0] != '\0') {
            away = peer;
        }
    }
    if (pair->failures != 0 || (!present && !away)) {
        return; /* why the last one failed is what counts */
    }
    kmr_step_set_reason(pair, KMR_REASON_OTHER, "no node for a standby: ");
    /* With own disks, the one that is present may only vote. */
    if (present &&
        !(away && kmr_text_equal(away->node, pair->disks.last_node))) {
        add(text, "Pacemaker has not started it on another one; see pcs status",
            "");
    } else if (away->up) {
        add(text, away->node,
            " has no kemarid; there: systemctl start kemarid");
    } else {
        add(text, "pcs cluster start ", away->node);
    }
}
