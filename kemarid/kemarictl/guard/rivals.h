/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_GUARD_RIVALS_H
#define KMR_KEMARICTL_GUARD_RIVALS_H

/*
 * The definitions alone do not show each conflict. An image can have several
 * names, such as /dev/vg/lv and /dev/mapper/vg-lv, and a guest need not be one
 * of Kemari. So the nodes compare what a definition adds with all their
 * domains.
 */

#include "kemarictl/guard/evidence.h"

/* Adds the `rivals` and the `doubts` of a DEFINE. The claims must be there. */
void kmr_ctl_rivals_find(struct kmr_ctl_evidence *evidence,
                         const struct kmr_ctl_effect *effect);

#endif
