/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_PRECONDITION_H
#define KMR_KEMARICTL_DOCTOR_PRECONDITION_H

/*
 * Evaluates what protection needs from the cluster and its nodes. A row can
 * refuse a command or a boot, and it can make the status a warning. It never
 * ends a guest, and never prevents a takeover.
 *
 * The functions may wait for Pacemaker. Those that fail follow error.h.
 */

#include <jansson.h>

#include "common/info.h"
#include "kemarictl/util/error.h"

/* These are the occasions that a row can refuse. */
enum kmr_ctl_occasion {
    KMR_CTL_OCCASION_ADOPT = 1 << 0,
    KMR_CTL_OCCASION_DEFINE = 1 << 1,      /* of a new VM */
    KMR_CTL_OCCASION_FIRST_START = 1 << 2, /* which creates the resource */
    KMR_CTL_OCCASION_START = 1 << 3,
    KMR_CTL_OCCASION_BOOT = 1 << 4, /* by the agent, also after a failure */
};

/*
 * Fails if a row refuses the occasion, and prints the other rows that are
 * unmet. It changes nothing. `shared` is true for a VM whose disks are neither
 * replicated nor reserved.
 */
kmr_err kmr_ctl_precondition_require(enum kmr_ctl_occasion occasion,
                                     const char *vm, bool shared);

/* Sets what is unset and safe to set, and says so. */
kmr_err kmr_ctl_precondition_establish(void);

/*
 * Does both for a boot on this `node`. It prints only to stderr, and fails only
 * if the boot could damage the VM's disks.
 */
kmr_err kmr_ctl_precondition_prepare_boot(const char *node);

/* Returns the seconds that Pacemaker allows SBD's watchdog, or 0. */
long kmr_ctl_precondition_watchdog_s(void);

#endif
