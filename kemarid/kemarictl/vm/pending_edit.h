/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_PENDING_EDIT_H
#define KMR_KEMARICTL_VM_PENDING_EDIT_H

/*
 * Tells whether a VM's definition has a change that waits for a boot. The live
 * XML cannot tell, because libvirt completes and rewrites it.
 *
 * The first edit under a running guest gives the resource the meta attribute
 * kemari-booted, and the next boot deletes it. Its value is a digest of the
 * definition that the guest has, and the names of the elements edited since.
 */

#include <libxml/tree.h>

#include "kemarictl/util/error.h"
#include "kemarictl/vm/cluster.h"

/*
 * Notes that `new_xml` is about to replace `old_xml` under a running guest.
 * Gets whether the guest will differ from it. 
 */
kmr_err kmr_ctl_pending_edit_note(xmlNode *config, const char *vm,
                                  const char *old_xml, const char *new_xml,
                                  bool *ret_pending);

/*
 * Returns the elements that wait for a boot, such as "memory, vcpu", to
 * g_free(), or NULL. `config` is the CIB's <configuration>, or NULL.
 */
char *kmr_ctl_pending_edit_find(const xmlNode *config, const char *vm);

/* Forgets the edits in the live CIB, because the guest boots. */
void kmr_ctl_pending_edit_clear(struct kmr_ctl_cluster *cluster,
                                const char *vm);

#endif
