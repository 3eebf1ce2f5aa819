/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Composes the reasons that tell an operator what a VM is waiting for. Waits of
 * different kinds must differ in their texts, because claim.c compares those.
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

static struct kmr_wait wait_for(enum kmr_wait_kind kind, const char *node)
{
    struct kmr_wait wait = { .kind = (uint8_t)kind };

    kmr_text_set(wait.node, sizeof(wait.node), node);
    return wait;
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
static struct kmr_wait explain_alive(const struct kmr_pair *pair,
                                     enum kmr_blocker blocker, char *text)
{
    const char *node = instance_node(pair, blocker);
    const struct kmr_peer *peer = kmr_pair_peer(pair, node);
    bool standby = blocker == KMR_BLOCKER_STANDBY_ALIVE;

    if (kmr_text_equal(node, pair->node) ||
        (peer && peer->present && peer->reachability != KMR_REACH_LOST)) {
        append(text, standby ? "the standby on " : "the QEMU on ", node);
        append(text, " has not exited yet", "");
        return wait_for(KMR_WAIT_NONE, "");
    }
    append(text, node, standby ? " had the standby" : " ran the VM");
    if (peer && peer->present) {
        append(text, " and does not answer", "");
        return wait_for(KMR_WAIT_NONE, "");
    }
    if (peer && peer->refused) {
        append(text, ", and ", kmr_blocker_text(KMR_BLOCKER_REFUSED));
        return wait_for(KMR_WAIT_NONE, "");
    }
    /* The node is in corosync (`up`), but its kemarid is not `present`. */
    if (peer && peer->up) {
        append(text, " and has no kemarid", "");
        return wait_for(KMR_WAIT_NODE, node);
    }
    append(text, " and is not fenced", "");
    return wait_for(KMR_WAIT_FENCING, node);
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
static struct kmr_wait explain_no_majority(const struct kmr_pair *pair,
                                           char *text)
{
    const struct kmr_record *record = &pair->consensus.record;
    unsigned voters = kmr_record_voters(record), online = 0;
    const char *missing = NULL, *lost = lost_voter(&pair->consensus);
    const struct kmr_peer *peer;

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
        append(text, " has lost its state file", "");
        return kmr_phase_has_qemu(pair->phase)
                   ? wait_for(KMR_WAIT_VOTES, pair->node)
                   : wait_for(KMR_WAIT_CHOICE, "");
    }
    /* Name a node only if its vote alone would complete the majority. */
    if (!missing || online + 1 <= voters / 2) {
        append(text, "most nodes are offline", "");
        return missing ? wait_for(KMR_WAIT_NODE, missing)
                       : wait_for(KMR_WAIT_NONE, "");
    }
    peer = kmr_pair_peer(pair, missing);
    append(text, "no majority without ", missing);
    /*
     * The kind depends on the missing node:
     * - It is in corosync (`up`), so only its kemarid is missing.
     * - It is one of two voters and fenced, but may have decided something
     *   alone before this kemarid started. Only force-boot overrides that.
     * - It is one of two voters, so its fencing lets us decide alone.
     * - With more voters, fencing does not help, and it has to return.
     */
    if (peer && peer->up) {
        append(text, "'s kemarid", "");
    } else if (voters == 2 && peer && peer->fenced_boot != 0 &&
               kmr_consensus_unprobed_peer(&pair->consensus)) {
        append(text, ", which is off but may be ahead", "");
        return wait_for(KMR_WAIT_CHOICE, "");
    } else if (voters == 2) {
        append(text, ", which is not fenced", "");
        return wait_for(KMR_WAIT_FENCING, missing);
    }
    return wait_for(KMR_WAIT_NODE, missing);
}

/* Names a node whose kemarid has not sent its status yet. */
static void explain_unreported(const struct kmr_pair *pair, char *text)
{
    /* `online` counts the kemarids in the cluster, including this one. */
    if (pair->consensus.online == 0) {
        append(text, "this node is not in the cluster", "");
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

/* Returns false, and adds nothing, unless the cause of a change is known. */
static bool explain_change(const struct kmr_pair *pair, char *ret_text)
{
    enum kmr_replica_change change = pair->disks.replica.change;

    if (change != KMR_REPLICA_UNEXPLAINED) {
        append(ret_text, "this node's replica ",
               kmr_replica_change_text(change));
    }
    return change != KMR_REPLICA_UNEXPLAINED;
}

/* Names the nodes that have a current replica. */
static struct kmr_wait explain_stale(const struct kmr_pair *pair, char *text)
{
    const struct kmr_record *record = &pair->consensus.record;
    bool online = is_up(pair, record->owner.node);

    if (!record->owner.dead) { /* The guest may be running. */
        return explain_alive(pair, KMR_BLOCKER_OWNER_ALIVE, text);
    }
    append(text, "the current replica is on ", record->owner.node);
    if (record->standby.node[0] != '\0') {
        append(text, " and ", record->standby.node);
        online |= is_up(pair, record->standby.node);
    }
    if (online) {
        return wait_for(KMR_WAIT_NONE, "");
    }
    append(text, " (offline)", "");
    return wait_for(KMR_WAIT_DATA, "");
}

struct kmr_wait kmr_wait_reason_format(const struct kmr_pair *pair,
                                       enum kmr_claim claim,
                                       enum kmr_blocker blocker, char *ret_text)
{
    const char *unmanaged = kmr_pair_unmanaged_node(pair);

    kmr_text_set(ret_text, KMR_REASON_MAX, "waits to ");
    append(ret_text, kmr_claim_text(claim), ": ");
    /* Any word about that node's kemarid or vote would mislead. */
    if (kmr_pair_has_refused_peer(pair) && blocker == KMR_BLOCKER_NO_MAJORITY) {
        blocker = KMR_BLOCKER_REFUSED;
    }
    switch (blocker) {
    case KMR_BLOCKER_OWNER_ALIVE:
    case KMR_BLOCKER_EARLIER_ALIVE:
    case KMR_BLOCKER_STANDBY_ALIVE:
    case KMR_BLOCKER_TOO_MANY_OWNERS:
        return explain_alive(pair, blocker, ret_text);
    case KMR_BLOCKER_NO_MAJORITY:
        return explain_no_majority(pair, ret_text);
    case KMR_BLOCKER_NOT_SYNCED:
        explain_unreported(pair, ret_text);
        break;
    case KMR_BLOCKER_UNMANAGED:
        append(ret_text, kmr_blocker_text(blocker), " on ");
        append(ret_text, unmanaged ? unmanaged : "another node", "");
        break;
    case KMR_BLOCKER_FOREIGN:
        append(ret_text, kmr_lineage_foreign_node(pair),
               " has an unrelated ownership record, as from another cluster");
        return wait_for(KMR_WAIT_CHOICE, "");
    case KMR_BLOCKER_STALE:
        return explain_stale(pair, ret_text);
    case KMR_BLOCKER_NOT_ORIGIN:
        append(ret_text, "the first boot must be on the origin node, ",
               pair->disks.origin);
        break;
    case KMR_BLOCKER_NOT_SHARED:
        append(ret_text, kmr_blocker_text(blocker), "");
        return wait_for(KMR_WAIT_DISK_MODE, "");
    case KMR_BLOCKER_UNUSABLE:
        if (!explain_change(pair, ret_text)) {
            append(ret_text, pair->disks.problem, "");
        }
        break;
    case KMR_BLOCKER_READ_ONLY:
        append(ret_text, pair->read_only_text, "");
        /* Without the last primary's node, only a person knows an update. */
        if (!kmr_pair_is_online(pair, pair->consensus.record.owner.node)) {
            return wait_for(KMR_WAIT_CHOICE, "");
        }
        break;
    case KMR_BLOCKER_HASHING:
        append(ret_text, pair->read_only_text, "");
        break;
    case KMR_BLOCKER_CHANGED:
    case KMR_BLOCKER_EMPTY:
        if (explain_change(pair, ret_text)) {
            break; /* No choice of a replica would help. */
        }
        [[fallthrough]];
    case KMR_BLOCKER_OUTDATED:
    case KMR_BLOCKER_OTHER_VM:
    case KMR_BLOCKER_CONFLICT:
    case KMR_BLOCKER_NODE_OFFLINE:
        append(ret_text, kmr_blocker_text(blocker), "");
        return wait_for(KMR_WAIT_CHOICE, "");
    case KMR_BLOCKER_NONE:
    case KMR_BLOCKER_REFUSED:
    case KMR_BLOCKER_UNINSPECTED:
    case KMR_BLOCKER_NOT_OWNER:
    case KMR_BLOCKER_NOT_STANDBY:
        append(ret_text, kmr_blocker_text(blocker), "");
        break;
    }
    return wait_for(KMR_WAIT_NONE, "");
}

void kmr_wait_reason_last_standby(struct kmr_pair *pair)
{
    const char *node = pair->disks.last_node;
    const struct kmr_peer *last = kmr_pair_peer(pair, node);

    /* Whether the VM waits for a dead node is decided when that has left. */
    if (last && last->present && last->reachability == KMR_REACH_LOST) {
        kmr_step_set_reason(pair, KMR_REASON_OTHER, node);
        append(pair->reason, " does not answer, but is still in the cluster",
               "");
        return;
    }
    kmr_step_set_reason(pair, KMR_REASON_OTHER, "waits for ");
    append(pair->reason, node, ", which has most of the data");
    pair->wait = wait_for(KMR_WAIT_LAST_STANDBY, pair->node);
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
    if (peer->read_only == KMR_READ_ONLY_DIFFERENT) {
        return KMR_TEXT_READ_ONLY_DIFFERENT;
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

/* Any other peer may only vote. */
static bool is_known_host(const struct kmr_pair *pair,
                          const struct kmr_peer *peer)
{
    return peer->has_hosted ||
           kmr_text_equal(peer->node, pair->disks.last_node);
}

void kmr_wait_reason_no_standby(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_peer *offline = NULL, *present = NULL, *unfit = NULL;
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
            if (peer->read_only != KMR_READ_ONLY_DIFFERENT) {
                return;
            }
            unfit = peer;
        } else if (peer->present) {
            present = peer;
        } else if (peer->node[0] != '\0' &&
                   (!offline || is_known_host(pair, peer))) {
            offline = peer;
        }
    }
    if (unfit) {
        kmr_step_set_reason(pair, KMR_REASON_OTHER, "no node for a standby: ");
        append(text, unfit->node, KMR_TEXT_READ_ONLY_DIFFERENT);
        return;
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
        append(text, "the resource is started on no other node", "");
    } else if (offline->refused) {
        append(text, kmr_blocker_text(KMR_BLOCKER_REFUSED), "");
    } else {
        append(text, offline->node,
               offline->up ? " has no kemarid" : " is offline");
    }
}
