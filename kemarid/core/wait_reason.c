/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Composes the reasons that tell an operator what a VM is waiting for, and
 * which command helps. A text has each name at most twice, so that long names
 * leave room for the command in KMR_REASON_MAX bytes.
 */
#include "core/lineage.h"
#include "core/wait_reason.h"

#include "core/step.h"
#include "core/text.h"

static void append(char *text, const char *a, const char *b)
{
    kmr_text_add(text, KMR_REASON_MAX, a);
    kmr_text_add(text, KMR_REASON_MAX, b);
}

/* Returns the node of the instance that `blocker` refers to. */
static const char *instance_node(const struct kmr_pair *pair,
                                 enum kmr_blocker blocker)
{
    const struct kmr_record *record = &pair->consensus.record;

    if (blocker == KMR_BLOCKER_OWNER_ALIVE) {
        return record->owner.node;
    }
    if (blocker == KMR_BLOCKER_STANDBY_ALIVE) {
        return record->standby.node;
    }
    /* Otherwise it is a former owner that is not confirmed dead. */
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        if (record->earlier[i].id[0] != '\0' && !record->earlier[i].dead) {
            return record->earlier[i].node;
        }
    }
    return record->owner.node;
}

/* Explains that an instance is not confirmed dead. */
static void explain_alive(const struct kmr_pair *pair, enum kmr_blocker blocker,
                          char *text)
{
    const char *node = instance_node(pair, blocker);
    const struct kmr_peer *peer = kmr_pair_peer(pair, node);
    bool standby = blocker == KMR_BLOCKER_STANDBY_ALIVE;

    if (kmr_text_equal(node, pair->node) || (peer && peer->present)) {
        append(text, standby ? "the standby on " : "the QEMU on ", node);
        append(text, " has not exited yet", "");
        return;
    }
    append(text, node, standby ? " had the standby" : " ran the VM");
    /* The node is in corosync (`up`), but its kemarid is not `present`. */
    if (peer && peer->refused) {
        append(text, ", and ", kmr_blocker_text(KMR_BLOCKER_REFUSED));
    } else if (peer && peer->up) {
        append(text, " and has no kemarid; on ", node);
        append(text, ": systemctl start kemarid", "");
    } else {
        append(text, " and is not fenced; if that node is off, run: ", "");
        append(text, "pcs stonith confirm ", node);
    }
}

/*
 * Returns a voter that has lost its state file, if so many have that the others
 * are no majority. Otherwise returns NULL.
 */
static const char *lost_voter(const struct kmr_consensus *consensus)
{
    unsigned voters = kmr_record_voters(&consensus->record), lost = 0;

    for (unsigned i = 0; i < voters; i++) {
        const struct kmr_voter *voter = &consensus->record.voters[i];
        const char *id = kmr_consensus_id_of(consensus, voter->node);

        lost += id[0] != '\0' && !kmr_text_equal(id, voter->id);
        if (voters - lost <= voters / 2) {
            return voter->node;
        }
    }
    return NULL;
}

/* Explains which voter is missing for a majority. */
static void explain_no_majority(const struct kmr_pair *pair, char *text)
{
    const struct kmr_record *record = &pair->consensus.record;
    unsigned voters = kmr_record_voters(record), online = 0;
    const char *missing = NULL, *lost = lost_voter(&pair->consensus);
    const struct kmr_peer *peer;
    const char *last_resort = kmr_phase_has_qemu(pair->phase)
                                  ? "; the last resort is force-quorum"
                                  : "";

    for (unsigned i = 0; i < voters; i++) {
        const char *node = record->voters[i].node;

        peer = kmr_pair_peer(pair, node);
        if (kmr_text_equal(node, pair->node) || (peer && peer->present)) {
            online++;
        } else if (!missing) {
            missing = node;
        }
    }
    /* An offline voter may have a newer record, so it should return first. */
    if (lost && !missing) {
        append(text, "no majority, because ", lost);
        append(text, " has lost its state file; ",
               kmr_phase_has_qemu(pair->phase)
                   ? "run: kemarictl force-quorum "
                   : "if the VM runs nowhere, run: kemarictl force-boot ");
        append(text, pair->vm, "");
        return;
    }
    /* Name a node only if its vote alone would complete the majority. */
    if (!missing || online + 1 <= voters / 2) {
        append(text, "most nodes are offline; run: pcs cluster start --all",
               last_resort);
        return;
    }
    peer = kmr_pair_peer(pair, missing);
    append(text, "no majority without ", missing);
    /*
     * The advice depends on the missing node:
     * - It is in corosync (`up`), so only its kemarid is missing.
     * - It is one of two voters and fenced, but may have decided something
     *   alone before this kemarid started. Only force-boot overrides that.
     * - It is one of two voters, so its fencing lets us decide alone.
     * - With more voters, fencing does not help, and it has to return.
     */
    if (peer && peer->up) {
        append(text, "'s kemarid; on that node, run: systemctl start kemarid",
               "");
    } else if (voters == 2 && peer && peer->fenced_boot != 0 &&
               kmr_consensus_unprobed_peer(&pair->consensus)) {
        append(text,
               ", which is off but may be ahead; if the VM runs nowhere: "
               "kemarictl force-boot ",
               pair->vm);
        append(text, " --accept-data-loss", "");
    } else if (voters == 2) {
        append(text, "; if that node is off, run: pcs stonith confirm ",
               missing);
    } else {
        append(text, ": pcs cluster start ", missing);
        append(text, last_resort, "");
    }
}

/* Names a node whose kemarid has not sent its status yet. */
static void explain_unreported(const struct kmr_pair *pair, char *text)
{
    /* `online` counts the kemarids in the cluster, including this one. */
    if (pair->consensus.online == 0) {
        append(text, "this node is not in the cluster: pcs cluster start", "");
        return;
    }
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];

        if (peer->node[0] != '\0' && peer->up && !peer->reported) {
            append(text, peer->node, "'s kemarid has not reported yet");
            return;
        }
    }
    append(text, kmr_blocker_text(KMR_BLOCKER_NOT_SYNCED), "");
}

static bool is_up(const struct kmr_pair *pair, const char *node)
{
    const struct kmr_peer *peer = kmr_pair_peer(pair, node);

    return peer && peer->up;
}

/* Names the nodes that have a current replica. */
static void explain_stale(const struct kmr_pair *pair, char *text)
{
    const struct kmr_record *record = &pair->consensus.record;
    bool online = is_up(pair, record->owner.node);

    if (!record->owner.dead) { /* The guest may be running. */
        explain_alive(pair, KMR_BLOCKER_OWNER_ALIVE, text);
        return;
    }
    append(text, "the current replica is on ", record->owner.node);
    if (record->standby.node[0] != '\0') {
        append(text, " and ", record->standby.node);
        online |= is_up(pair, record->standby.node);
    }
    if (online) {
        append(text, "; if it does not start, see the status there", "");
    } else {
        append(text,
               "; if that data is permanently lost, run: kemarictl force-boot ",
               pair->vm);
    }
}

void kmr_wait_reason_format(const struct kmr_pair *pair, enum kmr_claim claim,
                            enum kmr_blocker blocker, char *ret_text)
{
    const char *unmanaged = kmr_pair_unmanaged_node(pair);

    kmr_text_set(ret_text, KMR_REASON_MAX, "waits to ");
    append(ret_text, kmr_claim_text(claim), ": ");
    /* Any advice about that node's kemarid or vote would mislead. */
    if (kmr_pair_has_refused_peer(pair) && blocker == KMR_BLOCKER_NO_MAJORITY) {
        blocker = KMR_BLOCKER_REFUSED;
    }
    switch (blocker) {
    case KMR_BLOCKER_OWNER_ALIVE:
    case KMR_BLOCKER_EARLIER_ALIVE:
    case KMR_BLOCKER_STANDBY_ALIVE:
    case KMR_BLOCKER_TOO_MANY_OWNERS:
        explain_alive(pair, blocker, ret_text);
        break;
    case KMR_BLOCKER_NO_MAJORITY:
        explain_no_majority(pair, ret_text);
        break;
    case KMR_BLOCKER_NOT_SYNCED:
        explain_unreported(pair, ret_text);
        break;
    case KMR_BLOCKER_UNMANAGED:
        append(ret_text, kmr_blocker_text(blocker), " on ");
        append(ret_text, unmanaged ? unmanaged : "another node",
               "; on that node, run: virsh shutdown ");
        append(ret_text, pair->vm, "");
        break;
    case KMR_BLOCKER_FOREIGN:
        append(ret_text, kmr_lineage_foreign_node(pair),
               " has an unrelated ownership record, as from another cluster; "
               "on a node with the right data: ");
        append(ret_text, "kemarictl force-boot ", pair->vm);
        break;
    case KMR_BLOCKER_STALE:
        explain_stale(pair, ret_text);
        break;
    case KMR_BLOCKER_NOT_ORIGIN:
        append(ret_text, "the first boot must be on the origin node, ",
               pair->disks.origin);
        break;
    case KMR_BLOCKER_NOT_SHARED:
        append(ret_text, kmr_blocker_text(blocker),
               ": set disks=replicated; if the disks are shared now, run: ");
        append(ret_text, "kemarictl force-boot ", pair->vm);
        break;
    case KMR_BLOCKER_UNUSABLE:
        append(ret_text, pair->disks.problem, "");
        break;
    case KMR_BLOCKER_CHANGED:
    case KMR_BLOCKER_EMPTY:
    case KMR_BLOCKER_OUTDATED:
    case KMR_BLOCKER_OTHER_VM:
    case KMR_BLOCKER_CONFLICT:
    case KMR_BLOCKER_NODE_OFFLINE:
        append(ret_text, kmr_blocker_text(blocker),
               "; on the node with the right data: ");
        append(ret_text, "kemarictl force-boot ", pair->vm);
        break;
    case KMR_BLOCKER_NONE:
    case KMR_BLOCKER_REFUSED:
    case KMR_BLOCKER_UNINSPECTED:
    case KMR_BLOCKER_NOT_OWNER:
    case KMR_BLOCKER_NOT_STANDBY:
        append(ret_text, kmr_blocker_text(blocker), "");
        break;
    }
}

static const char *why_unavailable(const struct kmr_peer *peer)
{
    if (!peer->present) {
        return " is offline";
    }
    if (!peer->started) {
        return " has not started the resource";
    }
    if (peer->draining) {
        return " is about to stop the resource";
    }
    if (!peer->idle) {
        return " still has a QEMU";
    }
    return peer->avoid_until_ms != 0 ? " has failed as a standby"
                                     : " is unreachable";
}

/* Returns true if the reason tells why a node with enough memory has failed. */
static bool shows_failure(const struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;

    if (pair->reason_code == KMR_REASON_QUEUED ||
        pair->reason_code == KMR_REASON_NO_MEMORY) {
        return false;
    }
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];
        /* The load includes the failed QEMU until that has exited. */
        uint32_t mib = peer->has_qemu ? 0 : pair->demand.memory_mib;

        if (peer->present && peer->started && peer->avoid_until_ms != 0 &&
            kmr_load_lacks_mib(&step->event->place.peers[i], mib) == 0) {
            return true;
        }
    }
    return false;
}

/*
 * Says what is missing on each node, if memory is missing on any. Those nodes
 * come first, because the text may be truncated. Returns true in that case.
 */
static bool explain_no_memory(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    char full[KMR_REASON_MAX] = "", others[KMR_REASON_MAX] = "";

    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];
        uint64_t lacks_mib = kmr_load_lacks_mib(&step->event->place.peers[i],
                                                pair->demand.memory_mib);
        bool first = full[0] == '\0';

        if (peer->idle && lacks_mib != 0) {
            append(full, first ? "" : ", ", peer->node);
            append(full, " lacks ", "");
            kmr_text_add_u64(full, sizeof(full), lacks_mib);
            append(full, " MiB", first ? " of memory" : "");
        } else if (peer->node[0] != '\0') {
            append(others, ", ", peer->node);
            append(others, why_unavailable(peer), "");
        }
    }
    if (full[0] == '\0') {
        return false;
    }
    kmr_step_set_reason(pair, KMR_REASON_NO_MEMORY, "no node for a standby: ");
    append(pair->reason, full, others);
    return true;
}

void kmr_wait_reason_no_standby(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_peer *offline = NULL, *present = NULL;
    char *text = pair->reason;

    if (shows_failure(step) || explain_no_memory(step)) {
        return;
    }
    if (pair->reason_code == KMR_REASON_QUEUED ||
        pair->reason_code == KMR_REASON_NO_MEMORY) {
        kmr_step_set_reason(pair, KMR_REASON_OTHER, "no node for a standby");
    }
    /*
     * Stop if some node could have a standby. Otherwise find one whose kemarid
     * is online without the resource (`present`), and one that is offline.
     */
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];

        if (peer->present && peer->started && !peer->draining) {
            return;
        }
        if (peer->present) {
            present = peer;
        } else if (peer->node[0] != '\0') {
            offline = peer;
        }
    }
    /* `failures` counts the standbys that have failed in a row. */
    if (pair->failures != 0 || (!present && !offline)) {
        return; /* Keep the reason why the last standby failed. */
    }
    kmr_step_set_reason(pair, KMR_REASON_OTHER, "no node for a standby: ");
    /*
     * Name the offline node if it had the last standby's replica (`last_node`),
     * because the node that is present may only be a voter.
     */
    if (present &&
        !(offline && kmr_text_equal(offline->node, pair->disks.last_node))) {
        append(text, "the resource is started on no other node; see pcs status",
               "");
    } else if (offline->refused) {
        append(text, kmr_blocker_text(KMR_BLOCKER_REFUSED), "");
    } else if (offline->up) {
        append(text, offline->node,
               " has no kemarid; on that node, run: systemctl start kemarid");
    } else {
        append(text, "a node is offline; run: pcs cluster start ",
               offline->node);
    }
}
