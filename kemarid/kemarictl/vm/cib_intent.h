/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_CIB_INTENT_H
#define KMR_KEMARICTL_VM_CIB_INTENT_H

/*
 * Finds what an administrator has asked for in a CIB. Failures, quorum, health
 * and the placement of other resources play no part, and whatever is in doubt
 * counts as not asked for.
 *
 * A `primitive` or a `node` is an element of the configuration of a complete
 * CIB. With `promoted`, a question is about the promoted role.
 */

#include <glib.h>
#include <libxml/tree.h>

#include "core/guest_end.h"

/* A primitive without which Pacemaker does not run another. */
struct kmr_ctl_requirement {
    const xmlNode *primitive;
    bool promoted;  /* It must be promoted, and not only started. */
    bool colocated; /* It must be on the same node. */
    bool is_vms;    /* It is another VM, or is required by way of one. */
};

/* Returns the <node_state> of `node`, or NULL. */
const xmlNode *kmr_ctl_intent_node_state(const xmlNode *node);

/* Returns when `node` was told to shut down, in Unix time, or 0. */
gint64 kmr_ctl_intent_shutdown_time(const xmlNode *node);

/*
 * Returns true if Pacemaker must leave `primitive` on `node` as it is. NULL
 * stands for an orphan, which the configuration no longer has.
 */
bool kmr_ctl_intent_is_unmanaged(const xmlNode *primitive, const xmlNode *node);

/* Returns true if standby mode or a location constraint rules `node` out. */
bool kmr_ctl_intent_excludes(const xmlNode *primitive, bool promoted,
                             const xmlNode *node);

/* Returns true if `crm_resource --move` names a node other than `node`. */
bool kmr_ctl_intent_moves_from(const xmlNode *primitive, const xmlNode *node);

/* Returns the earliest expiry of its tickets, in Unix time, or 0 for none. */
gint64 kmr_ctl_intent_ticket_expiry(const xmlNode *primitive);

/*
 * Returns why `primitive` is meant to run on no node: KMR_END_DISABLED,
 * KMR_END_TICKET, or KMR_END_NOWHERE if all nodes are in standby mode or all
 * are banned. Otherwise it returns KMR_END_NONE.
 */
enum kmr_end kmr_ctl_intent_end(const xmlNode *primitive, bool promoted);

/*
 * Returns the direct and indirect requirements of `primitive`, by groups and
 * mandatory constraints. Free the array with g_array_unref().
 */
GArray *kmr_ctl_intent_requirements(const xmlNode *primitive);

#endif
