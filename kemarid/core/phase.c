/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "core/pair.h"

#include "core/text.h"

/* The texts of pair.h's enums, and which phase may follow which. */

#define X(name, text) text,
KMR_TEXT_OF(kmr_want_text, kmr_want, KMR_WANTS(X))
KMR_TEXT_OF(kmr_claim_text, kmr_claim, KMR_CLAIMS(X))
KMR_TEXT_OF(kmr_engine_text, kmr_engine, KMR_ENGINE_STATES(X))
KMR_TEXT_OF(kmr_command_text, kmr_command, KMR_COMMANDS(X))
KMR_TEXT_OF(kmr_event_text, kmr_event_type, KMR_EVENTS(X))
KMR_TEXT_OF(kmr_effect_text, kmr_effect_type, KMR_EFFECTS(X))
#undef X

#define B(name) (1u << KMR_PHASE_##name)

/* A QEMU can die, or have to be killed, at any moment. */
#define DIES (B(KILLING) | B(IDLE) | B(STOPPED))

static const struct {
    const char *text;
    bool qemu, owner;
    uint32_t to;
} phases[] = {
#define X(name, text, qemu, owner) \
    [KMR_PHASE_##name] = { text, qemu, owner, KMR_PHASE_TO_##name },
/* clang-format off */
#define KMR_PHASE_TO_STOPPED B(IDLE) | B(ADOPTING) | B(STANDBY_STARTING)
#define KMR_PHASE_TO_IDLE                                                     \
    B(STOPPED) | B(ADOPTING) | B(BOOTING) | B(STANDBY_STARTING)
#define KMR_PHASE_TO_ADOPTING                                                 \
    DIES | B(DEGRADED) | B(SYNCING) | B(PROTECTED) | B(HOLDING) |                 \
        B(IN_SYNC) | B(CLAIMED) |                                             \
        B(HANDING_OVER) | B(HANDED_OVER) | B(STANDBY_READY) |                 \
        B(STANDBY_SYNCING) | B(SYNCHRONIZED) | B(PRIMARY_LOST) |              \
        B(TAKING_OVER)
#define KMR_PHASE_TO_BOOTING DIES | B(DEGRADED)
#define KMR_PHASE_TO_DEGRADED                                                     \
    DIES | B(INVITING) | B(HOLDING) | B(SHUTTING_DOWN)
#define KMR_PHASE_TO_INVITING DIES | B(DEGRADED) | B(SYNCING)
#define KMR_PHASE_TO_SYNCING DIES | B(DEGRADED) | B(IN_SYNC) | B(HOLDING)
#define KMR_PHASE_TO_IN_SYNC DIES | B(PROTECTED) | B(HOLDING)
#define KMR_PHASE_TO_PROTECTED                                                \
    DIES | B(HOLDING) | B(HANDING_OVER) | B(SHUTTING_DOWN)
#define KMR_PHASE_TO_HOLDING DIES | B(DEGRADED)
#define KMR_PHASE_TO_HANDING_OVER                                             \
    DIES | B(HANDED_OVER) | B(HOLDING) | B(PROTECTED)
#define KMR_PHASE_TO_HANDED_OVER DIES | B(HOLDING)
#define KMR_PHASE_TO_SHUTTING_DOWN DIES | B(HOLDING)
#define KMR_PHASE_TO_STANDBY_STARTING DIES | B(STANDBY_PREPARING)
#define KMR_PHASE_TO_STANDBY_PREPARING DIES | B(STANDBY_READY)
#define KMR_PHASE_TO_STANDBY_READY                                            \
    DIES | B(STANDBY_SYNCING) | B(SYNCHRONIZED) | B(PRIMARY_LOST)
#define KMR_PHASE_TO_STANDBY_SYNCING                                          \
    DIES | B(SYNCHRONIZED) | B(PRIMARY_LOST)
#define KMR_PHASE_TO_SYNCHRONIZED DIES | B(PRIMARY_LOST) | B(CLAIMED)
#define KMR_PHASE_TO_PRIMARY_LOST DIES | B(CLAIMED)
#define KMR_PHASE_TO_CLAIMED DIES | B(TAKING_OVER)
#define KMR_PHASE_TO_TAKING_OVER DIES | B(DEGRADED)
#define KMR_PHASE_TO_KILLING B(IDLE) | B(STOPPED)
    /* clang-format on */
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
    return (phases[from].to & (1u << to)) != 0;
}

/* ---- what has to be true in each ---- */

static bool is_owner(const struct kmr_pair *pair)
{
    return kmr_inst_is(&pair->consensus.record.owner, pair->instance);
}

/* It runs the guest, and nobody follows it. */
static const char *solo(const struct kmr_pair *pair)
{
    return !is_owner(pair) ? "the record names another owner"
           : pair->peer[0] ? "it has a standby"
                           : NULL;
}

/* A standby is on its way. */
static const char *with_candidate(const struct kmr_pair *pair)
{
    return !is_owner(pair)  ? "the record names another owner"
           : !pair->peer[0] ? "it has no standby"
                            : NULL;
}

/* Output is released on acknowledgement: R1 (a). */
static const char *protected(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;

    return record->mode != KMR_MODE_PAIRED ? "the record names no standby"
           : !kmr_inst_is(&record->standby, pair->peer)
               ? "the record names another standby"
               : with_candidate(pair);
}

/* Only a decided record lets a standby resume: R2. */
static const char *taking_over(const struct kmr_pair *pair)
{
    return is_owner(pair) ? NULL : "the record names another owner";
}

static const char *standby(const struct kmr_pair *pair)
{
    return is_owner(pair) ? "the record names it the owner" : NULL;
}

const char *kmr_phase_check_invariant(const struct kmr_pair *pair)
{
    if (kmr_phase_has_qemu(pair->phase) && !pair->instance[0]) {
        return "it has no instance";
    }
    switch (pair->phase) {
    case KMR_PHASE_DEGRADED:
        return solo(pair);
    case KMR_PHASE_INVITING:
    case KMR_PHASE_SYNCING:
    case KMR_PHASE_IN_SYNC:
        return with_candidate(pair);
    case KMR_PHASE_PROTECTED:
    case KMR_PHASE_HANDING_OVER:
        return protected(pair);
    case KMR_PHASE_CLAIMED:
    case KMR_PHASE_TAKING_OVER:
        return taking_over(pair);
    case KMR_PHASE_STANDBY_STARTING:
    case KMR_PHASE_STANDBY_PREPARING:
    case KMR_PHASE_STANDBY_READY:
    case KMR_PHASE_STANDBY_SYNCING:
    case KMR_PHASE_SYNCHRONIZED:
    case KMR_PHASE_PRIMARY_LOST:
        return standby(pair);
    case KMR_PHASE_STOPPED:
    case KMR_PHASE_IDLE:
    case KMR_PHASE_ADOPTING: /* what it is shows only now */
    case KMR_PHASE_BOOTING:
    case KMR_PHASE_HOLDING: /* another may have taken over */
    case KMR_PHASE_HANDED_OVER:
    case KMR_PHASE_SHUTTING_DOWN:
    case KMR_PHASE_KILLING:
    case KMR_PHASE_COUNT:
        break;
    }
    return NULL;
}
