/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Prints a JSON value as text, JSON or XML. See output.h. */
#include "kemarictl/util/output.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#define XML_DECLARATION "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"
#define ITEM_BYTES 512 /* Most items need no second allocation. */
#define NAME_START G_CSET_A_2_Z G_CSET_a_2_z "_"

/* ---- XML ---- */

/* See the production Char of XML 1.0. A parser would read CR as LF. */
static bool is_xml_char(gunichar c)
{
    return (c >= ' ' || c == '\n' || c == '\t') && c != 0xfffe && c != 0xffff;
}

static void append_xml_text(GString *xml, const char *text, bool is_attribute)
{
    g_autofree char *valid = g_utf8_make_valid(text, -1);

    for (const char *at = valid; *at; at = g_utf8_next_char(at)) {
        gunichar c = (guchar)*at < 0x80 ? (guchar)*at : g_utf8_get_char(at);

        if (c == '<') {
            g_string_append(xml, "&lt;");
        } else if (c == '>') {
            g_string_append(xml, "&gt;");
        } else if (c == '&') {
            g_string_append(xml, "&amp;");
        } else if (c == '"' && is_attribute) {
            g_string_append(xml, "&quot;");
        } else if (is_xml_char(c)) {
            g_string_append_len(xml, at, g_utf8_next_char(at) - at);
        }
    }
}

static bool is_xml_name(const char *key)
{
    return strspn(key, NAME_START) > 0 &&
           strspn(key, NAME_START G_CSET_DIGITS ".-") == strlen(key);
}

static void append_xml_element(GString *xml, const char *key, json_t *value,
                               int depth)
{
    const char *name = is_xml_name(key) ? key : "item", *member;
    json_t *item;
    size_t i;

    g_string_append_printf(xml, "%*s<%s", depth * 2, "", name);
    if (name != key) {
        g_string_append(xml, " name=\"");
        append_xml_text(xml, key, true);
        g_string_append_c(xml, '"');
    }
    g_string_append_c(xml, '>');
    switch (json_typeof(value)) {
    case JSON_OBJECT:
    case JSON_ARRAY:
        g_string_append_c(xml, '\n');
        json_object_foreach(value, member, item) {
            append_xml_element(xml, member, item, depth + 1);
        }
        json_array_foreach(value, i, item) {
            append_xml_element(xml, "item", item, depth + 1);
        }
        g_string_append_printf(xml, "%*s", depth * 2, "");
        break;
    case JSON_STRING:
        append_xml_text(xml, json_string_value(value), false);
        break;
    case JSON_INTEGER:
        g_string_append_printf(xml, "%" JSON_INTEGER_FORMAT,
                               json_integer_value(value));
        break;
    case JSON_REAL:
        g_string_append_printf(xml, "%g", json_real_value(value));
        break;
    case JSON_TRUE:
    case JSON_FALSE:
        g_string_append(xml, json_is_true(value) ? "true" : "false");
        break;
    case JSON_NULL:
        break;
    }
    g_string_append_printf(xml, "</%s>\n", name);
}

static void print_xml(json_t *root)
{
    g_autoptr(GString) xml = g_string_new(XML_DECLARATION);

    append_xml_element(xml, "kemari", root, 0);
    fputs(xml->str, stdout);
}

/* ---- Long lists ---- */

static void append_json_text(GString *json, const char *text)
{
    g_autofree char *valid = g_utf8_make_valid(text, -1);

    g_string_append_c(json, '"');
    for (const char *c = valid; *c; c++) {
        if (*c == '"' || *c == '\\') {
            g_string_append_c(json, '\\');
        }
        if ((guchar)*c < ' ') {
            g_string_append_printf(json, "\\u%04X", (unsigned)*c);
        } else {
            g_string_append_c(json, *c);
        }
    }
    g_string_append_c(json, '"');
}

static void append_json_item(GString *json, size_t index,
                             const struct kmr_ctl_output_field *field)
{
    g_string_append(json, index == 0 ? "[\n  {\n" : ",\n  {\n");
    for (; field->name; field++) {
        g_string_append(json, "    \"");
        g_string_append(json, field->name);
        g_string_append(json, "\": ");
        if (field->text) {
            append_json_text(json, field->text);
        } else {
            g_string_append_printf(json, "%" PRId64, field->number);
        }
        g_string_append(json, field[1].name ? ",\n" : "\n  }");
    }
}

static void append_xml_item(GString *xml, size_t index,
                            const struct kmr_ctl_output_field *field)
{
    if (index == 0) {
        g_string_append(xml, XML_DECLARATION "<kemari>\n");
    }
    g_string_append(xml, "  <item>\n");
    for (; field->name; field++) {
        g_string_append(xml, "    <");
        g_string_append(xml, field->name);
        g_string_append_c(xml, '>');
        if (field->text) {
            append_xml_text(xml, field->text, false);
        } else {
            g_string_append_printf(xml, "%" PRId64, field->number);
        }
        g_string_append(xml, "</");
        g_string_append(xml, field->name);
        g_string_append(xml, ">\n");
    }
    g_string_append(xml, "  </item>\n");
}

void kmr_ctl_output_item(enum kmr_ctl_format format, size_t index,
                         const struct kmr_ctl_output_field *fields)
{
    g_autoptr(GString) text = g_string_sized_new(ITEM_BYTES);

    if (format == KMR_CTL_XML) {
        append_xml_item(text, index, fields);
    } else {
        append_json_item(text, index, fields);
    }
    fputs(text->str, stdout);
}

void kmr_ctl_output_end_items(enum kmr_ctl_format format, size_t count)
{
    json_auto_t *empty = json_array();

    if (count == 0) {
        kmr_ctl_output_print(empty, format);
    } else {
        puts(format == KMR_CTL_XML ? "</kemari>" : "\n]");
    }
}

/* ---- Whole documents ---- */

static void print_members(json_t *root)
{
    const char *key;
    json_t *value;

    json_object_foreach(root, key, value) {
        g_autofree char *json =
            json_dumps(value, JSON_ENCODE_ANY | JSON_COMPACT);

        printf("%s: %s\n", key,
               json_is_string(value) ? json_string_value(value) : json);
    }
}

static void new_line(GString *text, int depth)
{
    g_string_append_c(text, '\n');
    for (int i = 0; i < 2 * depth; i++) {
        g_string_append_c(text, ' ');
    }
}

static const char *skip_space(const char *json)
{
    return json + strspn(json, " \t\r\n");
}

/* Skips a whole string, or else one character. */
static const char *skip_token(const char *json)
{
    const char *end = json + 1;

    if (*json != '"') {
        return end;
    }
    end += strcspn(end, "\"\\");
    while (end[0] == '\\' && end[1] != '\0') {
        end += 2; /* An escaped quote does not end the string. */
        end += strcspn(end, "\"\\");
    }
    return *end ? end + 1 : end;
}

void kmr_ctl_output_print_json(const char *json)
{
    g_autoptr(GString) text = g_string_new(NULL);
    bool opens = false; /* The last token began an object or an array. */
    int depth = 0;

    for (const char *c = skip_space(json); *c;) {
        bool closes = *c == '}' || *c == ']';
        const char *end = skip_token(c);

        depth -= closes;
        /* An empty object or array stays on one line. */
        if (opens != closes) {
            new_line(text, depth);
        }
        g_string_append_len(text, c, end - c);
        opens = *c == '{' || *c == '[';
        depth += opens;
        if (*c == ',') {
            new_line(text, depth);
        } else if (*c == ':') {
            g_string_append_c(text, ' ');
        }
        c = skip_space(end);
    }
    puts(text->str);
}

void kmr_ctl_output_print(json_t *root, enum kmr_ctl_format format)
{
    switch (format) {
    case KMR_CTL_TEXT:
        print_members(root);
        break;
    case KMR_CTL_JSON:
        json_dumpf(root, stdout, JSON_INDENT(2));
        putchar('\n');
        break;
    case KMR_CTL_XML:
        print_xml(root);
        break;
    }
}
