/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_DOMXML_BACKENDS_H
#define KMR_HYPERVISOR_DOMXML_BACKENDS_H

/*
 * Sets the host's side of a domain's devices to what protection needs. The
 * guest sees none of these changes, so the user is not asked to make them.
 * docs/limits.md lists them.
 */

#include <stdbool.h>

#include <libxml/tree.h>

/*
 * Adapts `device`, a child of <devices>. `replicated` is false for shared and
 * reserved disks. A second call changes nothing.
 */
void kmr_domxml_backends_derive(xmlNode *device, bool replicated);

/*
 * Leaves it to libvirt to choose each display port that is in use on this host,
 * and each listen address that this host lacks. `root` is a <domain> that is
 * about to start.
 */
void kmr_domxml_backends_fit_displays(xmlNode *root);

/*
 * Finds a setting that works only if libvirt itself resumes or migrates the
 * guest (kemarid/README.md). `node` is an <interface>, a <network>, or
 * <devices>, or NULL. Returns the setting's name as a static string, or NULL.
 */
const char *kmr_domxml_backends_unsupported_nic(const xmlNode *node);

#endif
