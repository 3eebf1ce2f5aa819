/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_SCHEDULER_H
#define KMR_KEMARICTL_VM_SCHEDULER_H

/*
 * Asks Pacemaker's scheduler what it would do after a change, with
 * crm_simulate(8) on a copy of the CIB. This predicts placement. Only the reason for
 * a stop, which the scheduler does not tell, comes from cib_intent.h.
 */

#include <libxml/tree.h>

#include "common/info.h"
#include "kemarictl/util/error.h"

/* The cluster, as it was when it was loaded. */
struct kmr_ctl_scheduler {
    xmlDoc *cib;
    struct kmr_info_status *status;
};

/* A change of the cluster. Any member may be NULL. */
struct kmr_ctl_what_if {
    const char *handover; /* This VM has moved to its standby. */
    const char *drain;   /* All VMs have left this node, which is in standby. */
    const char *disable; /* This resource is disabled. */
    const char *standby_of, *standby_to; /* First, this standby has moved. */
};

/* Judges a plan for the primitive `id`. */
typedef bool kmr_ctl_scheduler_goal(const xmlDoc *plan, const char *id);

/* Fills in the zeroed `scheduler`. */
kmr_err kmr_ctl_scheduler_load(struct kmr_ctl_scheduler *scheduler);

/* Frees the members. The attribute does so at the end of a scope. */
void kmr_ctl_scheduler_clear(struct kmr_ctl_scheduler *scheduler);
#define KMR_CTL_SCHEDULER_AUTO __attribute__((cleanup(kmr_ctl_scheduler_clear)))

/* Returns true if any constraint could keep a resource from running. */
bool kmr_ctl_scheduler_has_constraints(
    const struct kmr_ctl_scheduler *scheduler);

/* Gets crm_simulate's XML output, for xmlFreeDoc(). */
kmr_err kmr_ctl_scheduler_plan(const struct kmr_ctl_scheduler *scheduler,
                               const struct kmr_ctl_what_if *what_if,
                               xmlDoc **ret_plan);

/*
 * Returns true if the resource runs on without a restart. A promotable one must
 * end up promoted, but may move.
 */
kmr_ctl_scheduler_goal kmr_ctl_scheduler_keeps;

/* Returns true if the resource is promoted, or on its way there. */
kmr_ctl_scheduler_goal kmr_ctl_scheduler_boots;

/*
 * Returns the ID of a constraint that makes the plan miss `goal`, to g_free(),
 * or NULL if the goal would be missed without constraints, too.
 */
char *kmr_ctl_scheduler_blame(const struct kmr_ctl_scheduler *scheduler,
                              const struct kmr_ctl_what_if *what_if,
                              kmr_ctl_scheduler_goal *goal, const char *id);

#endif
