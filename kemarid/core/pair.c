/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Initializes a pair, the state machine of one VM on this node, and answers
 * queries about its state. pair_step.c has the entry point that changes it.
 */
#include "core/pair.h"

#include <string.h>

#include "core/pair_timing.h"
#include "core/text.h"

#define X(name, text) text,
KMR_TEXT_OF(kmr_want_text, kmr_want, KMR_WANTS(X))
KMR_TEXT_OF(kmr_claim_text, kmr_claim, KMR_CLAIMS(X))
KMR_TEXT_OF(kmr_engine_text, kmr_engine, KMR_ENGINE_STATES(X))
KMR_TEXT_OF(kmr_command_text, kmr_command, KMR_COMMANDS(X))
KMR_TEXT_OF(kmr_event_text, kmr_event_type, KMR_EVENTS(X))
KMR_TEXT_OF(kmr_effect_text, kmr_effect_type, KMR_EFFECTS(X))
KMR_TEXT_OF(kmr_spare_stage_text, kmr_spare_stage, KMR_SPARE_STAGES(X))
KMR_TEXT_OF(kmr_spare_obstacle_text, kmr_spare_obstacle, KMR_SPARE_OBSTACLES(X))
#undef X

void kmr_pair_init(struct kmr_pair *pair, const char *vm, const char *node,
                   uint64_t boot)
{
    memset(pair, 0, sizeof(*pair));
    kmr_text_set(pair->vm, sizeof(pair->vm), vm);
    kmr_text_set(pair->node, sizeof(pair->node), node);
    pair->boot = boot;
    pair->timeouts = kmr_timeouts_default();
    pair->policy = kmr_guest_policy_default();
    kmr_consensus_init(&pair->consensus, node);
}

bool kmr_pair_owns(const struct kmr_pair *pair)
{
    return kmr_phase_is_owner(pair->phase) &&
           pair->phase != KMR_PHASE_HANDED_OVER &&
           kmr_inst_is(&pair->consensus.record.owner, pair->instance) &&
           !pair->consensus.record.owner.dead;
}

bool kmr_pair_hosts_guest(const struct kmr_pair *pair)
{
    const struct kmr_inst *owner = &pair->consensus.record.owner;

    return (kmr_phase_is_owner(pair->phase) ||
            pair->phase == KMR_PHASE_ADOPTING) &&
           !owner->dead && kmr_inst_is(owner, pair->instance);
}

bool kmr_pair_hosts_standby(const struct kmr_pair *pair)
{
    return pair->phase == KMR_PHASE_STANDBY_READY ||
           pair->phase == KMR_PHASE_STANDBY_SYNCING ||
           pair->phase == KMR_PHASE_SYNCHRONIZED;
}

/*
 * The cases are in order of urgency: a second copy of the VM, a guest that has
 * stopped for a fault, tampered images, a failed boot or promote, and a network
 * fault. A healthy pair shows a reason only if a change of roles is blocked, or
 * after a wrong checksum.
 */
const char *kmr_pair_reason(const struct kmr_pair *pair)
{
    const struct kmr_peer *standby = kmr_pair_peer(pair, pair->peer_node);
    bool healthy = pair->phase == KMR_PHASE_PROTECTED ||
                   pair->phase == KMR_PHASE_SYNCHRONIZED;

    if (pair->duplicate_warning[0] != '\0') {
        return pair->duplicate_warning;
    }
    if (pair->fault_text[0] != '\0') {
        return pair->fault_text;
    }
    if (pair->disks.damage != KMR_DAMAGE_NONE && kmr_pair_owns(pair)) {
        return pair->disks.problem;
    }
    if (pair->nonpromotable && pair->phase == KMR_PHASE_DEGRADED &&
        pair->moving_to[0] == '\0' && pair->migration_error[0] == '\0' &&
        !kmr_postcopy_is_incomplete(pair->postcopy.status)) {
        return "the resource is not promotable; see `kemarictl protect`";
    }
    if (pair->failure[0] != '\0' && pair->phase == KMR_PHASE_IDLE) {
        return pair->failure; /* Pacemaker's restart has replaced `reason`. */
    }
    if (pair->network.reason[0] != '\0' && pair->phase == KMR_PHASE_PROTECTED) {
        return pair->network.reason;
    }
    if (pair->demoted && pair->phase == KMR_PHASE_PROTECTED && standby &&
        standby->side.fault != KMR_SIDE_NONE) {
        return "the standby cannot use its storage, or cannot vote";
    }
    if (pair->phase == KMR_PHASE_BOOTING &&
        pair->reason_code == KMR_REASON_OTHER) {
        return "the guest does not run yet; waiting for libvirt to start QEMU";
    }
    if (pair->wrong_checksum_ms != 0 && pair->phase == KMR_PHASE_PROTECTED &&
        pair->reason_code != KMR_REASON_BLOCKED) {
        return "a standby was replaced because its memory had a wrong "
               "checksum; find its host with `kemarictl events`, and test the "
               "memory of both hosts";
    }
    return healthy && pair->reason_code != KMR_REASON_BLOCKED ? ""
                                                              : pair->reason;
}

enum kmr_reason_code kmr_pair_reason_code(const struct kmr_pair *pair)
{
    const char *shown = kmr_pair_reason(pair);

    /* The pointer tells which text was chosen. Only three have a code. */
    if (shown == pair->fault_text) {
        return KMR_REASON_GUEST_FAULT;
    }
    if (shown == pair->reason) {
        return pair->reason_code;
    }
    return shown == pair->failure ? pair->failure_code : KMR_REASON_OTHER;
}

bool kmr_pair_must_move(const struct kmr_pair *pair)
{
    return pair->demoted || pair->moving_to[0] != '\0';
}

bool kmr_pair_handover_pending(const struct kmr_pair *pair)
{
    return pair->demoted && pair->phase != KMR_PHASE_HANDING_OVER &&
           pair->phase != KMR_PHASE_HANDED_OVER;
}

const char *kmr_pair_unmanaged_node(const struct kmr_pair *pair)
{
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if (pair->peers[i].present && pair->peers[i].unmanaged) {
            return pair->peers[i].node;
        }
    }
    return pair->unmanaged ? pair->node : NULL;
}

const struct kmr_peer *kmr_pair_peer(const struct kmr_pair *pair,
                                     const char *node)
{
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if (kmr_text_equal(pair->peers[i].node, node)) {
            return &pair->peers[i];
        }
    }
    return NULL;
}

bool kmr_pair_is_online(const struct kmr_pair *pair, const char *node)
{
    const struct kmr_peer *peer = kmr_pair_peer(pair, node);

    return kmr_text_equal(node, pair->node) || (peer && peer->present);
}

static bool is_lost(const struct kmr_pair *pair, const struct kmr_inst *inst)
{
    return inst->id[0] != '\0' && !inst->dead &&
           !kmr_pair_is_online(pair, inst->node);
}

const char *kmr_pair_lost_writer(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;

    if (record->replicated) {
        return "";
    }
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        if (is_lost(pair, &record->earlier[i])) {
            return record->earlier[i].node;
        }
    }
    return is_lost(pair, &record->owner) ? record->owner.node : "";
}

bool kmr_pair_can_vote(const struct kmr_pair *pair,
                       const struct kmr_voter *voter)
{
    return kmr_pair_is_online(pair, voter->node) &&
           kmr_text_equal(kmr_consensus_id_of(&pair->consensus, voter->node),
                          voter->id);
}

bool kmr_pair_has_refused_peer(const struct kmr_pair *pair)
{
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if (pair->peers[i].refused) {
            return true;
        }
    }
    return false;
}

uint32_t kmr_pair_settle_ms(const struct kmr_pair *pair)
{
    return pair->demand.idle_cpus ? KMR_SETTLE_SHORT_MS : KMR_SETTLE_MS;
}

bool kmr_pair_has_active_peer(const struct kmr_pair *pair)
{
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];

        if (peer->present && (peer->started || peer->has_qemu)) {
            return true;
        }
    }
    return false;
}

bool kmr_pair_is_dormant(const struct kmr_pair *pair)
{
    if (kmr_pair_has_active_peer(pair)) {
        return false;
    }
    /*
     * The resource is stopped here, too. No vote or metadata I/O is pending,
     * the replica is closed, and all recorded QEMUs are confirmed dead.
     */
    return pair->phase == KMR_PHASE_STOPPED && pair->claim == KMR_CLAIM_NONE &&
           pair->disks.request.op == KMR_STORE_NONE &&
           !pair->disks.replica.meta.open &&
           kmr_record_all_dead(&pair->consensus.record);
}

bool kmr_pair_has_left(const struct kmr_pair *pair)
{
    /*
     * kemarid waits only while it is giving up its vote. It keeps the vote if
     * the VM has stopped meanwhile, or if it is the last voter.
     */
    return !pair->leaving || pair->consensus.record.mode == KMR_MODE_DOWN ||
           !kmr_record_voter(&pair->consensus.record, pair->node) ||
           kmr_record_voters(&pair->consensus.record) == 1;
}
