/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_SAVED_STATE_H
#define KMR_HYPERVISOR_SAVED_STATE_H

/*
 * A saved state is the file that has a guest's memory, while
 * `kemarictl adopt` or `release` replaces its QEMU. It matches the disks only
 * until the guest runs again: a second restore would corrupt them. So a state
 * is restored paused, and is retired before the guest resumes.
 *
 * All functions may block on the file system.
 */

#include <stdbool.h>
#include <stdint.h>

#define KMR_SAVED_STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"

/* kemarid must load a state within Pacemaker's longest promote, an hour. */
#define KMR_SAVED_STATE_MAX_GIB 512u

/* Returns how much longer than a boot the restore of such a guest may take. */
uint32_t kmr_saved_state_load_ms(uint32_t memory_mib);

/* Returns the path of the VM's saved state, to g_free(). */
char *kmr_saved_state_path(const char *vm);

/* Likewise for a state that is retired, or is still being written. */
char *kmr_saved_state_retired_path(const char *vm);

/* Returns true unless the VM certainly has no saved state. */
bool kmr_saved_state_exists(const char *vm);

/*
 * Renames the state, if any, so that it cannot be restored even after a crash.
 * This is much faster than deleting it. Returns 0 or -errno.
 */
int kmr_saved_state_retire(const char *vm);

/* Deletes the state, whether it is retired or not. Returns 0 or -errno. */
int kmr_saved_state_delete(const char *vm);

#endif
