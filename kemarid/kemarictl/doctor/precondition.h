/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_PRECONDITION_H
#define KMR_KEMARICTL_DOCTOR_PRECONDITION_H

/*
 * Evaluates what protection needs from the cluster and its nodes. A row can
 * refuse a command or a boot, and it can make the status a warning. It never
 * ends a guest, and never prevents a takeover. A row is one such condition,
 * with its check and its texts (condition.h).
 */

#include "kemarictl/vm/cluster.h"

/* These are the occasions that a row can refuse. */
enum kmr_ctl_occasion {
    KMR_CTL_OCCASION_ADOPT = 1 << 0,
    KMR_CTL_OCCASION_DEFINE = 1 << 1,      /* of a new VM */
    KMR_CTL_OCCASION_FIRST_START = 1 << 2, /* which creates the resource */
    KMR_CTL_OCCASION_START = 1 << 3,
    KMR_CTL_OCCASION_BOOT = 1 << 4, /* by the agent, also after a failure */
    /*
     * A VM that exists may start on a bad day, even if it cannot be protected.
     */
    KMR_CTL_OCCASION_NEW_VM = KMR_CTL_OCCASION_ADOPT | KMR_CTL_OCCASION_DEFINE |
                              KMR_CTL_OCCASION_FIRST_START,
    KMR_CTL_OCCASION_ANY_BOOT = KMR_CTL_OCCASION_NEW_VM |
                                KMR_CTL_OCCASION_START | KMR_CTL_OCCASION_BOOT,
};

/*
 * Fails if a row refuses the occasion, and prints the other rows that are
 * unmet. It changes nothing. `shared` is true for a VM whose disks are neither
 * replicated nor reserved.
 */
kmr_err kmr_ctl_precondition_check(const struct kmr_ctl_cluster *cluster,
                                   enum kmr_ctl_occasion occasion,
                                   const char *vm, bool shared);

/* Sets what is unset and safe to set, and says so. */
kmr_err kmr_ctl_precondition_provide(struct kmr_ctl_cluster *cluster);

/*
 * Does both for a boot on this `node`, and needs only the configuration. It
 * prints only to stderr, and fails only if the boot could damage the VM's
 * disks.
 */
kmr_err kmr_ctl_precondition_check_boot(struct kmr_ctl_cluster *cluster,
                                        const char *node);

#endif
