/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_MOVE_HISTORY_H
#define KMR_CORE_MOVE_HISTORY_H

/*
 * Stores a VM's health-related moves as `key=value` lines, so that the rate
 * limit in health.h survives a restart of kemarid. The times are monotonic, and
 * so are valid only in the boot that the text names.
 *
 * A move takes a guest from a node with failing hardware to its standby.
 * daemon/host_health.c keeps the text in /run/kemari/VM.moves.
 */

#include "core/health.h"

#define KMR_MOVE_HISTORY_TEXT_MAX 2048

/*
 * Writes the history to `text`, or "" if there is none. `boot` is the node's
 * boot ID. A `size` of KMR_MOVE_HISTORY_TEXT_MAX is always enough.
 */
void kmr_move_history_format(const struct kmr_health_vm *entry, uint64_t boot,
                             char *text, size_t size);

/*
 * Restores the last hour's moves of `vm` into `health`. Returns NULL on
 * success. Otherwise it changes nothing, and returns the reason as a static
 * string.
 */
const char *kmr_move_history_parse(struct kmr_health *health, const char *vm,
                                   uint64_t boot, const char *text,
                                   uint64_t now_ms);

#endif
