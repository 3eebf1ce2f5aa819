/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_CIB_H
#define KMR_KEMARICTL_VM_CIB_H

/*
 * Reads and changes Pacemaker's configuration, the CIB, with cibadmin(8). The
 * calling user's ACLs apply. The functions block for up to 30 s, and follow
 * error.h.
 */

#include <glib.h>
#include <libxml/tree.h>

#include "kemarictl/util/error.h"

#define KMR_CTL_CIB_RESOURCES "/cib/configuration/resources"
/* This template has the record of the VM %s; see site_record.h. */
#define KMR_CTL_CIB_SITES "template[@id='kemari-sites-%s']"
#define KMR_CTL_CIB_VM "primitive[@provider='kemari'][@type='vm']"
/* This condition holds for an nvpair that Pacemaker takes for true. */
#define KMR_CTL_CIB_TRUE             \
    "contains(' true yes y on 1 ', " \
    "concat(' ', translate(@value, 'TRUEYSON', 'trueyson'), ' '))"
/* These two select the mandatory constraints. */
#define KMR_CTL_CIB_ORDER "rsc_order[not(@kind!='Mandatory' or @score='0')]"
#define KMR_CTL_CIB_COLOCATION \
    "rsc_colocation[@score='INFINITY' or @score='+INFINITY']"

/*
 * Gets the elements that match `xpath`. They are the children of the root of
 * `ret_doc`, and there may be none. Free the document with xmlFreeDoc().
 */
kmr_err kmr_ctl_cib_query(const char *xpath, xmlDoc **ret_doc);

/*
 * Lets the queries of the configuration within half a second share one run of
 * cibadmin. Only a command that changes nothing may call this.
 */
void kmr_ctl_cib_share_queries(void);

/*
 * Merges the element `xml` into the resources section, by its IDs. This is
 * refused without quorum, where the change could be lost or undo another.
 */
kmr_err kmr_ctl_cib_merge(const char *xml);

/* Does the same for another section, such as "crm_config". */
kmr_err kmr_ctl_cib_merge_into(const char *section, const char *xml);

/* Deletes the elements that match `xpath`, if any. This needs quorum, too. */
kmr_err kmr_ctl_cib_delete(const char *xpath);

/* Returns 1 if <cib> meets the XPath `condition`, 0 if not, or -errno. */
kmr_err kmr_ctl_cib_test(const char *condition);

/*
 * Waits up to three minutes for the condition that the printf(3) `format`
 * yields. The error then is "Pacemaker does not VERB ID".
 */
kmr_err kmr_ctl_cib_wait(const char *verb, const char *id, const char *format,
                         ...) G_GNUC_PRINTF(3, 4);

/* A copy of the configuration serves for a change with several parts. */
struct kmr_ctl_cib {
    xmlNode *config; /* <configuration>, or NULL after a failed read */
    char *committed; /* private */
};

/* Fills in the zeroed `cib`. */
kmr_err kmr_ctl_cib_read(struct kmr_ctl_cib *cib);

/*
 * Applies what has changed in the copy since its read or its last commit, in
 * one step. Other changes of the CIB are kept. This needs quorum.
 */
kmr_err kmr_ctl_cib_commit(struct kmr_ctl_cib *cib);

/* Frees the members of `cib`. The attribute does so at the end of a scope. */
void kmr_ctl_cib_clear(struct kmr_ctl_cib *cib);
#define KMR_CTL_CIB_AUTO __attribute__((cleanup(kmr_ctl_cib_clear)))

/*
 * Gives `parent` a copy of `element`, in place of any child with the same ID.
 * Returns the copy.
 */
xmlNode *kmr_ctl_cib_put_copy(xmlNode *parent, const xmlNode *element);

/* Likewise, for the XML that `format` yields. The arguments are escaped. */
xmlNode *kmr_ctl_cib_put(xmlNode *parent, const char *format, ...)
    G_GNUC_PRINTF(2, 3);

/* Sets a meta attribute of `resource`, or removes it if `value` is NULL. */
void kmr_ctl_cib_set_meta(xmlNode *resource, const char *name,
                          const char *value);

#endif
