/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ESTIMATE_PACKET_RING_H
#define KMR_KEMARICTL_ESTIMATE_PACKET_RING_H

/*
 * Records the first bytes of the packets of a guest's NIC, as tcpdump would.
 * The kernel fills a ring of a fixed size, and never waits for its reader.
 */

#include "kemarictl/estimate/cost_model.h"

struct kmr_ctl_packet_ring;

/* Begins to record a TAP or a `macvtap` device. Returns NULL if it cannot. */
struct kmr_ctl_packet_ring *kmr_ctl_packet_ring_open(const char *device,
                                                     bool macvtap);

/* Adds the bursts and the dialogs to `sample`, and frees the ring. */
void kmr_ctl_packet_ring_finish(struct kmr_ctl_packet_ring *ring,
                                struct kmr_ctl_cost_sample *sample);

#endif
