/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_GUARD_H
#define KMR_KEMARICTL_DEFINE_GUARD_H

/*
 * Keeps libvirt's other clients from starting a second copy of a VM, or another
 * domain on its disks. See docs/design/operations.md. The functions block.
 */

#include <stdbool.h>

#include <glib.h>
#include <libxml/tree.h>

#include "hypervisor/domxml.h"

/*
 * Returns the domain (struct kmr_domxml) of each VM that has a resource, for
 * g_ptr_array_unref(). This works without Pacemaker. A VM whose definition is
 * unreadable has only a name. The optional `ret_shared` is set to true if one
 * of them has shared or reserved disks, and is otherwise unchanged.
 */
GPtrArray *kmr_ctl_guard_list_vms(bool *ret_shared);

/*
 * Returns the name of the one of `vms` that has the name, the UUID or a
 * writable disk of the <domain> `root`, or NULL. The optional `ret_what` then
 * receives which it is, to g_free(). The disks of `root` are modified.
 */
const char *kmr_ctl_guard_find_owner(const GPtrArray *vms, xmlNode *root,
                                     char **ret_what);

/* Gives each <source> in `root` that names a pool's volume its "file". */
void kmr_ctl_guard_resolve_volumes(xmlNode *root);

#endif
