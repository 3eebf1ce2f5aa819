/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_TRANSFER_LIVE_H
#define KMR_KEMARICTL_ADOPT_TRANSFER_LIVE_H

/*
 * Saves a guest by a live migration (docs/design/operations.md). The result is
 * a split state: its file lacks the RAM (ram_stream.h), which the new QEMU maps
 * without a copy.
 *
 * The functions block. On failure, they return -errno, and `ret_error` receives
 * a message to g_free().
 */

#include <libxml/tree.h>

#include "kemarictl/vm/transfer.h"

/* Runs when the guest has paused. After a failure, the guest continues. */
typedef int (*kmr_ctl_transfer_live_cb)(void *user, char **ret_error);

/* Returns why the domain `live` cannot be saved so, to g_free(), or NULL. */
char *kmr_ctl_transfer_live_obstacle(xmlDoc *live);

/*
 * Saves the guest as the domain `live`, and ends its QEMU if `cb` succeeds.
 * Adds to the transfer's evidence, and stores it. A pending SIGINT or SIGTERM
 * cancels the migration.
 */
int kmr_ctl_transfer_live_save(struct kmr_ctl_transfer *transfer, xmlDoc *live,
                               kmr_ctl_transfer_live_cb cb, void *user,
                               char **ret_error);

/* Returns 1 if the guest's QEMU has outlasted such a migration, or else 0. */
int kmr_ctl_transfer_live_has_paused(const char *vm, char **ret_error);

/* Resumes the guest in that case. */
int kmr_ctl_transfer_live_abandon(const char *vm, char **ret_error);

/* Returns true if the saved state is split, and its RAM is gone. */
bool kmr_ctl_transfer_live_is_lost(const struct kmr_ctl_transfer *transfer);

/* Writes the RAM into the saved state, if that is split. */
int kmr_ctl_transfer_live_join(const struct kmr_ctl_transfer *transfer,
                               char **ret_error);

#endif
