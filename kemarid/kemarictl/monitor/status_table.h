/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_STATUS_TABLE_H
#define KMR_KEMARICTL_MONITOR_STATUS_TABLE_H

/* The table of `kemarictl status`. */

#include "kemarictl/vm/cluster.h"

/* Prints the titles, and a row for each of `pairs`, fitted to the terminal. */
void kmr_ctl_status_table_print(const struct kmr_ctl_cluster *cluster,
                                struct kmr_info_pair **pairs);

#endif
