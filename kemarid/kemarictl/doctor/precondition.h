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
int kmr_ctl_precondition_require(enum kmr_ctl_occasion occasion, const char *vm,
                                 bool shared, char **ret_error);

/* Sets what is unset and safe to set, and says so. */
int kmr_ctl_precondition_establish(char **ret_error);

/*
 * Does both for a boot on this `node`. It prints only to stderr, and fails only
 * if the boot could damage the VM's disks.
 */
int kmr_ctl_precondition_prepare_boot(const char *node, char **ret_error);

/* Returns the seconds that Pacemaker allows SBD's watchdog, or 0. */
long kmr_ctl_precondition_watchdog_s(void);

#endif
