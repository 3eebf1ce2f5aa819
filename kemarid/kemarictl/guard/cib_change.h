/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_GUARD_CIB_CHANGE_H
#define KMR_KEMARICTL_GUARD_CIB_CHANGE_H

#include "kemarictl/guard/plan.h"

/*
 * Appends to `effects` what a commit would really do that replaces the
 * <configuration> `old` by `new`: each DEFINE, STOP, BOOT and DRAIN, and a
 * CONFIGURE if more than Kemari's records differ. This is a pure function.
 */
void kmr_ctl_cib_change_list(const xmlNode *old, const xmlNode *new,
                             struct kmr_ctl_plan *effects);

#endif
