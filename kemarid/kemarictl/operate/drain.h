/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_DRAIN_H
#define KMR_KEMARICTL_OPERATE_DRAIN_H

/* `kemarictl drain`: takes a node out of service, or returns it. */

#include "kemarictl/util/command.h"

/* Runs `drain`, and returns the exit status. */
int kmr_ctl_drain_run(const struct kmr_ctl_args *args);

#endif
