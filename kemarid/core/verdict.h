/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_VERDICT_H
#define KMR_CORE_VERDICT_H

/*
 * A verdict says whether an administrator wants the guest to end, or to leave
 * this node. It normally comes with a demote or a stop. But a QEMU can outlive
 * those actions, and Pacemaker does not repeat them.
 */

#include "core/pair.h"

/* Returns true if the local QEMU has a role of which Pacemaker is unaware. */
bool kmr_verdict_is_needed(const struct kmr_pair *pair);

/* Returns true, and the event for the pair, if `verdict` changes anything. */
bool kmr_verdict_to_event(const struct kmr_pair *pair,
                          const struct kmr_event_stop *verdict,
                          struct kmr_event *ret_event);

#endif
