/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The rules call this, and judge.c calls the rules. See judge.h. */
#include "kemarictl/guard/judge.h"

#include "kemarictl/vm/task.h"

void kmr_ctl_judge_remark(struct kmr_ctl_ruling *ruling,
                          struct kmr_ctl_remark remark)
{
    KMR_CTL_APPEND_COPY(ruling->remarks, remark);
}
