/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_WIRE_NODE_H
#define KMR_CORE_WIRE_NODE_H

/* The parts of messages (wire.h) that describe a node, and not a VM. */

#include "core/wire.h"
#include "core/wire_codec.h"

/* Each function encodes or decodes its argument; see wire_codec.h. */
void kmr_wire_node_releases(struct walk *walk, struct kmr_releases *releases);
void kmr_wire_node_load(struct walk *walk, struct kmr_load *load);
void kmr_wire_node_health(struct walk *walk, struct kmr_node_health *health);

#endif
