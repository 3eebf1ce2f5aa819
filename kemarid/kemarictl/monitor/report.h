/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_REPORT_H
#define KMR_KEMARICTL_MONITOR_REPORT_H

/* `kemarictl report`: a support bundle without secrets. */

#include "kemarictl/util/command.h"

/* Runs `report`. Returns an exit status only if that cannot start. */
int kmr_ctl_report_run(const struct kmr_ctl_args *args);

#endif
