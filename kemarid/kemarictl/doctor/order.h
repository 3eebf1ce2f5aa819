/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_ORDER_H
#define KMR_KEMARICTL_DOCTOR_ORDER_H

/*
 * The order of all conditions, which decides the root cause. A check sees the
 * findings of the rows before its own.
 */

#include "kemarictl/doctor/condition.h"

/* The rows are divided into parts. The status evaluates the first three. */
enum kmr_ctl_part {
    /* What the answering node lacks. It counts even without a VM. */
    KMR_CTL_PART_LOCAL,
    /* These count only for a guest that runs, or whose plight they explain. */
    KMR_CTL_PART_PRECONDITION,
    /* The causes, the plights and the remarks of single VMs and hosts. */
    KMR_CTL_PART_INCIDENT,
    /* Only the doctor has the time to inspect each node for these. */
    KMR_CTL_PART_INSPECTION,
    /* These are inspections, too, but not for a node that only votes. */
    KMR_CTL_PART_HOST_INSPECTION,
    /* The doctor compares the nodes' reports, which are then their surveys. */
    KMR_CTL_PART_COMPARISON,
};

/* Returns the rows of `part`, as a scratch list. */
const struct kmr_ctl_condition **kmr_ctl_order_rows(enum kmr_ctl_part part);

/* Runs the checks of those rows, which append to `facts->findings`. */
void kmr_ctl_order_evaluate(struct kmr_ctl_facts *facts,
                            enum kmr_ctl_part part);

/* Returns the row `id`, or NULL. `ret_part` is optional. */
const struct kmr_ctl_condition *kmr_ctl_order_find(const char *id,
                                                   enum kmr_ctl_part *ret_part);

/* Returns a case of the row `id`, which has no check, as a scratch value. */
struct kmr_info_unmet *kmr_ctl_order_describe(const char *id,
                                              struct kmr_ctl_case found);

/* Does so for the -errno of a request to kemarid. */
struct kmr_info_unmet *kmr_ctl_order_describe_error(int err);

#endif
