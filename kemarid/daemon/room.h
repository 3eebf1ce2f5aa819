/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_ROOM_H
#define KMR_DAEMON_ROOM_H

/* This module keeps `daemon->room` equal to the node attribute kemari-room. */

#include "daemon/context.h"

/*
 * Starts reading the attribute, unless that was done in the last 30 s. Call it
 * for Pacemaker's actions, which show that the CIB is available.
 */
void kmr_room_refresh(struct kmr_daemon *daemon);

#endif
