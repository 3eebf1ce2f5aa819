/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_XMLTREE_H
#define KMR_HYPERVISOR_XMLTREE_H

/* Helpers for libxml2 trees. They treat a NULL node as an element without
 * children, text or attributes, so that calls can be nested. */

#include <stdbool.h>
#include <stddef.h>

#include <glib.h>
#include <libxml/tree.h>

G_DEFINE_AUTOPTR_CLEANUP_FUNC(xmlDoc, xmlFreeDoc)

/* Returns true if `node` is an element of this name without a namespace. */
bool kmr_xml_is(const xmlNode *node, const char *name);

/* Returns true if `node` is an element of this name in the namespace `ns`. */
bool kmr_xml_is_ns(const xmlNode *node, const char *ns, const char *name);

/* Returns the first child element of this name, or NULL. */
xmlNode *kmr_xml_child(const xmlNode *parent, const char *name);

/* Like kmr_xml_child(), but appends a missing child to `parent`. */
xmlNode *kmr_xml_ensure_child(xmlNode *parent, const char *name);

/* Returns the text without surrounding whitespace, or NULL if it is empty. The
 * caller must free() it. */
char *kmr_xml_text(const xmlNode *node);

/* Returns true if the attribute `attr` exists and equals `value`. */
bool kmr_xml_prop_is(const xmlNode *node, const char *attr, const char *value);

/* Copies an attribute. Returns false and "" if it is missing or too long. */
bool kmr_xml_prop(const xmlNode *node, const char *attr, char *ret_value,
                  size_t size);

/* Returns the first node that the XPath `path` selects from `node`, or NULL. */
xmlNode *kmr_xml_find(const xmlNode *node, const char *path);

/* Likewise, for the XPath that the printf(3) `format` yields. */
xmlNode *kmr_xml_findf(const xmlNode *node, const char *format, ...)
    G_GNUC_PRINTF(2, 3);

/* Returns all nodes that `path` selects, and then NULL, to g_free(). */
xmlNode **kmr_xml_find_all(const xmlNode *node, const char *path);

/* Returns a document for xmlFreeDoc(). Its root is called `name`, and has a
 * copy of each element that the XPath `path` selects from `node`. */
xmlDoc *kmr_xml_collect(const xmlNode *node, const char *path,
                        const char *name);

/* Sets an attribute, or removes it if `value` is NULL. */
void kmr_xml_set(xmlNode *node, const char *attr, const char *value);

/* Returns the node's line number in its source, or 0 for NULL. */
int kmr_xml_line(const xmlNode *node);

/* Unlinks and frees `node`. */
void kmr_xml_drop(xmlNode *node);

/* Drops each element or attribute that the XPath `path` selects from `node`. */
void kmr_xml_drop_all(xmlNode *node, const char *path);

/* Parses XML without network access or error output. Returns a document for
 * xmlFreeDoc(), or NULL if the text is not well-formed. */
xmlDoc *kmr_xml_parse(const char *text, size_t len);

/* Likewise parses a file, and may block. Returns NULL if it is unreadable. */
xmlDoc *kmr_xml_read_file(const char *path);

/* Serializes `doc` with indentation. A NULL `encoding` keeps the document's
 * own. Returns a text that the caller must free(), or NULL without memory. */
char *kmr_xml_dump(xmlDoc *doc, const char *encoding);

#endif
