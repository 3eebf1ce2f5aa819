/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_DEFINITION_CONFLICT_H
#define KMR_KEMARICTL_DEFINE_DEFINITION_CONFLICT_H

/*
 * Keeps two VMs from having the same UUID or the same writable image, as after
 * the copy of an XML. libvirt and QEMU notice that only within one node.
 */

#include <libxml/tree.h>

#include "hypervisor/domxml.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/definition.h"

/*
 * Returns the domain of a definition for kmr_domxml_free(), or NULL if it is
 * invalid. It has the <uuid> and the <nvram> that libvirt would use, even if
 * the XML names none.
 */
struct kmr_domxml *kmr_ctl_definition_conflict_parse(
    const struct kmr_ctl_definition *definition);

/*
 * Returns what the <domain> `one` needs for itself although `other` uses it,
 * such as "the image PATH", to g_free(). Returns NULL if there is nothing.
 */
char *kmr_ctl_definition_conflict_find(const xmlNode *one,
                                       const xmlNode *other);

/* Returns a text that identifies the images of a <disk>, to g_free(). */
char *kmr_ctl_definition_conflict_images(const xmlNode *disk);

/*
 * Compares a valid `definition` with those of all other VMs. Images
 * are compared by name. The call blocks. Returns 0, or -errno and a message to
 * g_free().
 */
kmr_err kmr_ctl_definition_conflict_check(
    const xmlNode *config, const struct kmr_ctl_definition *definition);

/*
 * Does the same for a definition that replaces `old`, which may be NULL. It
 * also refuses another VM's MAC address, unless `old` has that already.
 */
kmr_err kmr_ctl_definition_conflict_check_edit(
    const xmlNode *config, const struct kmr_ctl_definition *definition,
    const struct kmr_ctl_definition *old);

#endif
