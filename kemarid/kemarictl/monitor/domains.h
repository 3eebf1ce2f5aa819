/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_DOMAINS_H
#define KMR_KEMARICTL_MONITOR_DOMAINS_H

/* `kemarictl domains`: the candidates for `kemarictl adopt`. */

#include "kemarictl/util/command.h"

/* Runs `domains`, and returns the exit status. */
int kmr_ctl_domains_run(const struct kmr_ctl_args *args);

#endif
