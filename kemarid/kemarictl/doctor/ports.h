/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_PORTS_H
#define KMR_KEMARICTL_DOCTOR_PORTS_H

/* Tests the links and the ports of replication. The functions block. */

#include "common/info.h"

/* Returns true if none of this node's addresses `links` has a carrier. */
bool kmr_ctl_ports_are_down(char **links);

/* Returns the other nodes that admit no stream from here, as a scratch list. */
const char **kmr_ctl_ports_list_blocked(const struct kmr_info_status *status);

#endif
