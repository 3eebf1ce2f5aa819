/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_PORT_DATA_H
#define KMR_HYPERVISOR_PORT_DATA_H

/*
 * A controller of Open vSwitch can store state with a guest's port. libvirt
 * copies this PortData in its own migrations. For a pair, it travels in the
 * metadata of the primary's XML.
 */

#include <libxml/tree.h>

#include "hypervisor/live_domain.h"

/* Returns `live->settings`, combined with the data of the domain's ports. */
uint64_t kmr_port_data_hash(const struct kmr_live_domain *live);

/* Replaces the ports' data in the metadata of `domain`. */
void kmr_port_data_annotate(const struct kmr_live_domain *live,
                            xmlNode *domain);

/* Gives each port that has no data that of `primary_xml`, which may be NULL. */
void kmr_port_data_apply(const struct kmr_live_domain *live,
                         const char *primary_xml);

#endif
