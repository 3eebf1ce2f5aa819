/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_WIRE_SPARE_H
#define KMR_CORE_WIRE_SPARE_H

/* The parts of the wire format that concern spares. Only wire.c uses them. */

#include "core/wire.h"
#include "core/wire_codec.h"

/* These encode or decode their argument; see wire_codec.h. */
void kmr_wire_spare_status(struct walk *walk, struct kmr_spare_status *spare);
void kmr_wire_spare_move(struct walk *walk, struct kmr_move_request *move);

/* This handles the body of JOIN and of DISMISS. */
void kmr_wire_spare_order(struct walk *walk, struct kmr_msg *msg);

#endif
