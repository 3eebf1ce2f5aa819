/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_ROOT_CAUSE_H
#define KMR_KEMARICTL_DOCTOR_ROOT_CAUSE_H

/*
 * Makes the diagnosis that each interface shows: the conditions of each VM and
 * of the cluster, with the worst first, and a cause before its consequences.
 *
 * A plight is a way in which a guest is worse off than intended, such as being
 * down. The row of a finding may be one (`is`), or be a possible cause of some
 * (`explains`); see condition.h.
 */

#include "kemarictl/doctor/order.h"

/*
 * Evaluates the conditions of the status. Gives the status and each pair its
 * `diagnosis`, and each pair its `verdict`, `unmet` and `unsafe_fencing`, all
 * as scratch values. The pairs' critical nodes should be marked.
 *
 * Returns all findings, including those that concern no VM.
 */
struct kmr_ctl_finding **kmr_ctl_root_cause_diagnose(
    struct kmr_ctl_facts *facts);

/* Returns the verdict of a `diagnosis`, which is that of its first case. */
enum kmr_ctl_verdict kmr_ctl_root_cause_verdict(
    struct kmr_info_unmet **diagnosis);

/* Returns the first case of the pair if it explains a plight, or NULL. */
const struct kmr_info_unmet *kmr_ctl_root_cause_of(
    const struct kmr_info_pair *pair);

/*
 * Returns the verdict on the guest and its standby alone. It ignores the risks,
 * the other nodes and the replicas, which have metrics of their own.
 */
enum kmr_ctl_verdict kmr_ctl_root_cause_guest_verdict(
    const struct kmr_info_pair *pair);

#endif
