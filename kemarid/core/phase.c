/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The allowed transitions between the phases, and the invariant of each phase.
 *
 * Safety rules R1 and R2 are defined in docs/design/ownership.md.
 */
#include "core/phase.h"

#include "core/pair.h"

#define TO(name) (1u << KMR_PHASE_##name)

/* A QEMU can die, or have to be killed, at any moment. */
#define DIES (TO(KILLING) | TO(IDLE) | TO(STOPPED))

/* Each entry is a bit mask of the phases that may follow. */
static const uint32_t transitions[KMR_PHASE_COUNT] = {
    [KMR_PHASE_STOPPED] = TO(IDLE) | TO(ADOPTING) | TO(STANDBY_STARTING),
    [KMR_PHASE_IDLE] =
        TO(STOPPED) | TO(ADOPTING) | TO(BOOTING) | TO(STANDBY_STARTING),
    [KMR_PHASE_ADOPTING] =
        DIES | TO(DEGRADED) | TO(SYNCING) | TO(PROTECTED) | TO(HOLDING) |
        TO(IN_SYNC) | TO(CLAIMED) | TO(HANDING_OVER) | TO(HANDED_OVER) |
        TO(STANDBY_READY) | TO(STANDBY_SYNCING) | TO(SYNCHRONIZED) |
        TO(PRIMARY_LOST) | TO(TAKING_OVER) | TO(SPARE),
    [KMR_PHASE_BOOTING] = DIES | TO(DEGRADED),
    [KMR_PHASE_DEGRADED] =
        DIES | TO(INVITING) | TO(HOLDING) | TO(SHUTTING_DOWN),
    [KMR_PHASE_INVITING] = DIES | TO(DEGRADED) | TO(SYNCING),
    [KMR_PHASE_SYNCING] = DIES | TO(DEGRADED) | TO(IN_SYNC) | TO(HOLDING),
    [KMR_PHASE_IN_SYNC] = DIES | TO(PROTECTED) | TO(HOLDING),
    [KMR_PHASE_PROTECTED] =
        DIES | TO(HOLDING) | TO(HANDING_OVER) | TO(SHUTTING_DOWN),
    [KMR_PHASE_HOLDING] = DIES | TO(DEGRADED) | TO(HANDED_OVER),
    [KMR_PHASE_HANDING_OVER] =
        DIES | TO(HANDED_OVER) | TO(HOLDING) | TO(PROTECTED),
    [KMR_PHASE_HANDED_OVER] = DIES | TO(HOLDING),
    [KMR_PHASE_SHUTTING_DOWN] = DIES | TO(HOLDING),
    [KMR_PHASE_STANDBY_STARTING] = DIES | TO(STANDBY_PREPARING) | TO(SPARE),
    [KMR_PHASE_SPARE] = DIES | TO(STANDBY_PREPARING),
    [KMR_PHASE_STANDBY_PREPARING] = DIES | TO(STANDBY_READY),
    [KMR_PHASE_STANDBY_READY] =
        DIES | TO(STANDBY_SYNCING) | TO(SYNCHRONIZED) | TO(PRIMARY_LOST),
    [KMR_PHASE_STANDBY_SYNCING] = DIES | TO(SYNCHRONIZED) | TO(PRIMARY_LOST),
    [KMR_PHASE_SYNCHRONIZED] = DIES | TO(PRIMARY_LOST) | TO(CLAIMED),
    [KMR_PHASE_PRIMARY_LOST] = DIES | TO(CLAIMED),
    [KMR_PHASE_CLAIMED] = DIES | TO(TAKING_OVER),
    [KMR_PHASE_TAKING_OVER] = DIES | TO(DEGRADED),
    [KMR_PHASE_KILLING] = TO(IDLE) | TO(STOPPED),
};

static const struct {
    const char *text;
    bool qemu, owner;
} phases[] = {
#define X(name, text, qemu, owner) { text, qemu, owner },
    KMR_PHASES(X)
#undef X
};

const char *kmr_phase_text(enum kmr_phase phase)
{
    return (unsigned)phase < KMR_PHASE_COUNT ? phases[phase].text : "?";
}

bool kmr_phase_has_qemu(enum kmr_phase phase)
{
    return phases[phase].qemu;
}

bool kmr_phase_is_owner(enum kmr_phase phase)
{
    return phases[phase].owner;
}

bool kmr_phase_allows_transition(enum kmr_phase from, enum kmr_phase to)
{
    return (transitions[from] & (1u << to)) != 0;
}

/* ---- Invariants: each check returns the violation, or NULL ---- */

/* `pair->instance` is the local QEMU's UUID, and `pair->peer` the other's. */
static bool is_owner(const struct kmr_pair *pair)
{
    return kmr_inst_is(&pair->consensus.record.owner, pair->instance);
}

static const char *check_degraded(const struct kmr_pair *pair)
{
    return !is_owner(pair) ? "the VM's ownership record names another QEMU as "
                             "primary"
           : pair->peer[0] ? "the VM should have no standby, but one is still "
                             "assigned"
                           : NULL;
}

static const char *check_candidate(const struct kmr_pair *pair)
{
    return !is_owner(pair)  ? "the VM's ownership record names another QEMU as "
                              "primary"
           : !pair->peer[0] ? "the VM should have a standby, but none is "
                              "assigned"
                            : NULL;
}

/* R1 (a): only the recorded standby's acknowledgment may release output. */
static const char *check_protected(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;

    return record->mode != KMR_MODE_PAIRED
               ? "the VM's ownership record names no standby"
           : !kmr_inst_is(&record->standby, pair->peer)
               ? "the VM's ownership record names another standby"
               : check_candidate(pair);
}

/* Only a decided record lets a standby resume: R2. */
static const char *check_taking_over(const struct kmr_pair *pair)
{
    return is_owner(pair) ? NULL
                          : "the VM's ownership record names another QEMU as "
                            "primary";
}

static const char *check_standby(const struct kmr_pair *pair)
{
    return is_owner(pair) ? "this QEMU is a standby, but the VM's ownership "
                            "record names it as primary"
                          : NULL;
}

static const char *check_spare(const struct kmr_pair *pair)
{
    return is_owner(pair) ||
                   kmr_inst_is(&pair->consensus.record.standby, pair->instance)
               ? "this QEMU is a spare, but the VM's ownership record names it"
               : NULL;
}

const char *kmr_phase_check_invariant(const struct kmr_pair *pair)
{
    if (kmr_phase_has_qemu(pair->phase) && !pair->instance[0]) {
        return "the VM should have a QEMU on this node, but no QEMU ID is set";
    }
    switch (pair->phase) {
    case KMR_PHASE_DEGRADED:
        return check_degraded(pair);
    case KMR_PHASE_INVITING:
    case KMR_PHASE_SYNCING:
    case KMR_PHASE_IN_SYNC:
        return check_candidate(pair);
    case KMR_PHASE_PROTECTED:
    case KMR_PHASE_HANDING_OVER:
        return check_protected(pair);
    case KMR_PHASE_CLAIMED:
    case KMR_PHASE_TAKING_OVER:
        return check_taking_over(pair);
    case KMR_PHASE_STANDBY_STARTING:
    case KMR_PHASE_STANDBY_PREPARING:
    case KMR_PHASE_STANDBY_READY:
    case KMR_PHASE_STANDBY_SYNCING:
    case KMR_PHASE_SYNCHRONIZED:
    case KMR_PHASE_PRIMARY_LOST:
        return check_standby(pair);
    case KMR_PHASE_SPARE:
        return check_spare(pair);
    case KMR_PHASE_STOPPED:
    case KMR_PHASE_IDLE:
    case KMR_PHASE_ADOPTING: /* The role is not known yet. */
    case KMR_PHASE_BOOTING:
    case KMR_PHASE_HOLDING: /* The standby may have taken over. */
    case KMR_PHASE_HANDED_OVER:
    case KMR_PHASE_SHUTTING_DOWN:
    case KMR_PHASE_KILLING:
    case KMR_PHASE_COUNT:
        break;
    }
    return NULL;
}
