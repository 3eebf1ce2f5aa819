/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_TRANSFER_XML_H
#define KMR_KEMARICTL_ADOPT_TRANSFER_XML_H

/*
 * Edits the domain XML inside a VM's saved state. libvirt takes these edits for
 * changes of the guest's ABI, and refuses them even in `virsh
 * save-image-define`.
 *
 * The functions return 0, or -errno and a message to g_free().
 */

#include <stdio.h>

#include <libxml/tree.h>

#include "kemarictl/util/error.h"

/* Begins a saved state of the running domain `live`, as libvirt would. */
kmr_err kmr_ctl_transfer_xml_write_head(const char *vm, xmlDoc *live,
                                        FILE *out);

/* Copies what that function has written. There is no message. */
int kmr_ctl_transfer_xml_copy_head(FILE *in, FILE *out);

/* Lets a restore turn vhost off with <driver name='qemu'/>. */
kmr_err kmr_ctl_transfer_xml_allow_vhost_off(const char *vm);

/* Gives the saved domain the TPM state image of `domain`, or none for NULL. */
kmr_err kmr_ctl_transfer_xml_set_tpm_image(const char *vm,
                                           const xmlNode *domain);

#endif
