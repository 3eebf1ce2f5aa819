/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_WAIT_REASON_H
#define KMR_CORE_WAIT_REASON_H

/*
 * The texts that tell an operator what a VM is waiting for.
 *
 * A boot, a takeover or a change of the standby needs a "claim": a proposal for
 * the VM's ownership record, on which the nodes called voters decide. A
 * "blocker" (ownership_record.h) is the condition that delays it. The texts
 * appear in `kemarictl status`, which adds the advice (wait_kind.h).
 */

#include "core/step.h"

/* Writes why `claim` is blocked to `ret_text`, of KMR_REASON_MAX bytes. */
struct kmr_wait kmr_wait_reason_format(const struct kmr_pair *pair,
                                       enum kmr_claim claim,
                                       enum kmr_blocker blocker,
                                       char *ret_text);

/* Sets the owner's reason while it keeps the place of its last standby. */
void kmr_wait_reason_last_standby(struct kmr_pair *pair);

/* Sets the owner's reason if a PLACE event has found no node for a standby. */
void kmr_wait_reason_no_standby(struct kmr_step *step);

#endif
