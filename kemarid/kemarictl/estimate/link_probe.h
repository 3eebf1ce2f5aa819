/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ESTIMATE_LINK_PROBE_H
#define KMR_KEMARICTL_ESTIMATE_LINK_PROBE_H

/* Measures the replication link from this node to another one. */

#include "common/info.h"
#include "kemarictl/util/error.h"

struct kmr_ctl_link_probe {
    double round_trip_s, bytes_per_s;
};

/* Measures the link to `peer` in a fraction of a second; see error.h. */
kmr_err kmr_ctl_link_probe(const char *node, const struct kmr_info_member *peer,
                           struct kmr_ctl_link_probe *ret_probe);

#endif
