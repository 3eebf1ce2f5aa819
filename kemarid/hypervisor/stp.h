/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_STP_H
#define KMR_HYPERVISOR_STP_H

/*
 * Makes a guest's TAP device an edge port of a Linux bridge with STP: it
 * forwards at once, instead of after two forward delays. STP can still block
 * it later. Nothing here blocks.
 */

#include <stdbool.h>

/* Returns true if STP has blocked `port`, which then is part of a loop. */
bool kmr_stp_has_blocked(const char *port);

/*
 * Starts to let `port` forward, if it is only waiting for the forward delay. No
 * failure is reported: the caller tries again.
 */
void kmr_stp_skip_delay(const char *port);

/*
 * Returns for how many seconds a new port of `bridge` may wait in spite of
 * kmr_stp_skip_delay(), because a daemon can be in charge of STP.
 */
unsigned kmr_stp_delay_s(const char *bridge);

#endif
