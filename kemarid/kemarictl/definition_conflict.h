/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINITION_CONFLICT_H
#define KMR_KEMARICTL_DEFINITION_CONFLICT_H

/*
 * Keeps two VMs from having the same UUID or the same writable image, as after
 * the copy of an XML. libvirt and QEMU notice that only within one node.
 */

#include "kemarictl/definition.h"

/*
 * Compares a valid `definition` with those of all other VMs in the CIB. Images
 * are compared by name. The call blocks. Returns 0, or -errno and a message to
 * g_free().
 */
int kmr_ctl_definition_conflict_check(
    const struct kmr_ctl_definition *definition, char **ret_error);

#endif
