/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_CIB_H
#define KMR_KEMARICTL_VM_CIB_H

/*
 * Reads and changes Pacemaker's configuration, the CIB, with cibadmin(8). The
 * calling user's ACLs apply. The functions block for up to 30 s, and return 0
 * or -errno. On failure, the optional `ret_error` receives a message to
 * g_free().
 */

#include <libxml/tree.h>

#define KMR_CTL_CIB_RESOURCES "/cib/configuration/resources"
/* This template has the record of the VM %s; see site_record.h. */
#define KMR_CTL_CIB_SITES "template[@id='kemari-sites-%s']"
#define KMR_CTL_CIB_VM "primitive[@provider='kemari'][@type='vm']"

/*
 * Gets the elements that match `xpath`. They are the children of the root of
 * `ret_doc`, and there may be none. Free the document with xmlFreeDoc().
 */
int kmr_ctl_cib_query(const char *xpath, xmlDoc **ret_doc, char **ret_error);

/*
 * Merges the element `xml` into the resources section, by its IDs. This is
 * refused without quorum, where the change could be lost or undo another.
 */
int kmr_ctl_cib_merge(const char *xml, char **ret_error);

/*
 * In one step, deletes `old` and adds the element `xml` to the resources
 * section. `old` lies within a queried child of that section.
 */
int kmr_ctl_cib_exchange(const xmlNode *old, const char *xml, char **ret_error);

/* Deletes the elements that match `xpath`, if any. This needs quorum, too. */
int kmr_ctl_cib_delete(const char *xpath, char **ret_error);

#endif
