/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_TRANSFER_TPM_H
#define KMR_KEMARICTL_ADOPT_TRANSFER_TPM_H

/*
 * Carries a guest's TPM through an adoption or a release (transfer.h). Under
 * libvirt its state is in swtpm's file, and in the cluster in its image.
 *
 * The functions do nothing for a domain without a TPM. They return 0, or -errno
 * and a message to g_free().
 */

#include "kemarictl/guard/plan.h"
#include "kemarictl/vm/transfer.h"
#include "kemarictl/vm/vm.h"

/* Copies swtpm's file, which libvirt deletes when an undefined domain stops. */
kmr_err kmr_ctl_transfer_tpm_keep(const struct kmr_ctl_transfer *transfer);

/* Declares what the next function does to the image. `text` is optional. */
void kmr_ctl_transfer_tpm_plan(struct kmr_ctl_plan *plan,
                               const struct kmr_ctl_vm *vm, const char *text);

/* Moves the state from the image to swtpm's file. No QEMU may be running. */
kmr_err kmr_ctl_transfer_tpm_give_back(const xmlNode *config,
                                       const struct kmr_ctl_transfer *transfer);

/* Deletes the copy, once the transfer has succeeded or is undone. */
void kmr_ctl_transfer_tpm_end(const struct kmr_ctl_transfer *transfer);

#endif
