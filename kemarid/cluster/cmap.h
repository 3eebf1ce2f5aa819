/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_CMAP_H
#define KMR_CLUSTER_CMAP_H

/* Queries corosync's configuration database (cmap). A call without a handle
 * opens its own connection, which blocks for about 6 ms. */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Returns the length of the node list, or 0 if corosync is unreachable. */
unsigned kmr_cmap_count_nodes(void);

/*
 * Gets this node's name as Pacemaker derives it: `name` in the node list, or
 * else ring0_addr if that is a host name. Otherwise the result is "", and
 * Pacemaker uses the host's name. Returns 0 or -ENOTCONN.
 */
int kmr_cmap_node_name(char *ret_name, size_t size);

/*
 * Gets this node's addresses on corosync's links, separated by spaces. They are
 * those of corosync.conf, which may be names. If `numeric`, they are what
 * corosync has resolved those to. Returns 0, -ENOENT if the node has none, or
 * -ENOTCONN.
 */
int kmr_cmap_node_addresses(bool numeric, char *ret_list, size_t size);

/* Gets a member's `name` for a message, or else "node ID". */
void kmr_cmap_member_name(uint32_t nodeid, char *ret_name, size_t size);

/* Connects for a series of lookups. Returns NULL if corosync is unreachable.
 * The next two functions accept that. */
struct kmr_cmap_links *kmr_cmap_links_open(void);
void kmr_cmap_links_close(struct kmr_cmap_links *links);

/* Gets up to `max` numeric addresses of a member, one per link. Returns their
 * number, which is 0 on any error. */
unsigned kmr_cmap_links_addresses(const struct kmr_cmap_links *links,
                                  uint32_t nodeid, char (*ret_addresses)[64],
                                  unsigned max);

/* Gets the path of corosync's authentication key. The file may not exist. */
void kmr_cmap_key_file(char *ret_path, size_t size);

#endif
