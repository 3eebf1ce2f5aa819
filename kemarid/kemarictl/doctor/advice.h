/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_ADVICE_H
#define KMR_KEMARICTL_DOCTOR_ADVICE_H

/*
 * The commands that a condition can advise, and that affect a guest or its
 * data. Each one is printed only if the runner and the guard would accept it,
 * and if it would help. None gives data up while an intact copy is known, and
 * none overrules nodes that this one merely cannot reach.
 */

#include "kemarictl/doctor/facts.h"

enum kmr_ctl_advice {
    KMR_CTL_ADVICE_NONE, /* A row's other commands only repair the cluster. */
    KMR_CTL_ADVICE_START,
    KMR_CTL_ADVICE_REBOOT,
    KMR_CTL_ADVICE_RESET,
    KMR_CTL_ADVICE_FORCE_OFF,
    KMR_CTL_ADVICE_REBALANCE,
    KMR_CTL_ADVICE_UPGRADE,
    KMR_CTL_ADVICE_PROTECT,
    KMR_CTL_ADVICE_RESYNC,
    KMR_CTL_ADVICE_PROVISION,
    KMR_CTL_ADVICE_EDIT,
    KMR_CTL_ADVICE_FINISH, /* the case's own command, for an operation */
    KMR_CTL_ADVICE_DELETE_CONSTRAINT,
    KMR_CTL_ADVICE_DISCARD,
    KMR_CTL_ADVICE_FORCE_BOOT,
    KMR_CTL_ADVICE_FORCE_QUORUM,
    KMR_CTL_ADVICE_CONFIRM_FENCING,
};

struct kmr_ctl_proposal {
    enum kmr_ctl_advice advice;
    const struct kmr_ctl_vm_facts *vm; /* NULL unless the facts have one */
    const char *at;                    /* where it is to be run, or "" */
    const char *operand; /* the constraint, the node, or FINISH's text */
    bool is_idle; /* Nothing is wrong, so it is not worth a scheduler run. */
};

/* Returns the command line, with the words in braces of a row. */
const char *kmr_ctl_advice_command(enum kmr_ctl_advice advice);

/*
 * Returns NULL if the command may be advised, or else a scratch text to print
 * in its place. This may narrow `at` down to the node on which it loses
 * nothing.
 */
const char *kmr_ctl_advice_judge(struct kmr_ctl_facts *facts,
                                 struct kmr_ctl_proposal *proposal);

/*
 * kemarid lists the commands that an administrator can choose for each replica
 * of `vm`. This removes those of the `choices` that would not be advised.
 */
void kmr_ctl_advice_judge_choices(struct kmr_ctl_facts *facts,
                                  const struct kmr_ctl_vm_facts *vm);

/*
 * Returns the ID of the constraint that keeps `vm` from booting, or NULL.
 * `ret_awaited` gets what that constraint waits for, with advice, if known.
 */
const char *kmr_ctl_advice_find_constraint(struct kmr_ctl_facts *facts,
                                           const struct kmr_ctl_vm_facts *vm,
                                           const char **ret_awaited);

#endif
