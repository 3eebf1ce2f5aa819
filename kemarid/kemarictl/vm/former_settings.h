/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_FORMER_SETTINGS_H
#define KMR_KEMARICTL_VM_FORMER_SETTINGS_H

/*
 * Serves the adoption of a VirtualDomain resource, which a clone replaces.
 *
 * Lists all that a resource is configured to do, wherever the CIB says it: in
 * the primitive, in its template, in defaults for its agent, or in an element
 * that names it in a way that constraints.h cannot translate.
 */

#include <libxml/tree.h>

struct kmr_ctl_former_setting {
    /*
     * This is "param NAME", "meta NAME", "op ACTION NAME", "utilization NAME"
     * or "description". For another element, it is "acl ID", "ban ID",
     * "location ID" or "reference from ID", and the value is NULL.
     */
    const char *key;
    const char *value;
    bool has_rule; /* It applies only at times, or only on some nodes. */
};

/*
 * Returns the settings of the primitive `former` that would not apply to the
 * <clone> in its place, as a scratch list for KMR_INFO_EACH(). `former` may be
 * in another document than the clone.
 */
struct kmr_ctl_former_setting **kmr_ctl_former_settings_list(
    const xmlNode *former, const xmlNode *clone);

#endif
