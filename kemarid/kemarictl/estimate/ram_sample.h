/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ESTIMATE_RAM_SAMPLE_H
#define KMR_KEMARICTL_ESTIMATE_RAM_SAMPLE_H

/*
 * Measures how a guest's memory changes, by reading it from any QEMU process.
 * QEMU is neither stopped nor asked, so a killed caller leaves nothing behind.
 * Only resident pages are read, and shared ones stay shared, so that QEMU's
 * memory does not grow.
 */

#include <stdint.h>
#include <sys/types.h>

#include "kemarictl/estimate/cost_model.h"

/*
 * Looks at up to `pages` random pages of a guest with `memory_bytes`, for about
 * half a second, and sets the members of `sample` that concern memory and the
 * host's load. Returns 0, -ENXIO if the process has no such memory, or another
 * -errno.
 */
int kmr_ctl_ram_sample(pid_t pid, uint64_t memory_bytes, size_t pages,
                       struct kmr_ctl_cost_sample *sample);

/* Returns the bytes with which a checkpoint describes a page's change, or 0. */
size_t kmr_ctl_ram_sample_change_bytes(const void *before, const void *after);

#endif
