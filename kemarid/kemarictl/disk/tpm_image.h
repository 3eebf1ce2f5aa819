/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_TPM_IMAGE_H
#define KMR_KEMARICTL_DISK_TPM_IMAGE_H

/*
 * Reads and erases a TPM state image (hypervisor/domxml_tpm.h). Only QEMU
 * writes a state to it, and no QEMU may be using it.
 */

#include <glib.h>

#include "kemarictl/disk/disk.h"
#include "kemarictl/util/error.h"

/*
 * Gets the newest state, in the format of swtpm's file (swtpm.h). An image
 * that is all zero, or a missing file, gives NULL.
 */
kmr_err kmr_ctl_tpm_image_read(const struct kmr_ctl_disk *disk,
                               GBytes **ret_state);

/* Deletes a file, or zeroes a volume. */
kmr_err kmr_ctl_tpm_image_erase(const struct kmr_ctl_disk *disk);

#endif
