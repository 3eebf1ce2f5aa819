/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_DOMXML_TPM_H
#define KMR_HYPERVISOR_DOMXML_TPM_H

/*
 * Gives a domain with a TPM its state image; see docs/design/checkpoints.md.
 *
 * The image is the <disk> with the target KMR_DOMXML_TPM_TARGET, so it is
 * replicated, fenced and backed up like any other. QEMU attaches it to the
 * device tpm-store, which the guest does not see. `root` is always a <domain>.
 */

#include <stdbool.h>

#include <libxml/tree.h>

#define KMR_DOMXML_TPM_TARGET "vdtpm"
#define KMR_DOMXML_TPM_BYTES (1 << 20)

/* libvirt keeps the state of swtpm here, in a directory per domain UUID. */
#define KMR_SWTPM_DIR "/var/lib/libvirt/swtpm"

/* Returns the <tpm> element, or NULL. */
xmlNode *kmr_domxml_tpm(const xmlNode *root);

/* Returns why a <tpm> cannot be protected, as a static text, or NULL. */
const char *kmr_domxml_tpm_objection(const xmlNode *tpm);

/* Returns the image's <disk>, or NULL. */
xmlNode *kmr_domxml_tpm_image(const xmlNode *root);

/* Returns true if `disk` is the image. */
bool kmr_domxml_tpm_is_image(const xmlNode *disk);

/*
 * Returns the image's default path, to g_free(). It is beside the first
 * writable image file. Without such a file, only `replicated` disks have a
 * default, and otherwise the result is NULL.
 */
char *kmr_domxml_tpm_default_path(const xmlNode *root, bool replicated);

/*
 * Adds the image if the domain has a TPM and lacks it, and returns true then.
 * The image is that of the optional domain `previous`, or else the default.
 */
bool kmr_domxml_tpm_add_image(xmlNode *root, const xmlNode *previous,
                              bool replicated);

/* Removes the image and its override. Returns false if there is none. */
bool kmr_domxml_tpm_remove_image(xmlNode *root);

/* Attaches the image to tpm-store, and makes libvirt keep swtpm's files. */
void kmr_domxml_tpm_derive(xmlNode *root);

#endif
