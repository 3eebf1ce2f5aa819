/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_INHERITANCE_H
#define KMR_KEMARICTL_VM_INHERITANCE_H

/*
 * Decides what becomes of each setting of a VirtualDomain resource when a clone
 * replaces it. A setting is kept, or its loss is reported, or it prevents the
 * adoption.
 */

#include <libxml/tree.h>

#include "kemarictl/util/error.h"

/*
 * Gives the <clone> of `vm` the settings of the primitive `former`. Gets a
 * scratch list of lines about those that it cannot have. Fails if the loss of
 * one would be unsafe.
 */
kmr_err kmr_ctl_inheritance_pass(const xmlNode *former, xmlNode *clone,
                                 const char *vm, const char ***ret_losses);

#endif
