/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_EDIT_H
#define KMR_KEMARICTL_CHECK_EDIT_H

/*
 * The edits to a domain XML that fix a finding of `kemarictl check`.
 *
 * A list of edits is a JSON array, so that `check` can output it unchanged.
 * `kemarictl import` applies the list, and the advice for the user is generated
 * from it. Each edit is an object with an "op" and these operands. The target
 * is the element that the finding refers to.
 *
 *   op                 operands          effect
 *   set-attribute      attribute, value  sets an attribute of the target
 *   remove-attribute   attribute         removes an attribute of the target
 *   set-child          xml               adds or replaces a child of the target
 *   remove-child       tag               removes children of the target
 *   replace            xml               replaces the target
 *   remove                               removes the target
 *   remove-all         tag, [type]       removes elements in the whole domain
 *   add-device         xml               appends an element to <devices>
 *   manual             text              a step that the user has to take
 */

#include <glib.h>
#include <jansson.h>
#include <libxml/tree.h>

/*
 * Each of these functions appends the edit of the same name to `edits`, and
 * copies its arguments. The arguments of an `xml_format` are XML-escaped. Edits
 * of the target must precede "remove" and "remove-all", which may delete it.
 */
void kmr_edit_set_attribute(json_t *edits, const char *attribute,
                            const char *value);
void kmr_edit_remove_attribute(json_t *edits, const char *attribute);
void kmr_edit_set_child(json_t *edits, const char *xml_format, ...)
    G_GNUC_PRINTF(2, 3);
void kmr_edit_remove_child(json_t *edits, const char *tag);
void kmr_edit_replace(json_t *edits, const char *xml_format, ...)
    G_GNUC_PRINTF(2, 3);
void kmr_edit_remove(json_t *edits);
void kmr_edit_add_device(json_t *edits, const char *xml_format, ...)
    G_GNUC_PRINTF(2, 3);
void kmr_edit_manual(json_t *edits, const char *format, ...)
    G_GNUC_PRINTF(2, 3);

/* Appends a "replace" edit for `xml`, which is already escaped. */
void kmr_edit_replace_literal(json_t *edits, const char *xml);

/*
 * Appends a "remove-all" edit for the elements named `tag`. Unless `type` is
 * NULL, their type attribute must match, too.
 */
void kmr_edit_remove_all(json_t *edits, const char *tag, const char *type);

/* Returns true if `edits` is not empty and has no manual step. */
bool kmr_edit_is_automatic(const json_t *edits);

/*
 * Appends the advice that describes `edits` to `text`, for example "set
 * cache='none' in <driver>". `target_tag` is the name of the target.
 */
void kmr_edit_describe(const json_t *edits, const char *target_tag,
                       GString *text);

/*
 * Applies all edits but the manual steps to `doc`. The target is the first
 * element on `line` of the text that `doc` was parsed from; edits do not shift
 * line numbers. Returns false if the target no longer exists, or if there was
 * nothing to apply.
 */
bool kmr_edit_apply(const json_t *edits, xmlDoc *doc, int line);

/*
 * Serializes `doc` with one element per line, so that a line number identifies
 * an element. Removes blank text nodes from `doc`. Returns a string to free(),
 * or NULL if out of memory.
 */
char *kmr_edit_serialize(xmlDoc *doc);

#endif
