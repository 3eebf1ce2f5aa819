/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_SCHEDULE_H
#define KMR_KEMARICTL_VM_SCHEDULE_H

/*
 * Asks Pacemaker's scheduler what it would do with a CIB, by crm_simulate(8).
 * Each `cib` is a whole <cib>, with its status. All results are scratch values.
 *
 * kemarid steers Pacemaker by the promotion scores of a VM's clone. So a
 * question sets those scores as kemarid would.
 */

#include "kemarictl/vm/cluster.h"

/* What becomes of a primitive. Of a promotable one, only that role counts. */
struct kmr_ctl_fate {
    const char *id;
    const char *from, *to; /* its node now, and afterwards, or "" */
    bool restarts;         /* It is stopped before it runs on `to`. */
    bool starts;           /* An instance starts, in whatever role. */
    bool is_guest;         /* It is a VM of Kemari, or a VirtualDomain. */
    bool is_fence_device;
};

/* Returns a copy of `cib`, which the next functions may change. */
xmlNode *kmr_ctl_schedule_copy(const xmlNode *cib);

/* Sets kemarid's scores for the primitive `id`. A node may be "". */
void kmr_ctl_schedule_set_running(xmlNode *cib, const char *id,
                                  const char *primary, const char *standby);

/* Gives each of `nodes` a score for a boot, once its instance has started. */
void kmr_ctl_schedule_set_bootable(xmlNode *cib, const char *id,
                                   const char **nodes, const char *last_owner);

/* Makes the primitive `id` stopped, and free of failures. */
void kmr_ctl_schedule_forget(xmlNode *cib, const char *id);

/* Puts `node` into standby mode. */
void kmr_ctl_schedule_set_standby(xmlNode *cib, const char *node);

/* Ends the maintenance of the cluster, of each node and of each resource. */
void kmr_ctl_schedule_end_maintenance(xmlNode *cib);

/* Gives each running guest the scores of its present primary and standby. */
void kmr_ctl_schedule_follow(xmlNode *cib,
                             const struct kmr_info_status *status);

/* Gets the list of the fates of all primitives. */
kmr_err kmr_ctl_schedule_get(const xmlNode *cib,
                             struct kmr_ctl_fate ***ret_fates);

/* Does the same, and points `*cib` at a new CIB in which that has happened. */
kmr_err kmr_ctl_schedule_settle(xmlNode **cib,
                                struct kmr_ctl_fate ***ret_fates);

/* Returns the fate of `id`. An unknown primitive runs nowhere. */
const struct kmr_ctl_fate *kmr_ctl_schedule_fate(struct kmr_ctl_fate **fates,
                                                 const char *id);

/*
 * A goal tests a fate. A primitive `runs` if it has a node afterwards, and
 * `survives` if it also gets there without a restart.
 */
typedef bool kmr_ctl_schedule_goal(const struct kmr_ctl_fate *fate);
kmr_ctl_schedule_goal kmr_ctl_schedule_runs, kmr_ctl_schedule_survives;

/*
 * Returns the ID of a constraint that makes the primitive `id` miss `goal`, or
 * NULL if it would miss it without constraints, too.
 */
const char *kmr_ctl_schedule_blame(const xmlNode *cib, const char *id,
                                   kmr_ctl_schedule_goal *goal);

/* Returns true if the place of one resource can depend on another one. */
bool kmr_ctl_schedule_is_entangled(const xmlNode *config);

/*
 * Returns why Pacemaker does not boot the enabled primitive `id`, or NULL if it
 * is about to, or if that is unknown.
 */
const char *kmr_ctl_schedule_explain_no_boot(
    const struct kmr_ctl_cluster *cluster, const char *id);

#endif
