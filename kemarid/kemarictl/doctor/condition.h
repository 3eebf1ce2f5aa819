/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_CONDITION_H
#define KMR_KEMARICTL_DOCTOR_CONDITION_H

/*
 * A condition is something that can be amiss with a VM, a node or the cluster.
 * It is a row in one of the files rows_*.c, below its check. The check reports
 * each case that it finds, and that becomes a finding with the row's texts.
 *
 * The comment above a row is its line in docs/preconditions.md. After a change,
 * run docs/tools/conditions.py.
 */

#include "kemarictl/doctor/advice.h"
#include "kemarictl/doctor/precondition.h"

enum kmr_ctl_severity {
    KMR_CTL_SEVERITY_REMARK,  /* Nothing is wrong. */
    KMR_CTL_SEVERITY_ADVICE,  /* The doctor warns, and the status is OK. */
    KMR_CTL_SEVERITY_WARNING, /* Both warn. */
    KMR_CTL_SEVERITY_ERROR,   /* The doctor fails, and the status warns. */
    /* The doctor fails, and the status has the verdict of that name. */
    KMR_CTL_SEVERITY_UNKNOWN,
    KMR_CTL_SEVERITY_CRITICAL,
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
    KMR_CTL_PLIGHT_ISOLATED = 1 << 7, /* This node cannot know. */
    /* In these, kemarid can wait for something. */
    KMR_CTL_PLIGHT_WAITS = KMR_CTL_PLIGHT_DOWN | KMR_CTL_PLIGHT_HELD |
                           KMR_CTL_PLIGHT_NO_STANDBY | KMR_CTL_PLIGHT_ISOLATED,
};

enum kmr_ctl_row_flag {
    /* The row concerns only the VMs whose takeover waits for fencing. */
    KMR_CTL_ROW_SHARED_ONLY = 1 << 0,
    /* Such a takeover would wait forever. */
    KMR_CTL_ROW_STALLS_FENCING = 1 << 1,
    /* The case's node cannot take a QEMU. */
    KMR_CTL_ROW_EXCLUDES_HOST = 1 << 2,
    /* The row repeats another finding as its cause, so the doctor omits it. */
    KMR_CTL_ROW_SUM = 1 << 3,
    /* {value} is kemarid's reason. Its advice, if any, replaces the action. */
    KMR_CTL_ROW_RELAYS = 1 << 4,
    /* If the row explains a plight, advice on kemarid's wait would mislead. */
    KMR_CTL_ROW_REPLACES_ADVICE = 1 << 5,
    /* The row's check skips each node that only votes. */
    KMR_CTL_ROW_HOSTS_ONLY = 1 << 6,
};

struct kmr_ctl_condition {
    const char *id; /* stable, for programs and the manual; NULL ends a list */
    const char *topic; /* The doctor groups its lines by this. */
    enum kmr_ctl_severity severity;
    unsigned refuses; /* of enum kmr_ctl_occasion */
    unsigned flags;   /* of enum kmr_ctl_row_flag */
    /*
     * A row `is` a plight of a guest, or `explains` some. For a guest in such a
     * plight, the latter row comes first, with that verdict and impact.
     */
    unsigned is, explains; /* of enum kmr_ctl_plight */

    /*
     * A row has at most one of these. They run once, or for each VM, node in
     * the CIB, node with a survey, or <primitive> of a VM. Without any, the
     * check of an earlier row or a command reports it.
     */
    void (*check)(struct kmr_ctl_facts *facts);
    void (*check_vm)(struct kmr_ctl_facts *facts,
                     const struct kmr_ctl_vm_facts *vm);
    void (*check_node)(struct kmr_ctl_facts *facts,
                       const struct kmr_ctl_node_facts *node);
    void (*check_survey)(struct kmr_ctl_facts *facts,
                         const struct kmr_ctl_node_facts *node);
    void (*check_resource)(struct kmr_ctl_facts *facts,
                           const xmlNode *primitive);
    /* A check that serves several rows reads `facts->row->arg`. */
    union {
        const char *text;
        int number;
        size_t member; /* from KMR_CTL_SURVEYED() */
    } arg;

    const char *impact; /* on the guest; a precondition has a default */
    /* Words in braces stand for the members of struct kmr_ctl_case. */
    const char *cause;
    /*
     * Only its last clause, behind any "; ", may offer the command. With a
     * command, the default is "run: {command}".
     */
    const char *action;
    enum kmr_ctl_advice advice; /* a command that affects a guest or its data */
    const char *command;        /* or else any other; optional */
    const char *at;             /* the node for the command, if it matters */

    /* If Kemari may meet the row itself, `set` makes this `setting`. */
    kmr_err (*set)(xmlNode *config);
    const char *setting;
};

#define KMR_CTL_SURVEYED(member) offsetof(struct kmr_info_survey, member)

/* The members fill in the texts of a row. Each may be NULL. */
struct kmr_ctl_case {
    const char *row;  /* the ID of a later row in the same list, in its place */
    const char *node; /* The case is about this node alone. */
    const char *vm;   /* It concerns this VM alone; check_vm implies that. */
    const char *name, *value, *wanted;
    enum kmr_ctl_advice advice; /* These three take the place of the row's. */
    const char *command, *at;
};

/* A finding is a scratch value. That of a check which has passed has no ID. */
struct kmr_ctl_finding {
    const struct kmr_ctl_condition *row;
    struct kmr_info_unmet unmet;
    bool relays_advice; /* Its action is kemarid's. */
};

/* Reports a case, as in KMR_CTL_UNMET(facts, .node = name). */
#define KMR_CTL_UNMET(facts, ...) \
    kmr_ctl_condition_report(facts, (struct kmr_ctl_case){ __VA_ARGS__ })
void kmr_ctl_condition_report(struct kmr_ctl_facts *facts,
                              struct kmr_ctl_case found);

/* Reports a reason of kemarid, which is "CAUSE" or "CAUSE; ADVICE". */
void kmr_ctl_condition_relay(struct kmr_ctl_facts *facts, const char *reason);

/* Lets a check of the doctor say what it has found in order. */
void kmr_ctl_condition_pass(struct kmr_ctl_facts *facts, const char *text);

/* Appends the row's findings. Returns true if there is none. */
bool kmr_ctl_condition_evaluate(struct kmr_ctl_facts *facts,
                                const struct kmr_ctl_condition *row);

/* Returns the finding of an earlier row, on any node for NULL, or NULL. */
const struct kmr_info_unmet *kmr_ctl_condition_found(
    const struct kmr_ctl_facts *facts, const char *id, const char *node);

/* Returns true if an earlier row has found an error of this topic. */
bool kmr_ctl_condition_has_error(const struct kmr_ctl_facts *facts,
                                 const char *topic);

/*
 * Returns true if the finding is about `vm`, or about all VMs. `shared` is true
 * if a takeover of that VM waits for fencing; see KMR_CTL_ROW_SHARED_ONLY.
 */
bool kmr_ctl_condition_concerns(const struct kmr_ctl_finding *finding,
                                const char *vm, bool shared);

/* Takes the action and the command out of `finding`. */
void kmr_ctl_condition_drop_action(struct kmr_ctl_finding *finding);

/* This check reports the values of the text `arg.member`, if they differ. */
void kmr_ctl_condition_compare(struct kmr_ctl_facts *facts);

/* This one reports a node whose survey has the flag `arg.member`. */
void kmr_ctl_condition_forbid(struct kmr_ctl_facts *facts,
                              const struct kmr_ctl_node_facts *node);

#endif
