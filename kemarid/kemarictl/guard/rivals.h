/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_GUARD_RIVALS_H
#define KMR_KEMARICTL_GUARD_RIVALS_H

/*
 * The definitions alone do not show each conflict. An image can have several
 * names, such as /dev/vg/lv and /dev/mapper/vg-lv, and a guest need not be one
 * of Kemari. So the nodes compare what a definition adds with all their
 * domains. They also find a new image that a reboot would take away.
 */

#include "kemarictl/guard/evidence.h"

/*
 * Adds the conflicts of a DEFINE to `evidence->rivals`, and what a node could
 * not check to `evidence->doubts`. `evidence->claims` must be filled in. This
 * fails if kemarid does not ask the nodes, as for a user other than root.
 */
kmr_err kmr_ctl_rivals_find(struct kmr_ctl_evidence *evidence,
                            const struct kmr_ctl_effect *effect);

#endif
