/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_MESSAGE_H
#define KMR_CORE_MESSAGE_H

/*
 * A VM's state machine (a "pair", pair.h) does no I/O: it takes events, and
 * returns effects for its caller to carry out. This module converts effects
 * into messages for the other nodes, and their messages into events. The daemon
 * and the simulator share this code. wire.h has the encoding.
 */

#include <stdbool.h>

#include "core/pair.h"
#include "core/wire.h"

/*
 * Converts an effect into a message. Returns false if the effect sends none.
 * The caller adds the standby's address and checkpoint buffer size to READY,
 * and the XML to INVITE.
 */
bool kmr_message_from_effect(const struct kmr_pair *pair,
                             const struct kmr_effect *effect,
                             struct kmr_msg *ret_msg);

/*
 * Fills in the pair's part of a STATUS message, without the statistics. `voter`
 * is the ID of its state file, or "" until that is on disk.
 */
void kmr_message_status(const struct kmr_pair *pair, const char *voter,
                        struct kmr_pair_status *ret_status);

/* If a step changes this value, the other nodes need the status at once. */
uint64_t kmr_message_spare_digest(const struct kmr_pair *pair);

/*
 * Converts a message that the local node `node` has received. Returns false if
 * it is not meant for a pair on this node.
 */
bool kmr_message_to_event(const struct kmr_msg *msg, const char *node,
                          struct kmr_event *ret_event);

/* Makes a RECORD event from the status that the node `from` has sent. */
void kmr_message_to_record_event(const struct kmr_pair_status *status,
                                 const char *from, struct kmr_event *ret_event);

#endif
