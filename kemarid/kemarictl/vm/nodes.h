/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_NODES_H
#define KMR_KEMARICTL_VM_NODES_H

/*
 * Lists the nodes for a task (task.h), online or not. The lists are scratch
 * values. `config` is that of a snapshot (cluster.h).
 */

#include "kemarictl/util/error.h"
#include "kemarictl/vm/cluster.h"

/* Returns all nodes, also those that only vote. */
const char **kmr_ctl_nodes_all(const xmlNode *config);

/* Returns the nodes that may host `vm`. */
const char **kmr_ctl_nodes_hosts(const xmlNode *config, const char *vm);

/*
 * Returns those of `nodes` that are online, and have `protocol`. A call fails
 * on all nodes if one is too old for its task.
 */
const char **kmr_ctl_nodes_with_protocol(const struct kmr_info_status *status,
                                         const char **nodes, int protocol);

/* Gets the hosts of `vm` for a helper, which has no snapshot. */
kmr_err kmr_ctl_nodes_load_hosts(const char *vm, const char ***ret_hosts);

/* Returns true if this node is the first online host of `vm`, by name. */
bool kmr_ctl_nodes_is_first_host(const struct kmr_ctl_cluster *cluster,
                                 const char *vm);

#endif
