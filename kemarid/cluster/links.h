/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_LINKS_H
#define KMR_CLUSTER_LINKS_H

/*
 * Chooses among several replication links. A node's links are a list of its
 * addresses or names, in the order of preference, separated by spaces or
 * commas. Nothing here blocks, unless it says so.
 */

#include <net/if.h>

#include <glib.h>

#define KMR_LINKS_PER_NODE 8 /* as in Corosync; further ones are ignored */

struct kmr_links;

/* Returns the entries of a list, for g_strfreev(). */
GStrv kmr_links_split(const char *list);

/*
 * Begins to find out by which of the `local` addresses this node reaches any of
 * a `peer`. Threads send full-sized pings for up to 3 s, unless `local` has
 * only one entry.
 */
struct kmr_links *kmr_links_test(const char *local, const char *peer);

/*
 * Returns a local address, valid until kmr_links_free(). Those that have got a
 * reply so far come first. Each further `attempt` (from 0) returns the next
 * one, because a firewall may pass only pings, or only the stream.
 */
const char *kmr_links_choose(const struct kmr_links *links, unsigned attempt);

/* Finds the interface that has `address`, or returns false. This may block. */
bool kmr_links_find_interface(const char *address, char ret_name[IF_NAMESIZE]);

/*
 * Returns the speed in Mbit/s of `interface`, or 0 if it is unknown. That of a
 * bridge, a bond or a VLAN is the speed of the slowest active NIC below it.
 * `net_dir` is /sys/class/net, except in tests. This may block.
 */
unsigned kmr_links_interface_mbit(const char *net_dir, const char *interface);

/*
 * Returns that speed for the interface with the local `address`, or 0 if it is
 * not known yet.
 */
unsigned kmr_links_mbit(const struct kmr_links *links, const char *address);

void kmr_links_free(struct kmr_links *links);

#endif
