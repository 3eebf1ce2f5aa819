/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_DISK_SOURCE_H
#define KMR_KEMARICTL_CHECK_DISK_SOURCE_H

/* The part of the domain checker for the storage behind a disk. */

#include <stdbool.h>

#include "kemarictl/check/context.h"

/*
 * Checks the <source> and the backing chain of `disk`, and reads the image's
 * header if the guest can write to it (`writable`). `label` names the disk in
 * findings.
 */
void kmr_check_disk_source(struct kmr_check *check, const xmlNode *disk,
                           const char *label, bool writable);

/*
 * Reports that an image is encrypted. `node` is the <encryption> element, or
 * the <driver> if only the image's header shows the encryption.
 */
void kmr_check_disk_source_encrypted(struct kmr_check *check,
                                     const xmlNode *node, const char *label);

#endif
