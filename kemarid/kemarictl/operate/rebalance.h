/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_REBALANCE_H
#define KMR_KEMARICTL_OPERATE_REBALANCE_H

/* `kemarictl rebalance` spreads the guests and standbys over the nodes. */

#include "kemarictl/util/command.h"

/* Runs the command, and returns the exit status. */
int kmr_ctl_rebalance_run(const struct kmr_ctl_args *args);

#endif
