/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_OVS_H
#define KMR_HYPERVISOR_OVS_H

/*
 * Only its database says which interfaces belong to a bridge of Open vSwitch.
 * This module reads it with ovs-vsctl(8), from the event loop.
 */

/*
 * Returns the NULL-terminated names that were last read for `bridge`, or NULL.
 * They are valid until the loop runs again. An old list is refreshed in the
 * background.
 */
char *const *kmr_ovs_interfaces(const char *bridge);

/*
 * Returns the PortData that a controller has stored with `interface`, or NULL.
 * It is read and stays valid as the names are.
 */
const char *kmr_ovs_port_data(const char *interface);

/* Stores `data` as the PortData of `interface`, unless that has some. */
void kmr_ovs_offer_port_data(const char *interface, const char *data);

#endif
