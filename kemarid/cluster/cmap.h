/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_CMAP_H
#define KMR_CLUSTER_CMAP_H

/* What corosync's configuration says. Each call connects anew and is quick:
 * corosync answers from its memory. */

#include <stddef.h>
#include <stdint.h>

/* Entries of the node list; 0: it has none, or corosync can't be asked. */
unsigned kmr_cmap_count_nodes(void);

/*
 * This node, as Pacemaker calls it: `name` in the node list, else its first
 * address if that is a name; "" where neither is given (Pacemaker takes the
 * host's name then). 0, or -ENOTCONN: corosync can't be asked.
 */
int kmr_cmap_node_name(char *ret_name, size_t size);

/* Its address on the first link that it has; as above, but -ENOENT: none. */
int kmr_cmap_node_address(char *ret_address, size_t size);

/* Gets up to `most` numeric addresses of a member, one per link. Returns how
 * many. */
unsigned kmr_cmap_member_addresses(uint32_t nodeid, char (*ret_addresses)[64],
                                   unsigned most);

/* The file with the cluster's key; it need not exist. */
void kmr_cmap_key_file(char *ret_path, size_t size);

#endif
