/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Starts the script write-report, which does the work. */
#include "kemarictl/util/command.h"

#include <stdio.h>
#include <unistd.h>

#define SCRIPT KMR_PKGLIBEXECDIR "/write-report"

static int report_main(const struct kmr_ctl_args *args)
{
    execl(SCRIPT, SCRIPT, args->operands[0], (char *)NULL);
    perror("kemarictl: cannot run " SCRIPT);
    return KMR_CTL_FAILED;
}

KMR_CTL_COMMAND(report) = {
    .name = "report",
    .operands = "[FILE]",
    .group = KMR_CTL_GROUP_RECOVERY,
    .summary = "Collect this node's state and logs, without secrets",
    .unprivileged = true,
    .main = report_main,
};
