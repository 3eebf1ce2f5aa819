/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_MCE_SOURCE_EDAC_H
#define KMR_MCE_SOURCE_EDAC_H

/*
 * Polls the EDAC error counters of the DIMMs in sysfs, for kernels without the
 * ras:mc_event tracepoint. Each increase is reported as such an event.
 */

#include "mce-monitor/record.h"

#define KMR_EDAC_DIMMS_MAX 256
#define KMR_EDAC_POLL_MS 5000u

struct kmr_edac;

/*
 * Starts polling below `root`, normally /sys/devices/system/edac/mc. Returns 0,
 * or -ENOENT if there is no DIMM.
 */
int kmr_edac_start(const char *root,
                   void (*cb)(const struct kmr_hw_record *record, void *user),
                   void *user, struct kmr_edac **ret_edac);

/* Stops polling, and frees `edac`. NULL is allowed. */
void kmr_edac_stop(struct kmr_edac *edac);

/* Polls the counters immediately. Returns the number of DIMMs. */
unsigned kmr_edac_poll(struct kmr_edac *edac);

#endif
