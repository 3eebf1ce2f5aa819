/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_GUARD_BOOT_SOURCE_H
#define KMR_KEMARICTL_GUARD_BOOT_SOURCE_H

/*
 * Finds out by which rule kemarid will choose the replica that boots
 * (core/replica_boot.h). Once a VM has run, its ownership record decides.
 * Before that, only the origin may boot.
 */

#include "kemarictl/guard/evidence.h"

/*
 * At most one member is set. None is if the plan itself provides the data, or
 * if only a comparison of the replicas' histories can tell.
 */
struct kmr_ctl_boot_source {
    const struct kmr_info_pair *pair; /* Its ownership record decides. */
    const char *origin;               /* the node of a first boot */
};

/* `effect` is a BOOT or a RESTART. This may ask the hosts. */
struct kmr_ctl_boot_source kmr_ctl_boot_source_find(
    const struct kmr_ctl_evidence *evidence,
    const struct kmr_ctl_effect *effect);

#endif
