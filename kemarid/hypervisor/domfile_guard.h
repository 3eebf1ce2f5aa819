/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_DOMFILE_GUARD_H
#define KMR_HYPERVISOR_DOMFILE_GUARD_H

/*
 * libvirt gives QEMU's user access to each file of a domain. It follows
 * symbolic links, and it completes a backing chain from the image headers. A
 * compromised QEMU can write both, and Kemari restarts it unattended. So only
 * the XML may decide which files belong to a domain.
 *
 * These calls block on storage: they are for kemarictl, not for kemarid.
 */

#include <stdbool.h>

#include <libxml/tree.h>

/* Receives a one-line error message about the element `node`. */
typedef void (*kmr_domfile_guard_cb)(const xmlNode *node, const char *text,
                                     void *user);

/*
 * Reports each reason to refuse the <domain> `root`, and returns their number.
 * An image that does not exist yet is no such reason.
 */
unsigned kmr_domfile_guard_check(const xmlNode *root,
                                 kmr_domfile_guard_cb report, void *user);

/*
 * Like kmr_domfile_guard_check(), but just before a start, so a missing image
 * is an error. It also terminates each verified chain with <backingStore/>, so
 * that neither libvirt nor QEMU probes for a backing image.
 */
unsigned kmr_domfile_guard_prepare(xmlNode *root, kmr_domfile_guard_cb report,
                                   void *user);

#endif
