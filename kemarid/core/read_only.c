/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps a guest away from other read-only images. See read_only.h. */
#include "core/read_only.h"

#include "core/standby.h"
#include "core/step.h"
#include "core/text.h"

void kmr_read_only_on_event(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;

    pair->read_only = event->read_only.local;
    kmr_text_set(pair->read_only_text, sizeof(pair->read_only_text),
                 event->reason);
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        pair->peers[i].read_only = event->read_only.peers[i];
    }
}

void kmr_read_only_reconcile(struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;
    const struct kmr_inst *owner = &pair->consensus.record.owner;
    bool follows = pair->phase == KMR_PHASE_STANDBY_STARTING ||
                   pair->phase == KMR_PHASE_STANDBY_PREPARING ||
                   pair->phase == KMR_PHASE_SPARE ||
                   kmr_pair_hosts_standby(pair);
    /* A standby that is about to take over has the guest's only memory. */
    bool takes_over = owner->dead || pair->claim != KMR_CLAIM_NONE ||
                      kmr_inst_is(owner, pair->instance);

    if (pair->read_only == KMR_READ_ONLY_DIFFERENT && follows && !takes_over) {
        kmr_standby_abort(step, pair->read_only_text);
    }
}
