/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_CONSTRAINTS_H
#define KMR_KEMARICTL_VM_CONSTRAINTS_H

/*
 * Moves the constraints, tags and ACLs of a VM between a primitive and a
 * promotable clone, in a copy of the CIB's <configuration> (cib.h).
 */

#include <glib.h>
#include <libxml/tree.h>

#include "kemarictl/util/error.h"

/*
 * Fails, as in error.h, if the constraints of the resource `id` cannot be moved
 * from or to a promoted role.
 */
kmr_err kmr_ctl_constraints_check_movable(const xmlNode *config,
                                          const char *id);

/* Also fails if a constraint would shut the guest down after a takeover. */
kmr_err kmr_ctl_constraints_check_promotable(const xmlNode *config,
                                             const char *id);

/*
 * Makes all that refers to the resource `from` refer to `to`, except for the
 * pins of Kemari's commands. If `to` is a clone, the constraints apply to its
 * promoted role. Only bans and dependencies on cloned services also apply to
 * the standby, and so do the locations of an opt-in cluster.
 */
void kmr_ctl_constraints_move(xmlNode *config, const char *from,
                              const char *to);

/* Makes all that refers to the ID `from` refer to `to`, with the same roles. */
void kmr_ctl_constraints_rename(xmlNode *config, const char *from,
                                const char *to);

/*
 * Makes each ordering or colocation between promotable VMs apply to their
 * guests, if it names no role. Every node has an instance of such a clone, so
 * the constraint would have no effect, or stop them all. The same is done for a
 * colocated VM's preferred nodes. Appends a line to `changes` for each
 * constraint that it has changed. 
 */
void kmr_ctl_constraints_complete(xmlNode *config, GString *changes);

/* Bans `resource` from all nodes but `node`, and returns that constraint. */
xmlNode *kmr_ctl_constraints_pin(xmlNode *config, const char *id,
                                 const char *resource, const char *node);

/*
 * With symmetric-cluster=false, allows `resource` on `node`, or on all nodes if
 * that is NULL. This replaces the constraint of an earlier call.
 */
void kmr_ctl_constraints_opt_in(xmlNode *config, const char *resource,
                                const char *node);

#endif
