/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Starts the script write-report, which does the work. */
#include "kemarictl/monitor/report.h"

#include <stdio.h>
#include <unistd.h>

#define SCRIPT KMR_PKGLIBEXECDIR "/write-report"

int kmr_ctl_report_run(const struct kmr_ctl_args *args)
{
    execl(SCRIPT, SCRIPT, args->operands[0], (char *)NULL);
    perror("kemarictl: cannot run " SCRIPT);
    return KMR_CTL_FAILED;
}
