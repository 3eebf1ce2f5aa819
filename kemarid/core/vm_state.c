/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Maps the detailed phases of a VM's state machine (phase.h) to the few states
 * that operators see. The owner is the QEMU that runs the guest. "Holding"
 * means that clients get no replies until a change of roles is complete.
 */
#include "core/vm_state.h"

#include "core/text.h"

#define X(name, text) text,
KMR_TEXT_OF(kmr_vm_state_text, kmr_vm_state, KMR_VM_STATES(X))
#undef X

enum kmr_vm_state kmr_vm_state_of_owner(enum kmr_phase phase, bool standbys)
{
    switch (phase) {
    case KMR_PHASE_PROTECTED:
    case KMR_PHASE_HANDING_OVER:
        return KMR_VM_STATE_PROTECTED;
    case KMR_PHASE_INVITING:
    case KMR_PHASE_SYNCING:
    case KMR_PHASE_IN_SYNC:
        return KMR_VM_STATE_SYNCING;
    case KMR_PHASE_HOLDING:
    case KMR_PHASE_CLAIMED:
    case KMR_PHASE_TAKING_OVER: /* The guest is not running yet. */
    case KMR_PHASE_HANDED_OVER:
        return KMR_VM_STATE_HOLDING;
    case KMR_PHASE_DEGRADED:
    case KMR_PHASE_SHUTTING_DOWN:
        return standbys ? KMR_VM_STATE_DEGRADED : KMR_VM_STATE_UNPROTECTED;
    case KMR_PHASE_BOOTING:
    case KMR_PHASE_ADOPTING:
        return KMR_VM_STATE_UNPROTECTED;
    case KMR_PHASE_STOPPED:
    case KMR_PHASE_IDLE:
    case KMR_PHASE_SPARE:
    case KMR_PHASE_KILLING:
    case KMR_PHASE_STANDBY_STARTING:
    case KMR_PHASE_STANDBY_PREPARING:
    case KMR_PHASE_STANDBY_READY:
    case KMR_PHASE_STANDBY_SYNCING:
    case KMR_PHASE_SYNCHRONIZED:
    case KMR_PHASE_PRIMARY_LOST:
    case KMR_PHASE_COUNT:
        break;
    }
    return KMR_VM_STATE_FAILED;
}

enum kmr_vm_state kmr_vm_state_of_standby(enum kmr_phase phase)
{
    switch (phase) {
    case KMR_PHASE_STANDBY_STARTING:
    case KMR_PHASE_STANDBY_PREPARING:
    case KMR_PHASE_STANDBY_READY:
    case KMR_PHASE_STANDBY_SYNCING:
        return KMR_VM_STATE_SYNCING;
    case KMR_PHASE_SYNCHRONIZED:
        return KMR_VM_STATE_PROTECTED;
    case KMR_PHASE_PRIMARY_LOST:
        return KMR_VM_STATE_HOLDING;
    case KMR_PHASE_STOPPED:
    case KMR_PHASE_IDLE:
    case KMR_PHASE_ADOPTING:
    case KMR_PHASE_BOOTING:
    case KMR_PHASE_DEGRADED:
    case KMR_PHASE_INVITING:
    case KMR_PHASE_SYNCING:
    case KMR_PHASE_IN_SYNC:
    case KMR_PHASE_PROTECTED:
    case KMR_PHASE_HOLDING:
    case KMR_PHASE_HANDING_OVER:
    case KMR_PHASE_HANDED_OVER:
    case KMR_PHASE_SHUTTING_DOWN:
    case KMR_PHASE_CLAIMED:
    case KMR_PHASE_TAKING_OVER:
    case KMR_PHASE_SPARE:
    case KMR_PHASE_KILLING:
    case KMR_PHASE_COUNT:
        break;
    }
    return KMR_VM_STATE_FAILED;
}

enum kmr_vm_state kmr_vm_state_of_pair(const struct kmr_pair *pair)
{
    enum kmr_vm_state state = kmr_vm_state_of_standby(pair->phase);
    bool standbys = false;

    /* Any online node with a started promotable resource can be a standby. */
    for (unsigned i = 0; i < KMR_PEERS_MAX && !pair->nonpromotable; i++) {
        standbys |= pair->peers[i].present && pair->peers[i].started;
    }
    if (kmr_phase_is_owner(pair->phase)) {
        return kmr_vm_state_of_owner(pair->phase,
                                     standbys && pair->suspended_until_ms == 0);
    }
    /*
     * FAILED means here only that this node has no standby either. Then the
     * ownership record is all that is known.
     */
    if (state != KMR_VM_STATE_FAILED) {
        return state;
    }
    if (pair->consensus.record.mode == KMR_MODE_NONE ||
        pair->consensus.record.mode == KMR_MODE_DOWN) {
        return KMR_VM_STATE_STOPPED;
    }
    return pair->consensus.record.owner.dead ? KMR_VM_STATE_FAILED
                                             : KMR_VM_STATE_UNPROTECTED;
}

void kmr_vm_state_explain_no_standby(const char *vm, enum kmr_phase phase,
                                     const char *node,
                                     enum kmr_reason_code code,
                                     const char *reason, char *ret_text,
                                     size_t size)
{
    kmr_text_set(ret_text, size, vm);
    /* Such a reason begins with "waits to", and so continues the sentence. */
    if (code == KMR_REASON_BLOCKED) {
        kmr_text_add(ret_text, size, " ");
    } else if (node[0] == '\0') {
        kmr_text_add(ret_text, size, " does not run: ");
    } else {
        kmr_text_add(ret_text, size, " runs on ");
        kmr_text_add(ret_text, size, node);
        kmr_text_add(ret_text, size,
                     kmr_vm_state_of_owner(phase, true) == KMR_VM_STATE_SYNCING
                         ? ", its standby is not in sync yet: "
                         : " without a standby: ");
    }
    kmr_text_add(ret_text, size, reason);
}
