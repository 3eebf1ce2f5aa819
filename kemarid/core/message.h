/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_MESSAGE_H
#define KMR_CORE_MESSAGE_H

/*
 * What a pair says to the other nodes, and what it hears from them. wire.h: how
 * a message looks.
 */

#include <stdbool.h>

#include "core/pair.h"
#include "core/wire.h"

/* Turns an effect into a message; false: this effect sends none. The caller
 * adds the address and staging memory to READY, and the XML to INVITE. */
bool kmr_message_from_effect(const struct kmr_pair *pair,
                             const struct kmr_effect *effect,
                             struct kmr_msg *ret_msg);
/* The pair's part of a STATUS message. `voter`: the id of its state file, if
 * that is on disk, else "". */
void kmr_message_status(const struct kmr_pair *pair, const char *voter,
                        struct kmr_pair_status *ret_status);

/* A message that came to `node`. False: nothing for its pair. */
bool kmr_message_to_event(const struct kmr_msg *msg, const char *node,
                          struct kmr_event *ret_event);
/* The record in the STATUS of another node, `from`. */
void kmr_message_to_record_event(const struct kmr_pair_status *status,
                                 const char *from, struct kmr_event *ret_event);

#endif
