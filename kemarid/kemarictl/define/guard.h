/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_GUARD_H
#define KMR_KEMARICTL_DEFINE_GUARD_H

/*
 * Keeps libvirt's other clients from starting a second copy of a VM, or another
 * domain on its disks. See docs/design/operations.md. The functions block.
 */

#include <glib.h>

#include "kemarictl/disk/domain.h"

/*
 * Returns the domain (struct kmr_ctl_domain) of each VM that has a resource,
 * for g_ptr_array_unref(). This works without Pacemaker. A VM whose definition
 * is unreadable has only a name. The optional `ret_shared` is set to true if
 * one of them has shared or reserved disks, and is otherwise unchanged.
 */
GPtrArray *kmr_ctl_guard_list_vms(bool *ret_shared);

/* Returns the libvirt domain in the file `path`, or NULL. */
struct kmr_ctl_domain *kmr_ctl_guard_read_foreign(const char *path);

/*
 * Returns the ID of the one of `vms` that has the name, the UUID or a writable
 * disk of `foreign`, or NULL. The optional `ret_what` then receives which it
 * is.
 */
const char *kmr_ctl_guard_find_owner(const GPtrArray *vms,
                                     const struct kmr_ctl_domain *foreign,
                                     const char **ret_what);

#endif
