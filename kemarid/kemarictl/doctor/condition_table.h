/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_CONDITION_TABLE_H
#define KMR_KEMARICTL_DOCTOR_CONDITION_TABLE_H

/*
 * The table of all that can be amiss with a VM, a host or the cluster, which
 * condition.h evaluates. The preconditions are one of its parts.
 */

#include "kemarictl/doctor/precondition_table.h"

/* A check sees the results of the rows before its own. */
enum kmr_ctl_condition_part {
    /* What the answering node lacks. It counts even without a VM. */
    KMR_CTL_CONDITION_LOCAL,
    /* These count only for a guest that runs, or whose plight they explain. */
    KMR_CTL_CONDITION_PRECONDITION,
    /* The causes, the plights and the remarks of single VMs and hosts. */
    KMR_CTL_CONDITION_INCIDENT,
    KMR_CTL_CONDITION_PARTS
};

/* The last row of each part has no `id`. */
extern const struct kmr_ctl_precondition
    *const kmr_ctl_condition_table[KMR_CTL_CONDITION_PARTS];

/* Returns the row `id`, or NULL. `ret_part` is optional. */
const struct kmr_ctl_precondition *kmr_ctl_condition_table_find(
    const char *id, enum kmr_ctl_condition_part *ret_part);

#endif
