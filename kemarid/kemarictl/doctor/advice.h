/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_ADVICE_H
#define KMR_KEMARICTL_DOCTOR_ADVICE_H

/*
 * A row is an entry in the doctor's tables of what can be amiss, and a case is
 * one occurrence of it, as on one VM (condition.h).
 *
 * These are the commands that a row can advise, and that affect a guest or its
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

/* A command that a case would advise. */
struct kmr_ctl_proposal {
    struct kmr_ctl_facts *facts;
    enum kmr_ctl_advice advice;
    const struct kmr_ctl_vm_facts *vm; /* NULL unless the facts have one */
    const char *at;         /* the node to run it on, or "" if none is named */
    const char *command;    /* the command line, as it would be printed */
    const char *action;     /* all of the case's advice, likewise */
    const char *constraint; /* the ID; only DELETE_CONSTRAINT reads it */
    bool is_idle; /* Nothing is wrong, so it is not worth a scheduler run. */
};

/* Returns the command line, with the words in braces of a row. */
const char *kmr_ctl_advice_command(enum kmr_ctl_advice advice);

/* Returns `at`, or if that is "", maybe a node on which nothing is lost. */
const char *kmr_ctl_advice_choose_node(const struct kmr_ctl_proposal *proposal);

/*
 * Returns true if the command may be advised. Otherwise `ret_objection` gets a
 * scratch text to print in its place, unless the guard has failed to judge.
 */
bool kmr_ctl_advice_judge(const struct kmr_ctl_proposal *proposal,
                          const char **ret_objection);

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
