/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_GUARD_BOOT_SOURCE_H
#define KMR_KEMARICTL_GUARD_BOOT_SOURCE_H

/*
 * Finds out from which replicas kemarid would boot a VM. Once the VM has run,
 * its ownership record decides, and each host's kemarid is asked for its
 * verdict. Without a record, kemarid compares the hosts' replicas, but only
 * after the resource is enabled. So this module inspects them as kemarid will,
 * and applies the core's own rule (core/replica_boot.h).
 */

#include "kemarictl/guard/evidence.h"

/* No member is set if the plan provides the data, or if nothing is known. */
struct kmr_ctl_boot_source {
    const struct kmr_info_pair *pair;   /* if its ownership record decides */
    struct kmr_ctl_boot_host **blocked; /* the hosts that may not boot */
    const char **allowed; /* those that may, whatever `pair` suggests */
    bool needs_choice;    /* One of those is blocked by what a replica has. */
};

/* `effect` is a BOOT or a RESTART. This may ask the hosts. */
struct kmr_ctl_boot_source kmr_ctl_boot_source_find(
    const struct kmr_ctl_evidence *evidence,
    const struct kmr_ctl_effect *effect);

#endif
