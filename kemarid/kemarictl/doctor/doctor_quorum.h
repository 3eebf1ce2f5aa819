/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_DOCTOR_QUORUM_H
#define KMR_KEMARICTL_DOCTOR_DOCTOR_QUORUM_H

/* Says what the cluster's size means for the guests. */

#include <stdbool.h>

#include <jansson.h>

/*
 * Describes a small cluster, unless `findings` (diagnosis.h) already has an
 * error about its quorum.
 */
void kmr_ctl_doctor_quorum_describe(json_t *findings, bool vote_only);

/*
 * Returns true if a loss of Corosync's quorum would end the guests. It may wait
 * for Pacemaker.
 */
bool kmr_ctl_doctor_quorum_loss_is_fatal(void);

#endif
