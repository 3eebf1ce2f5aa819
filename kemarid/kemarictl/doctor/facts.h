/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_FACTS_H
#define KMR_KEMARICTL_DOCTOR_FACTS_H

/*
 * What a check of a precondition can see, and how it reports that it is unmet.
 * Any source may be missing. A check then reports nothing, because the status
 * already says which daemon does not answer.
 */

#include <glib.h>
#include <jansson.h>
#include <libxml/tree.h>

#include "common/info.h"

struct kmr_ctl_precondition;

struct kmr_ctl_facts {
    const xmlNode *config; /* the CIB's <configuration>, or NULL */
    const struct kmr_info_status *status; /* empty without kemarid */
    /* The status's, and a stopped one for each VM that kemarid lacks. */
    struct kmr_info_pair **pairs;
    const json_t *health;          /* kemarid's reply, or NULL */
    const char *local;             /* this node's name, or "" */
    json_t *surveys;               /* by the name of their node; see survey.h */
    const char *vm;                /* the one that is being checked, or NULL */
    json_t *cases;                 /* what the current check has reported */
    struct kmr_info_unmet **unmet; /* from earlier rows, in the status's pool */
    const struct kmr_ctl_precondition **rows; /* those of `unmet` */
};

/* The members fill in the texts of a row. Each may be NULL. */
struct kmr_ctl_case {
    const char *node; /* The case is about this node alone. */
    const char *vm;   /* It concerns this VM alone. */
    const char *name, *value, *wanted;
    const char *command, *at; /* for a row that has none of its own */
};

typedef void kmr_ctl_facts_check(struct kmr_ctl_facts *facts);

/* This runs for each of the `pairs`, which the case then concerns. */
typedef void kmr_ctl_facts_vm_check(struct kmr_ctl_facts *facts,
                                    const struct kmr_info_pair *pair);

/* Reports a case, as in KMR_CTL_UNMET(facts, .node = name). */
#define KMR_CTL_UNMET(facts, ...) \
    kmr_ctl_facts_report(facts, &(struct kmr_ctl_case){ __VA_ARGS__ })
void kmr_ctl_facts_report(struct kmr_ctl_facts *facts,
                          const struct kmr_ctl_case *found);

/* One <nvpair> of the cluster's properties. */
struct kmr_ctl_property {
    int position; /* private */
    char id[128], name[64], value[64];
    bool is_plain; /* `pcs property set` would replace it. */
};

/*
 * Advances the zeroed `property` to the next one whose name is in the list
 * `names`, which has spaces between them. Returns false at the end.
 *
 * A check judges them all. Which one is in force can depend on a rule, on the
 * time, and on the release of Pacemaker that runs the scheduler.
 */
bool kmr_ctl_facts_next_property(const struct kmr_ctl_facts *facts,
                                 const char *names,
                                 struct kmr_ctl_property *property);

/* Reports `property`. {wanted} becomes a command that gives it `value`. */
void kmr_ctl_facts_report_property(struct kmr_ctl_facts *facts,
                                   const struct kmr_ctl_property *property,
                                   const char *value);

/* Returns the names of the cluster's nodes, for g_strfreev(). */
GStrv kmr_ctl_facts_nodes(const struct kmr_ctl_facts *facts);

/* Returns kemarid's view of `node`, or NULL. */
const struct kmr_info_member *kmr_ctl_facts_member(
    const struct kmr_ctl_facts *facts, const char *node);

/* Returns true if kemarid knows that `node` only votes. */
bool kmr_ctl_facts_only_votes(const struct kmr_ctl_facts *facts,
                              const char *node);

/* Returns a number in corosync's configuration, 0 for a text, or `unset`. */
long kmr_ctl_facts_corosync(const char *key, long unset);

/* Returns true if corosync has a quorum device. */
bool kmr_ctl_facts_has_qdevice(void);

#endif
