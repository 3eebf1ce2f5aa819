/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_PARTS_H
#define KMR_KEMARICTL_CHECK_PARTS_H

/* The parts of the domain checker. Each is in the file of its name. */

#include "kemarictl/check/context.h"

/*
 * Checks the architecture, machine type, vCPUs, memory and <features>. Returns
 * false if the architecture is unsupported, which makes further checks
 * pointless.
 */
bool kmr_check_machine(struct kmr_check *check);

/* Checks the <loader> and the <nvram> in <os>. */
void kmr_check_firmware(struct kmr_check *check);

/* Checks `node`, a child element of <devices> other than <disk>. */
void kmr_check_device(struct kmr_check *check, const xmlNode *node);

/* Checks a <disk> element: its bus, its driver options and its storage. */
void kmr_check_disk(struct kmr_check *check, const struct kmr_ctl_disk *disk);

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

/* Checks the <tpm>, and the place of its state image. */
void kmr_check_tpm(struct kmr_check *check);

/*
 * Reports the bridges, firmware and device nodes that the domain needs and this
 * host lacks. Running as a user other than root is an error, too.
 */
void kmr_check_host(struct kmr_check *check);

#endif
