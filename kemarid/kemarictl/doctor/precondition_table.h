/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_PRECONDITION_TABLE_H
#define KMR_KEMARICTL_DOCTOR_PRECONDITION_TABLE_H

/* The preconditions of protection, which precondition.h evaluates. */

#include "kemarictl/doctor/facts.h"

enum kmr_ctl_precondition_severity {
    KMR_CTL_PRECONDITION_REMARK,  /* Nothing is wrong. */
    KMR_CTL_PRECONDITION_ADVICE,  /* The doctor warns, and the status is OK. */
    KMR_CTL_PRECONDITION_WARNING, /* Both warn. */
    KMR_CTL_PRECONDITION_ERROR,   /* The doctor fails, and the status warns. */
    /* The doctor fails, and the status has the verdict of that name. */
    KMR_CTL_PRECONDITION_UNKNOWN,
    KMR_CTL_PRECONDITION_CRITICAL,
};

/* These are the ways in which a guest can be worse off than intended. */
enum kmr_ctl_plight {
    KMR_CTL_PLIGHT_DOWN = 1 << 0,
    KMR_CTL_PLIGHT_HELD = 1 << 1,
    KMR_CTL_PLIGHT_STALLED = 1 << 2,    /* by a fault of its own node */
    KMR_CTL_PLIGHT_UNJUDGED = 1 << 3,   /* It is stopped, maybe on purpose. */
    KMR_CTL_PLIGHT_UNREPORTED = 1 << 4, /* It may still run. */
    KMR_CTL_PLIGHT_NO_STANDBY = 1 << 5,
    KMR_CTL_PLIGHT_IMPAIRED = 1 << 6, /* It lacks protection otherwise. */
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
    /* {value} is kemarid's reason. Its advice, if any, replaces the action. */
    KMR_CTL_PRECONDITION_RELAYS = 1 << 4,
    /* If the row explains a plight, advice on kemarid's wait would mislead. */
    KMR_CTL_PRECONDITION_REPLACES_ADVICE = 1 << 5,
};

struct kmr_ctl_precondition {
    const char *id;    /* stable, for programs and the manual */
    const char *topic; /* the doctor's */
    enum kmr_ctl_precondition_severity severity;
    unsigned refuses; /* of enum kmr_ctl_occasion */
    unsigned flags;   /* of enum kmr_ctl_precondition_flag */
    /*
     * A row `is` a plight of a guest, or `explains` some. For a guest in such a
     * plight, the latter row comes first, with that verdict and impact.
     */
    unsigned is, explains;
    /* A row has at most one of these. Without any, a command reports it. */
    kmr_ctl_facts_check *check;
    kmr_ctl_facts_vm_check *check_vm;
    const char *impact; /* on the guest; a precondition has a default */
    /* Words in braces stand for the members of struct kmr_ctl_case. */
    const char *cause;
    const char *action;  /* optional with a `command` */
    const char *command; /* which `action` has as {command}; optional */
    const char *at;      /* the node for that command, if it matters */
    /* If Kemari may meet the row itself, `set` makes this `setting`. */
    int (*set)(void);
    const char *setting;
};

/* A root cause precedes its consequences. The last row has no `id`. */
extern const struct kmr_ctl_precondition kmr_ctl_precondition_table[];

#endif
