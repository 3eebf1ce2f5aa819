/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_MOVE_HISTORY_H
#define KMR_CORE_MOVE_HISTORY_H

/*
 * Saves a VM's moves for health as `key=value` lines, so that a restarted
 * kemarid still counts them. Times come from kmr_now_ms(), and are valid only
 * in the boot that the text names.
 */

#include "core/health.h"

#define KMR_MOVE_HISTORY_TEXT_MAX 2048

/* Empty where there is nothing to be known. */
void kmr_move_history_format(const struct kmr_health_vm *entry, uint64_t boot,
                             char *text, size_t size);

/* Reads the moves of the last hour. Returns NULL, or why nothing was read: for
 * example, `text` is damaged or from another boot. */
const char *kmr_move_history_parse(struct kmr_health *health, const char *vm,
                                   uint64_t boot, const char *text,
                                   uint64_t now_ms);

#endif
