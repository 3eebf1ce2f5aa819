/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_TRANSFER_LIVE_H
#define KMR_KEMARICTL_ADOPT_TRANSFER_LIVE_H

/*
 * Saves a guest by a live migration (docs/design/operations.md). The result is
 * a split state (split_state.h), whose RAM the new QEMU maps without a copy.
 *
 * The functions block, and follow error.h.
 */

#include "kemarictl/disk/domain.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/transfer.h"

/* Runs when the guest has paused. After a failure, the guest continues. */
typedef kmr_err (*kmr_ctl_transfer_live_cb)(void *user);

/* Returns why the domain `live` cannot be saved so, or NULL. */
const char *kmr_ctl_transfer_live_obstacle(const struct kmr_ctl_domain *live);

/*
 * Saves the guest as the domain `live`, and ends its QEMU if `cb` succeeds.
 * Adds to the transfer's evidence, and stores it. A pending SIGINT or SIGTERM
 * cancels the migration.
 */
kmr_err kmr_ctl_transfer_live_save(struct kmr_ctl_transfer *transfer,
                                   const struct kmr_ctl_domain *live,
                                   kmr_ctl_transfer_live_cb cb, void *user);

/* Returns 1 if the guest's QEMU has outlasted such a migration, or else 0. */
kmr_err kmr_ctl_transfer_live_has_paused(const char *vm);

/* Resumes the guest in that case. */
kmr_err kmr_ctl_transfer_live_abandon(const char *vm);

#endif
