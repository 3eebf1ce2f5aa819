/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Builds, describes and applies edits to a domain XML. See edit.h. */
#include "kemarictl/check/edit.h"

#include <stdarg.h>
#include <string.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/scratch.h"

enum op {
    OP_SET_ATTRIBUTE,
    OP_REMOVE_ATTRIBUTE,
    OP_SET_CHILD,
    OP_REMOVE_CHILD,
    OP_REPLACE,
    OP_REMOVE,
    OP_REMOVE_ALL,
    OP_ADD_DEVICE,
    OP_MANUAL,
};

static const char *const op_names[] = {
    [OP_SET_ATTRIBUTE] = "set-attribute",
    [OP_REMOVE_ATTRIBUTE] = "remove-attribute",
    [OP_SET_CHILD] = "set-child",
    [OP_REMOVE_CHILD] = "remove-child",
    [OP_REPLACE] = "replace",
    [OP_REMOVE] = "remove",
    [OP_REMOVE_ALL] = "remove-all",
    [OP_ADD_DEVICE] = "add-device",
    [OP_MANUAL] = "manual",
};

/* An unknown operation counts as manual, and so is never applied. */
static enum op op_of(const json_t *edit)
{
    for (size_t i = 0; i < G_N_ELEMENTS(op_names); i++) {
        if (strcmp(kmr_ctl_json_str(edit, "op"), op_names[i]) == 0) {
            return (enum op)i;
        }
    }
    return OP_MANUAL;
}

/* ---- Building a list ---- */

/* Appends an edit and returns it. `key` is NULL if there is no operand. */
static json_t *append(json_t *edits, enum op op, const char *key,
                      const char *value)
{
    json_t *edit = json_pack("{s:s}", "op", op_names[op]);

    if (key) {
        json_object_set_new(edit, key, json_string(value));
    }
    json_array_append_new(edits, edit);
    return edit;
}

G_GNUC_PRINTF(3, 0)
static void append_xml(json_t *edits, enum op op, const char *format,
                       va_list args)
{
    g_autofree char *xml = g_markup_vprintf_escaped(format, args);

    append(edits, op, "xml", xml);
}

void kmr_edit_set_attribute(json_t *edits, const char *attribute,
                            const char *value)
{
    json_t *edit = append(edits, OP_SET_ATTRIBUTE, "attribute", attribute);

    json_object_set_new(edit, "value", json_string(value));
}

void kmr_edit_remove_attribute(json_t *edits, const char *attribute)
{
    append(edits, OP_REMOVE_ATTRIBUTE, "attribute", attribute);
}

void kmr_edit_set_child(json_t *edits, const char *xml_format, ...)
{
    va_list args;

    va_start(args, xml_format);
    append_xml(edits, OP_SET_CHILD, xml_format, args);
    va_end(args);
}

void kmr_edit_remove_child(json_t *edits, const char *tag)
{
    append(edits, OP_REMOVE_CHILD, "tag", tag);
}

void kmr_edit_replace(json_t *edits, const char *xml_format, ...)
{
    va_list args;

    va_start(args, xml_format);
    append_xml(edits, OP_REPLACE, xml_format, args);
    va_end(args);
}

void kmr_edit_replace_literal(json_t *edits, const char *xml)
{
    append(edits, OP_REPLACE, "xml", xml);
}

void kmr_edit_remove(json_t *edits)
{
    append(edits, OP_REMOVE, NULL, NULL);
}

void kmr_edit_remove_all(json_t *edits, const char *tag, const char *type)
{
    json_t *edit = append(edits, OP_REMOVE_ALL, "tag", tag);

    if (type) {
        json_object_set_new(edit, "type", json_string(type));
    }
}

void kmr_edit_add_device(json_t *edits, const char *xml_format, ...)
{
    va_list args;

    va_start(args, xml_format);
    append_xml(edits, OP_ADD_DEVICE, xml_format, args);
    va_end(args);
}

void kmr_edit_manual(json_t *edits, const char *format, ...)
{
    g_autofree char *text = NULL;
    va_list args;

    va_start(args, format);
    text = g_strdup_vprintf(format, args);
    va_end(args);
    append(edits, OP_MANUAL, "text", text);
}

bool kmr_edit_is_automatic(const json_t *edits)
{
    const json_t *edit;
    size_t i;

    json_array_foreach(edits, i, edit) {
        if (op_of(edit) == OP_MANUAL) {
            return false;
        }
    }
    return json_array_size(edits) > 0;
}

/* ---- Describing a list ---- */

static void describe_one(const json_t *edit, const char *target, GString *text)
{
    const char *attribute = kmr_ctl_json_str(edit, "attribute");
    const char *tag = kmr_ctl_json_str(edit, "tag"),
               *type = kmr_ctl_json_str(edit, "type");
    const char *xml = kmr_ctl_json_str(edit, "xml");

    switch (op_of(edit)) {
    case OP_SET_ATTRIBUTE:
        g_string_append_printf(text, "set %s='%s' in <%s>", attribute,
                               kmr_ctl_json_str(edit, "value"), target);
        break;
    case OP_REMOVE_ATTRIBUTE:
        g_string_append_printf(text, "remove the %s attribute from <%s>",
                               attribute, target);
        break;
    case OP_SET_CHILD:
        g_string_append_printf(text, "specify %s", xml);
        break;
    case OP_REMOVE_CHILD:
        g_string_append_printf(text, "remove <%s>", tag);
        break;
    case OP_REPLACE:
        g_string_append_printf(text, "replace this element with %s", xml);
        break;
    case OP_REMOVE:
        g_string_append_printf(text, "remove this <%s> element", target);
        break;
    case OP_REMOVE_ALL:
        if (*type) {
            g_string_append_printf(text, "remove every <%s type='%s'>", tag,
                                   type);
        } else {
            g_string_append_printf(text, "remove <%s>", tag);
        }
        break;
    case OP_ADD_DEVICE:
        g_string_append_printf(text, "add %s to <devices>", xml);
        break;
    case OP_MANUAL:
        g_string_append(text, kmr_ctl_json_str(edit, "text"));
        break;
    }
}

void kmr_edit_describe(const json_t *edits, const char *target_tag,
                       GString *text)
{
    const json_t *edit;
    size_t i;

    json_array_foreach(edits, i, edit) {
        if (i > 0) {
            g_string_append(text,
                            i + 1 < json_array_size(edits) ? ", " : " and ");
        }
        describe_one(edit, target_tag, text);
    }
}

/* ---- Applying a list ---- */

static xmlNode *find_target(xmlNode *root, int line)
{
    KMR_CTL_SCRATCH_SCOPE;

    KMR_XML_EACH(element, line > 0 ? root : NULL, "descendant-or-self::*") {
        if (kmr_xml_line(element) == line) {
            return element;
        }
    }
    return NULL;
}

/* Returns the "xml" operand as an unlinked element of `doc`, or NULL. */
static xmlNode *new_element(xmlDoc *doc, const json_t *edit)
{
    const char *xml = kmr_ctl_json_str(edit, "xml");
    xmlDoc *fragment = kmr_xml_parse(xml, strlen(xml));
    xmlNode *element = xmlDocCopyNode(xmlDocGetRootElement(fragment), doc, 1);

    xmlFreeDoc(fragment);
    /* A new element must not be taken for the target of another finding. */
    KMR_XML_EACH(n, element, "descendant-or-self::node()") {
        n->line = 0;
    }
    return element;
}

/* Returns the target for the next edit, or NULL if it may be deleted. */
static xmlNode *apply_one(const json_t *edit, xmlDoc *doc, xmlNode *target)
{
    xmlNode *root = xmlDocGetRootElement(doc), *element;
    const char *tag = kmr_ctl_json_str(edit, "tag");
    const char *type = kmr_ctl_json_str(edit, "type");

    switch (op_of(edit)) {
    case OP_SET_ATTRIBUTE:
        xmlSetProp(target, BAD_CAST kmr_ctl_json_str(edit, "attribute"),
                   BAD_CAST kmr_ctl_json_str(edit, "value"));
        break;
    case OP_REMOVE_ATTRIBUTE:
        xmlUnsetProp(target, BAD_CAST kmr_ctl_json_str(edit, "attribute"));
        break;
    case OP_SET_CHILD:
        element = new_element(doc, edit);
        if (element) {
            kmr_xml_drop_all(target, (const char *)element->name);
            xmlAddChild(target, element);
        }
        break;
    case OP_REMOVE_CHILD:
        kmr_xml_drop_all(target, tag);
        break;
    case OP_REPLACE:
        element = new_element(doc, edit);
        if (element) {
            xmlFreeNode(xmlReplaceNode(target, element));
            return element;
        }
        break;
    case OP_REMOVE:
        kmr_xml_drop(target);
        return NULL;
    case OP_REMOVE_ALL:
        kmr_xml_drop_all(root,
                         *type ? kmr_ctl_text(".//%s[@type='%s']", tag, type)
                               : kmr_ctl_text(".//%s", tag));
        return NULL;
    case OP_ADD_DEVICE:
        element = new_element(doc, edit);
        if (!xmlAddChild(kmr_xml_child(root, "devices"), element)) {
            xmlFreeNode(element);
        }
        break;
    case OP_MANUAL:
        break;
    }
    return target;
}

bool kmr_edit_apply(const json_t *edits, xmlDoc *doc, int line)
{
    xmlNode *target = find_target(xmlDocGetRootElement(doc), line);
    const json_t *edit;
    bool applied = false;
    size_t i;

    if (!target) {
        return false;
    }
    json_array_foreach(edits, i, edit) {
        /* After the target is gone, all edits but "remove-all" are skipped. */
        if (target || op_of(edit) == OP_REMOVE_ALL) {
            target = apply_one(edit, doc, target);
            applied |= op_of(edit) != OP_MANUAL;
        }
    }
    return applied;
}

char *kmr_edit_serialize(xmlDoc *doc)
{
    KMR_XML_EACH(blank, xmlDocGetRootElement(doc),
                 ".//text()[not(normalize-space())]") {
        kmr_xml_drop(blank);
    }
    return kmr_xml_dump(doc, NULL);
}
