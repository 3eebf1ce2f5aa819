/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Adds a rule's remark to a ruling; see judge.h. This is not in judge.c, which
 * calls the rules, so that the files do not depend on each other.
 */
#include "kemarictl/guard/judge.h"

#include "kemarictl/vm/task.h"

void kmr_ctl_judge_remark(struct kmr_ctl_ruling *ruling,
                          struct kmr_ctl_remark remark)
{
    KMR_CTL_APPEND_COPY(ruling->remarks, remark);
}
