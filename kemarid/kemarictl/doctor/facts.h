/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_FACTS_H
#define KMR_KEMARICTL_DOCTOR_FACTS_H

/*
 * What the checks of the conditions can see: a snapshot of the cluster,
 * arranged by node and by VM. Any source may be missing. A check then reports
 * nothing, because the status already says which daemon does not answer.
 *
 * The facts are scratch values, and point into the snapshot.
 */

#include "hypervisor/xmltree.h"
#include "kemarictl/doctor/survey.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/task.h"

/* These are the parts of kemarid's reply to `health` that kemarictl reads. */
#define KMR_CTL_ERROR_SOURCE(X, OPTIONAL) \
    X(name, TEXT)                         \
    X(state, TEXT)
KMR_INFO_TYPE(error_source, KMR_CTL_ERROR_SOURCE);
#define KMR_CTL_ERROR_REPORT(X, OPTIONAL) \
    X(time, TEXT)                         \
    X(verdict, TEXT)                      \
    X(scope, TEXT)                        \
    X(reason, TEXT)                       \
    X(health, TEXT)
KMR_INFO_TYPE(error_report, KMR_CTL_ERROR_REPORT);
#define KMR_CTL_HARDWARE(X, OPTIONAL)                                        \
    X(node, TEXT)                                                            \
    X(health, TEXT)                                                          \
    X(reason, TEXT)                                                          \
    X(watched, TEXT) /* whether kemari-mced monitors the node, or why not */ \
    X(sources, LIST(error_source))                                           \
    X(lost, INT)                                                             \
    X(memory_failures, INT)                                                  \
    X(last, LIST(error_report))                                              \
    X(replication_address, TEXT)
KMR_INFO_TYPE(hardware, KMR_CTL_HARDWARE);
#define KMR_CTL_HEALTH(X, OPTIONAL) \
    X(replication_address, TEXT)    \
    X(nodes, LIST(hardware))
KMR_INFO_TYPE(health, KMR_CTL_HEALTH);

/* A struct in it is not `present` if its source does not know the node. */
struct kmr_ctl_node_facts {
    const char *name;
    struct kmr_info_member member;
    struct kmr_info_survey survey;
    const xmlNode *mon; /* crm_mon's <node>, or NULL */
};

struct kmr_ctl_vm_facts {
    const char *name;
    /* kemarid's status of the VM, or a stopped one if kemarid lacks the VM. */
    struct kmr_info_pair *pair;
    const xmlNode *primitive; /* or NULL */
    const char *id; /* the resource's ID, or "" if no XPath can take it */
    enum kmr_ctl_target target; /* the state that the CIB intends */
    const json_t *operation;    /* the unfinished one (unfinished.h), or NULL */

    bool deleted;       /* It is off, and its resource was deleted. */
    bool in_transfer;   /* Its adoption or release is unfinished. */
    bool booting;       /* Its QEMU has not started the guest yet. */
    bool off;           /* It has no guest. */
    bool wanted;        /* Its resource is neither disabled nor deleted. */
    bool isolated;      /* It may run among nodes that this one cannot reach. */
    bool down;          /* It should run in the cluster, but does not. */
    bool lacks_standby; /* It runs, and should have one. */
    bool seeks_standby; /* kemarid is also trying to give it one. */
};

struct kmr_ctl_facts {
    const struct kmr_ctl_cluster *cluster;
    const xmlNode *config, *mon;    /* the snapshot's */
    bool has_pacemaker;             /* Both have arrived. */
    struct kmr_info_status *status; /* empty without kemarid */
    struct kmr_info_health health;  /* empty unless the caller reads it in */
    const char *problems;           /* that reply's lines of error, or NULL */
    json_t *operations;             /* see unfinished.h; NULL without the CIB */

    struct kmr_ctl_node_facts *local;     /* Its name may be "". */
    struct kmr_ctl_node_facts **nodes;    /* those in the CIB */
    struct kmr_ctl_node_facts **surveyed; /* those that have a survey */
    struct kmr_ctl_vm_facts **vms;
    const char *focus; /* If the caller sets it, only this VM is checked. */

    /* The rest belongs to condition.h and advice.h. */
    const struct kmr_ctl_condition *row; /* the one that is being checked */
    const struct kmr_ctl_vm_facts *vm;   /* likewise, or NULL */
    struct kmr_ctl_finding **findings;
    struct kmr_ctl_cluster *whole; /* with the CIB's <status>, once needed */
    unsigned forecasts;            /* how often advice.c has wanted that */
};

/* The checks need these parts of a snapshot. */
#define KMR_CTL_FACTS_PARTS \
    (KMR_CTL_CLUSTER_CONFIG | KMR_CTL_CLUSTER_MON | KMR_CTL_CLUSTER_STATUS)

/* Returns the facts, with this node's present settings in its survey. */
struct kmr_ctl_facts *kmr_ctl_facts_gather(
    const struct kmr_ctl_cluster *cluster);

/* Returns what is known about the node `name`, which may be nothing. */
struct kmr_ctl_node_facts *kmr_ctl_facts_node(const struct kmr_ctl_facts *facts,
                                              const char *name);

/* Returns false if the node only votes, or never probes the primitive `id`. */
bool kmr_ctl_facts_is_host(const struct kmr_ctl_facts *facts,
                           const struct kmr_ctl_node_facts *node,
                           const char *id);

/* Returns a number in Corosync's configuration, 0 for a text, or `unset`. */
long kmr_ctl_facts_corosync(const char *key, long unset);

/* Returns true if Corosync has a quorum device. */
bool kmr_ctl_facts_has_qdevice(void);

/* Returns what a tool prints, or "" if it fails. Its errors are dropped. */
const char *kmr_ctl_facts_output(const char *const *argv);

/* Returns the `texts` with `separator` between them. */
const char *kmr_ctl_facts_join(const char **texts, const char *separator);

#endif
