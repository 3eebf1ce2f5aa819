/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_MOVE_H
#define KMR_KEMARICTL_VM_MOVE_H

/*
 * Asks kemarid to replace a VM's QEMU by way of a spare (core/move.h). The
 * functions block, and follow error.h.
 */

#include "kemarictl/util/error.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/vm.h"

/* A request must be repeated at about this interval, or it expires. */
#define KMR_CTL_MOVE_RENEW_MS 2000u

/* Sends one request for the VM `name`, and does not wait for its effect. */
kmr_err kmr_ctl_move_request(const char *name,
                             const struct kmr_move_request *request);

/* Returns how far the move of `pair` (pair_status.h) is, to g_free(). */
char *kmr_ctl_move_progress(const struct kmr_info_pair *pair);

/* Shows the progress of a copy (progress.h). Returns false if none runs. */
bool kmr_ctl_move_show_copy(const struct kmr_info_pair *pair);

/*
 * Replaces the QEMU in `role` of a protected VM, and waits until that is
 * protected again. The new standby goes to the node `to`, or for "" to the best
 * one. A VM that can have no spare moves without one. If its spare fails, the
 * VM stays as it is.
 */
kmr_err kmr_ctl_move_replace(struct kmr_ctl_vm *vm, enum kmr_ctl_role role,
                             const char *to);

#endif
