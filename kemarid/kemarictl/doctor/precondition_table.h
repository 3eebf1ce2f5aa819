/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_PRECONDITION_TABLE_H
#define KMR_KEMARICTL_DOCTOR_PRECONDITION_TABLE_H

/* The preconditions of protection, which precondition.h evaluates. */

#include "kemarictl/doctor/facts.h"

enum kmr_ctl_precondition_severity {
    KMR_CTL_PRECONDITION_ADVICE,  /* The doctor warns, and the status is OK. */
    KMR_CTL_PRECONDITION_WARNING, /* Both warn. */
    KMR_CTL_PRECONDITION_ERROR,   /* The doctor fails, and the status warns. */
};

enum kmr_ctl_precondition_flag {
    /* The row concerns only the VMs whose takeover waits for fencing. */
    KMR_CTL_PRECONDITION_SHARED_ONLY = 1 << 0,
    /* Such a takeover would wait forever. */
    KMR_CTL_PRECONDITION_STALLS_FENCING = 1 << 1,
    /* The case's node cannot take a QEMU. */
    KMR_CTL_PRECONDITION_EXCLUDES_HOST = 1 << 2,
    /* The row sums up others, which the doctor prints anyway. */
    KMR_CTL_PRECONDITION_SUM = 1 << 3,
};

struct kmr_ctl_precondition {
    const char *id;    /* stable, for programs and the manual */
    const char *topic; /* the doctor's */
    enum kmr_ctl_precondition_severity severity;
    unsigned refuses; /* of enum kmr_ctl_occasion */
    unsigned flags;   /* of enum kmr_ctl_precondition_flag */
    kmr_ctl_facts_check *check;
    /* Words in braces stand for the members of struct kmr_ctl_case. */
    const char *cause, *action;
    /* If Kemari may meet the row itself, `set` makes this `setting`. */
    int (*set)(char **ret_error);
    const char *setting;
};

/* A root cause precedes its consequences. The last row has no `id`. */
extern const struct kmr_ctl_precondition kmr_ctl_precondition_table[];

#endif
