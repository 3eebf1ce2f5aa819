/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_BOND_H
#define KMR_KEMARICTL_DOCTOR_BOND_H

/*
 * Finds the Linux bonds below this node's addresses, also through bridges and
 * VLANs. The lists are for kmr_links_split(). The functions may block.
 */

#include <jansson.h>

/*
 * Returns a new object with the "name" of a bond that carries all heartbeats,
 * and the "pause_ms" that it may need to replace a dead link. Without such a
 * bond, the object is empty. `links` has this node's addresses in Corosync.
 */
json_t *kmr_ctl_bond_find_common(const char *links);

/* Returns the longest such pause of any bond below `addresses`, or 0. */
json_int_t kmr_ctl_bond_longest_pause_ms(const char *addresses);

/* Adds the bonds below `addresses` that never notice a dead link to `names`. */
void kmr_ctl_bond_list_unmonitored(const char *addresses, json_t *names);

#endif
