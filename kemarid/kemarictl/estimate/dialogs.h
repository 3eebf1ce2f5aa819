/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ESTIMATE_DIALOGS_H
#define KMR_KEMARICTL_ESTIMATE_DIALOGS_H

/*
 * Finds the bursts and the dialogs in a guest's packets. A count of packets
 * cannot tell one client that waits for each reply from many, or from a bulk
 * transfer, but only the first is slowed much by a held reply.
 *
 * A burst is what the guest sends at once. A turn is each answer of the guest
 * in a flow, apart from the first one.
 */

#include <stdint.h>

#include <glib.h>

#include "kemarictl/estimate/cost_model.h"

struct kmr_ctl_dialogs_packet {
    double time_s;
    bool from_guest;
    uint16_t protocol;   /* the EtherType */
    const uint8_t *data; /* from the network header on */
    size_t captured, bytes;
};

/* This begins with all members 0, which are private. */
struct kmr_ctl_dialogs {
    GHashTable *flows;
    double bursts, turns;
    double gaps_s;  /* the sum of the times from one answer to the next */
    double burst_s; /* when the last burst has begun */
};

/* Counts the next packet. Its content may be anything. */
void kmr_ctl_dialogs_add(struct kmr_ctl_dialogs *dialogs,
                         const struct kmr_ctl_dialogs_packet *packet);

/* Adds the rates in a time of `window_s` to `sample`, and frees `dialogs`. */
void kmr_ctl_dialogs_finish(struct kmr_ctl_dialogs *dialogs, double window_s,
                            struct kmr_ctl_cost_sample *sample);

#endif
