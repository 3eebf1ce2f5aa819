/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_MCE_SOURCE_LINK_H
#define KMR_MCE_SOURCE_LINK_H

/*
 * Monitors the carrier of network interfaces through rtnetlink, and reports
 * each change as a link:carrier record.
 *
 * By default it watches physical NICs, bridge ports other than TAP devices, and
 * the interfaces with a replication address. An explicit list replaces that
 * selection. An administratively down interface is ignored. An interface that
 * has no carrier when it first appears is reported only if it is listed. A
 * physical or listed interface that disappears counts as down, until an
 * interface of that name has a carrier.
 */

#include "mce-monitor/record.h"

#define KMR_LINKS_MAX 256

struct kmr_link;

/*
 * Starts monitoring. `names` is the explicit list, separated by spaces or
 * commas, and `address` lists the replication links. Both may be "". Returns 0,
 * or the -errno of the netlink socket.
 */
int kmr_link_start(const char *names, const char *address,
                   void (*cb)(const struct kmr_hw_record *record, void *user),
                   void *user, struct kmr_link **ret_link);

/* Stops monitoring, and frees `link`. NULL is allowed. */
void kmr_link_stop(struct kmr_link *link);

/*
 * Changes the list and the address. A down interface that is no longer selected
 * is reported as up, which clears its fault. Returns 0, or the -errno of the
 * netlink socket.
 */
int kmr_link_set(struct kmr_link *link, const char *names, const char *address);

/* Returns the number of watched interfaces. */
unsigned kmr_link_count(const struct kmr_link *link);

#endif
