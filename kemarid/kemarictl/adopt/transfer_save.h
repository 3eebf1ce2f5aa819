/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_TRANSFER_SAVE_H
#define KMR_KEMARICTL_ADOPT_TRANSFER_SAVE_H

/*
 * Saves a guest's memory during a transfer (transfer.h), and proves before a
 * restore that its disks have not changed since. A guest that resumed over
 * newer disks would corrupt them.
 *
 * The functions block, and follow error.h.
 */

#include "kemarictl/util/error.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/transfer.h"
#include "kemarictl/adopt/transfer_live.h"

/* Tells how long a live migration, or a save and a restore, pauses `live`. */
const char *kmr_ctl_transfer_save_describe_pause(
    const struct kmr_ctl_domain *live, bool migrates);

/* Checks that there is room to save that domain, and that it could resume. */
kmr_err kmr_ctl_transfer_save_check_domain(const struct kmr_ctl_domain *live);

/*
 * Saves the running guest, which ends its QEMU. Unless it is NULL, `xml`
 * replaces the domain in the saved state. A failed save resumes the guest.
 * With `cb`, the guest runs while its RAM is copied (transfer_live.h).
 */
kmr_err kmr_ctl_transfer_save(struct kmr_ctl_transfer *transfer,
                              const char *xml, kmr_ctl_transfer_live_cb cb,
                              void *user);

/* Succeeds if there is no saved state, or if it may be restored. */
kmr_err kmr_ctl_transfer_save_check(const struct kmr_ctl_transfer *transfer);

/*
 * Records that the starts of the domain since the caller's last check have
 * failed before the guest ran, and stores the transfer.
 */
kmr_err kmr_ctl_transfer_save_renew(struct kmr_ctl_transfer *transfer);

/* Retires any saved state, and resumes a guest that a transfer has paused. */
kmr_err kmr_ctl_transfer_save_resume(const char *vm,
                                     enum kmr_ctl_run_state state);

/* Checks the state on this `node`, and prepares it for kemarid's restore. */
kmr_err kmr_ctl_transfer_save_prepare(const struct kmr_ctl_cluster *cluster,
                                      const char *vm, const char *node);

#endif
