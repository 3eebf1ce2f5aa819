/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_GUARD_PREVIEW_H
#define KMR_KEMARICTL_GUARD_PREVIEW_H

#include "kemarictl/guard/judge.h"

/*
 * Puts a plan and the guard's remarks into words, and returns a scratch list of
 * lines. The summary of the plan stands for the effects on `vm`, which may be
 * NULL. This is a pure function.
 */
const char **kmr_ctl_preview(const struct kmr_ctl_cluster *cluster,
                             const struct kmr_ctl_plan *plan, const char *vm,
                             const struct kmr_ctl_ruling *ruling);

#endif
