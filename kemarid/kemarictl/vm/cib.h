/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_CIB_H
#define KMR_KEMARICTL_VM_CIB_H

/*
 * Finds and edits elements of Pacemaker's configuration, the CIB. `config` is
 * the <configuration> of a snapshot, or of a copy to be committed (cluster.h).
 * A reader accepts NULL, and finds nothing in it.
 */

#include <glib.h>
#include <libxml/tree.h>

#include "kemarictl/util/error.h"

#define KMR_CTL_CIB_RESOURCES "/cib/configuration/resources"
/* This template has the record of the VM %s; see site_record.h. */
#define KMR_CTL_CIB_SITES "template[@id='kemari-sites-%s']"
/* A primitive names its agent itself, or has it from a template. */
#define KMR_CTL_CIB_OF_AGENT(agent)                                          \
    "primitive[(" agent ") or (@template and @template=ancestor::resources/" \
    "template[" agent "]/@id)]"
#define KMR_CTL_CIB_VM KMR_CTL_CIB_OF_AGENT("@provider='kemari' and @type='vm'")
#define KMR_CTL_CIB_VIRTUAL_DOMAIN KMR_CTL_CIB_OF_AGENT("@type='VirtualDomain'")
/* This condition holds for an nvpair that Pacemaker takes for true. */
#define KMR_CTL_CIB_TRUE             \
    "contains(' true yes y on 1 ', " \
    "concat(' ', translate(@value, 'TRUEYSON', 'trueyson'), ' '))"
/* These two select the mandatory constraints. */
#define KMR_CTL_CIB_ORDER "rsc_order[not(@kind!='Mandatory' or @score='0')]"
#define KMR_CTL_CIB_COLOCATION \
    "rsc_colocation[@score='INFINITY' or @score='+INFINITY']"

/* Returns the <primitive> with this ID, or NULL. */
xmlNode *kmr_ctl_cib_primitive(const xmlNode *config, const char *id);

/* Fails if `config` is NULL, for a reader whose -ENOENT has to be certain. */
kmr_err kmr_ctl_cib_require(const xmlNode *config);

/* Deletes the resource, template or constraint `id`, if any. Returns 0. */
kmr_err kmr_ctl_cib_remove(xmlNode *config, const char *id);

/*
 * Creates or replaces a template in which kemarictl keeps a record, and returns
 * it. Only those may write it who may configure resources (definition.c).
 */
xmlNode *kmr_ctl_cib_put_record(xmlNode *config, const char *id,
                                const char *description);
#define KMR_CTL_CIB_NOTICE "Maintained by kemarictl; do not refer to it"

/* Returns the set `kind` of `resource` with the ID that pcs would choose. */
xmlNode *kmr_ctl_cib_ensure_set(xmlNode *resource, const char *kind);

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
