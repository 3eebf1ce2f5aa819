/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Queries and updates a VM's ownership record, and checks claims against it. A
 * claim is a node's proposal for the next record, such as a boot or a takeover.
 *
 * A superseded owner stays in the list `earlier` until it is confirmed dead.
 * Its QEMU may still run, and must not write to a disk that the new owner uses
 * (R6 in docs/design/ownership.md).
 */
#include "core/ownership_record.h"

#include <string.h>

#include "core/text.h"

#define X(name, text) text,
KMR_TEXT_OF(kmr_mode_text, kmr_mode, KMR_MODES(X))
KMR_TEXT_OF(kmr_blocker_text, kmr_blocker, KMR_BLOCKERS(X))
#undef X

bool kmr_blocker_is_data_error(enum kmr_blocker blocker)
{
    return blocker >= KMR_BLOCKER_STALE && blocker <= KMR_BLOCKER_NODE_OFFLINE;
}

bool kmr_inst_is(const struct kmr_inst *inst, const char *id)
{
    return inst->id[0] != '\0' && kmr_text_equal(inst->id, id);
}

unsigned kmr_record_voters(const struct kmr_record *record)
{
    unsigned count = 0;

    while (count < KMR_VOTERS_MAX && record->voters[count].node[0] != '\0') {
        count++;
    }
    return count;
}

const struct kmr_voter *kmr_record_voter(const struct kmr_record *record,
                                         const char *node)
{
    for (unsigned i = 0; i < kmr_record_voters(record); i++) {
        if (kmr_text_equal(record->voters[i].node, node)) {
            return &record->voters[i];
        }
    }
    return NULL;
}

bool kmr_record_add_voter(struct kmr_record *record, const char *node,
                          const char *id)
{
    unsigned at = 0;

    while (at < KMR_VOTERS_MAX && record->voters[at].node[0] != '\0' &&
           !kmr_text_equal(record->voters[at].node, node)) {
        at++;
    }
    if (at == KMR_VOTERS_MAX) {
        return false;
    }
    kmr_text_set(record->voters[at].node, KMR_NODE_MAX, node);
    kmr_text_set(record->voters[at].id, KMR_UUID_MAX, id);
    return true;
}

void kmr_record_remove_voter(struct kmr_record *record, const char *node)
{
    unsigned count = kmr_record_voters(record);
    unsigned kept = 0;

    for (unsigned i = 0; i < count; i++) {
        if (!kmr_text_equal(record->voters[i].node, node)) {
            record->voters[kept++] = record->voters[i];
        }
    }
    memset(&record->voters[kept], 0,
           (KMR_VOTERS_MAX - kept) * sizeof(record->voters[0]));
}

uint64_t kmr_record_lineage(const struct kmr_record *record)
{
    const char *id = record->voters[0].id;

    return record->lineage != 0 || id[0] == '\0'
               ? record->lineage
               : kmr_fnv1a(KMR_FNV1A_INIT, id, strlen(id));
}

bool kmr_record_is_related(const struct kmr_record *record,
                           const struct kmr_record *other)
{
    if (record->generation == 0 || other->generation == 0 ||
        kmr_record_lineage(record) == kmr_record_lineage(other)) {
        return true;
    }
    for (unsigned i = 0; i < kmr_record_voters(record); i++) {
        const struct kmr_voter *voter = &record->voters[i];
        const struct kmr_voter *same = kmr_record_voter(other, voter->node);

        if (same && kmr_text_equal(same->id, voter->id)) {
            return true;
        }
    }
    return false;
}

static bool is_gone(const struct kmr_inst *inst)
{
    return inst->id[0] == '\0' || inst->dead;
}

/* R6: returns true if no earlier owner can write to the current disks. */
static bool earlier_gone(const struct kmr_record *record, bool frozen_is_gone)
{
    /* An earlier owner writes only to its own stale replica, and cannot release
     * output without a standby. */
    if (record->replicated) {
        return true;
    }
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        const struct kmr_inst *inst = &record->earlier[i];

        if (!is_gone(inst) && !(frozen_is_gone && inst->frozen)) {
            return false;
        }
    }
    return true;
}

bool kmr_record_needs_no_fencing(const struct kmr_record *record)
{
    return record->replicated || record->reserved;
}

bool kmr_record_is_current(const struct kmr_record *record, const char *node)
{
    return !record->replicated || kmr_text_equal(record->owner.node, node) ||
           kmr_text_equal(record->standby.node, node);
}

/* kmr_claim_force() records an owner that has no boot ID. */
bool kmr_record_is_forced(const struct kmr_record *record)
{
    return record->mode == KMR_MODE_DOWN && record->owner.boot == 0;
}

enum kmr_blocker kmr_record_may_boot(const struct kmr_record *record,
                                     const char *node)
{
    if (record->mode == KMR_MODE_NONE) {
        return KMR_BLOCKER_NONE;
    }
    if (!kmr_record_is_current(record, node)) {
        return KMR_BLOCKER_STALE;
    }
    if (!is_gone(&record->owner)) {
        return KMR_BLOCKER_OWNER_ALIVE;
    }
    /* For a boot, even a frozen earlier owner must be dead. */
    if (!earlier_gone(record, false)) {
        return KMR_BLOCKER_EARLIER_ALIVE;
    }
    /* The standby may take over soon, and has newer state than the disk. */
    if (record->mode == KMR_MODE_PAIRED && !is_gone(&record->standby)) {
        return KMR_BLOCKER_STANDBY_ALIVE;
    }
    return KMR_BLOCKER_NONE;
}

/* The old owner must be dead, or fit into the next record's `earlier`. */
enum kmr_blocker kmr_record_may_take_over(const struct kmr_record *record,
                                          const char *id)
{
    struct kmr_record next;

    if (record->mode != KMR_MODE_PAIRED || !kmr_inst_is(&record->standby, id) ||
        record->standby.dead) {
        return KMR_BLOCKER_NOT_STANDBY;
    }
    /* Build the next record on trial, to see whether its list has room. */
    kmr_record_next(record, id, &next);
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        if (is_gone(&record->owner) ||
            kmr_inst_is(&next.earlier[i], record->owner.id)) {
            return KMR_BLOCKER_NONE;
        }
    }
    return KMR_BLOCKER_TOO_MANY_OWNERS;
}

enum kmr_blocker kmr_record_may_resume(const struct kmr_record *record,
                                       const char *id)
{
    if (record->mode != KMR_MODE_DEGRADED || !kmr_inst_is(&record->owner, id) ||
        record->owner.dead) {
        return KMR_BLOCKER_NOT_OWNER;
    }
    /* A frozen earlier owner no longer writes, so it need not be dead. */
    return earlier_gone(record, true) ? KMR_BLOCKER_NONE
                                      : KMR_BLOCKER_EARLIER_ALIVE;
}

static bool is_owner(const struct kmr_record *record, const char *id)
{
    return (record->mode == KMR_MODE_DEGRADED ||
            record->mode == KMR_MODE_PAIRED) &&
           kmr_inst_is(&record->owner, id) && !record->owner.dead;
}

enum kmr_blocker kmr_record_may_degrade(const struct kmr_record *record,
                                        const char *id)
{
    return is_owner(record, id) ? KMR_BLOCKER_NONE : KMR_BLOCKER_NOT_OWNER;
}

enum kmr_blocker kmr_record_may_pair(const struct kmr_record *record,
                                     const char *id)
{
    if (!is_owner(record, id)) {
        return KMR_BLOCKER_NOT_OWNER;
    }
    if (record->mode != KMR_MODE_DEGRADED) {
        return KMR_BLOCKER_STANDBY_ALIVE;
    }
    return KMR_BLOCKER_NONE;
}

bool kmr_record_has_successor(const struct kmr_record *record, const char *id)
{
    return (record->mode == KMR_MODE_PAIRED &&
            kmr_inst_is(&record->owner, id)) ||
           kmr_record_was_owner(record, id);
}

static bool may_live(const struct kmr_inst *inst)
{
    return inst->id[0] != '\0' && !inst->dead;
}

bool kmr_record_all_dead(const struct kmr_record *record)
{
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        if (may_live(&record->earlier[i])) {
            return false;
        }
    }
    return !may_live(&record->owner) && !may_live(&record->standby);
}

bool kmr_record_was_owner(const struct kmr_record *record, const char *id)
{
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        if (kmr_inst_is(&record->earlier[i], id)) {
            return true;
        }
    }
    return false;
}

/* Adds `inst` to the earlier owners if it may be alive and there is room. */
static void keep_earlier(struct kmr_record *next, const struct kmr_inst *inst)
{
    if (is_gone(inst)) {
        return;
    }
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        if (next->earlier[i].id[0] == '\0') {
            next->earlier[i] = *inst;
            return;
        }
    }
}

void kmr_record_next(const struct kmr_record *record, const char *id,
                     struct kmr_record *ret_next)
{
    memset(ret_next, 0, sizeof(*ret_next));
    ret_next->generation = record->generation + 1;
    ret_next->lineage = kmr_record_lineage(record);
    ret_next->replicated = record->replicated;
    ret_next->reserved = record->reserved;
    memcpy(ret_next->voters, record->voters, sizeof(ret_next->voters));
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        keep_earlier(ret_next, &record->earlier[i]);
    }
    if (!kmr_inst_is(&record->owner, id)) {
        struct kmr_inst owner = record->owner;

        owner.until = ret_next->generation;
        keep_earlier(ret_next, &owner);
    }
}

static bool merge_dead(struct kmr_record *record, const struct kmr_inst *inst)
{
    return inst->dead && kmr_record_set_dead(record, inst->id);
}

/* Merges the `dead` and `frozen` flags. Returns true if `record` changed. */
static bool merge_facts(struct kmr_record *record,
                        const struct kmr_record *other)
{
    bool changed = merge_dead(record, &other->owner);

    changed |= merge_dead(record, &other->standby);
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        const struct kmr_inst *inst = &other->earlier[i];

        changed |= merge_dead(record, inst);
        /* `until` superseded this owner, so it froze one generation before. */
        if (inst->frozen) {
            changed |= kmr_record_set_frozen(record, inst->id, inst->until - 1);
        }
    }
    if (other->owner.frozen) {
        changed |=
            kmr_record_set_frozen(record, other->owner.id, other->generation);
    }
    return changed;
}

bool kmr_record_learn(struct kmr_record *record, const struct kmr_record *other,
                      bool *ret_newer)
{
    *ret_newer = other->generation > record->generation;
    if (*ret_newer) {
        struct kmr_record old = *record;

        *record = *other;
        merge_facts(record, &old);
        return true;
    }
    return merge_facts(record, other);
}

static bool set_dead(struct kmr_inst *inst, const char *id)
{
    if (!kmr_inst_is(inst, id) || inst->dead) {
        return false;
    }
    inst->dead = true;
    return true;
}

bool kmr_record_set_dead(struct kmr_record *record, const char *id)
{
    bool changed = set_dead(&record->owner, id);

    changed |= set_dead(&record->standby, id);
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        changed |= set_dead(&record->earlier[i], id);
    }
    return changed;
}

bool kmr_record_set_frozen(struct kmr_record *record, const char *id,
                           uint64_t generation)
{
    struct kmr_inst *inst = NULL;

    /*
     * A frozen QEMU has stopped its guest for a handover. That counts only if
     * `generation` is still current, or the very next one replaced the owner.
     * Otherwise the handover may have failed, and the guest resumed.
     */
    if (kmr_inst_is(&record->owner, id) && record->generation == generation) {
        inst = &record->owner;
    }
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        if (kmr_inst_is(&record->earlier[i], id) &&
            record->earlier[i].until == generation + 1) {
            inst = &record->earlier[i];
        }
    }
    if (!inst || inst->frozen) {
        return false;
    }
    inst->frozen = true;
    return true;
}
