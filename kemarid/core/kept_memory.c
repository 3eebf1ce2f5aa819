/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The lifetime of a guest's memory between two QEMUs on one node. */
#include "core/kept_memory.h"

#include "core/text.h"

uint32_t kmr_kept_memory_ms(const struct kmr_pair *pair)
{
    /* A non-promotable VM does not come back to the node that it has left. */
    return pair->nonpromotable ? 0 : pair->timeouts.kept_memory_ms;
}

bool kmr_kept_memory_is_due(const struct kmr_pair *pair)
{
    return kmr_kept_memory_ms(pair) != 0 &&
           (pair->phase == KMR_PHASE_PROTECTED || kmr_pair_hosts_standby(pair));
}

static const char *discard_reason(const struct kmr_kept_memory *kept,
                                  const struct kmr_pair *pair, uint64_t now_ms)
{
    const struct kmr_record *record = &pair->consensus.record;

    if (record->mode == KMR_MODE_DOWN || pair->phase == KMR_PHASE_BOOTING) {
        return "the guest has stopped";
    }
    if (record->mode == KMR_MODE_PAIRED &&
        !kmr_text_equal(record->owner.node, pair->node) &&
        !kmr_text_equal(record->standby.node, pair->node)) {
        return "another node has the standby";
    }
    /* Yellow is no reason: a pulled cable is enough for that. */
    if (pair->color == KMR_COLOR_RED) {
        return "this node reports hardware errors";
    }
    if (kept->tries >= KMR_KEPT_MEMORY_TRIES) {
        return "several standbys in a row have failed with it";
    }
    if (now_ms >= kept->until_ms) {
        return "no standby has started within kept_memory_ms";
    }
    return NULL;
}

const char *kmr_kept_memory_step(struct kmr_kept_memory *kept,
                                 const struct kmr_pair *pair, uint64_t now_ms)
{
    /* One step can lead from the death of a QEMU to the boot of the next. */
    if (kept->until_ms == 0 && (!kmr_phase_has_qemu(pair->phase) ||
                                pair->phase == KMR_PHASE_BOOTING)) {
        kept->until_ms = now_ms + pair->timeouts.kept_memory_ms;
    }
    if (pair->phase == KMR_PHASE_SYNCHRONIZED) {
        kept->tries = 0;
    }
    return kept->until_ms != 0 ? discard_reason(kept, pair, now_ms) : NULL;
}

void kmr_kept_memory_reuse(struct kmr_kept_memory *kept)
{
    kept->until_ms = 0;
    kept->tries++;
}

void kmr_kept_memory_reconcile(struct kmr_pair *pair, uint64_t now_ms)
{
    const struct kmr_record *record = &pair->consensus.record;

    if (!kmr_phase_has_qemu(pair->phase) || !pair->demand.keeps_memory) {
        pair->last_peer.node[0] = '\0';
    } else if (record->mode == KMR_MODE_PAIRED) {
        pair->last_peer = kmr_inst_is(&record->owner, pair->instance)
                              ? record->standby
                              : record->owner;
        pair->unpaired_ms = 0;
    } else if (pair->unpaired_ms == 0) {
        pair->unpaired_ms = now_ms;
    }
}

bool kmr_kept_memory_is_on(const struct kmr_pair *pair,
                           const struct kmr_peer *peer, uint64_t now_ms)
{
    return kmr_text_equal(peer->node, pair->last_peer.node) &&
           peer->boot == pair->last_peer.boot &&
           now_ms < pair->unpaired_ms + pair->timeouts.kept_memory_ms;
}
