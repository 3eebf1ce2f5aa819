/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Prints a JSON value as text, JSON or XML. See output.h. */
#include "kemarictl/util/output.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <glib.h>

/* Escapes markup, and drops the control characters that XML forbids. */
static void print_xml_text(const char *s)
{
    for (; *s; s++) {
        switch (*s) {
        case '<':
            fputs("&lt;", stdout);
            break;
        case '>':
            fputs("&gt;", stdout);
            break;
        case '&':
            fputs("&amp;", stdout);
            break;
        default:
            if ((unsigned char)*s >= ' ' || *s == '\n' || *s == '\t') {
                putchar(*s);
            }
        }
    }
}

static void print_xml_element(const char *name, json_t *value, int depth)
{
    const char *key;
    json_t *item;
    size_t i;

    printf("%*s<%s>", depth * 2, "", name);
    switch (json_typeof(value)) {
    case JSON_OBJECT:
        putchar('\n');
        json_object_foreach(value, key, item) {
            print_xml_element(key, item, depth + 1);
        }
        printf("%*s", depth * 2, "");
        break;
    case JSON_ARRAY:
        putchar('\n');
        json_array_foreach(value, i, item) {
            print_xml_element("item", item, depth + 1);
        }
        printf("%*s", depth * 2, "");
        break;
    case JSON_STRING:
        print_xml_text(json_string_value(value));
        break;
    case JSON_INTEGER:
        printf("%" JSON_INTEGER_FORMAT, json_integer_value(value));
        break;
    case JSON_REAL:
        printf("%g", json_real_value(value));
        break;
    case JSON_TRUE:
        fputs("true", stdout);
        break;
    case JSON_FALSE:
        fputs("false", stdout);
        break;
    case JSON_NULL:
        break;
    }
    printf("</%s>\n", name);
}

static void print_members(json_t *root)
{
    const char *key;
    json_t *value;

    json_object_foreach(root, key, value) {
        char *text = json_is_string(value)
                         ? strdup(json_string_value(value))
                         : json_dumps(value, JSON_ENCODE_ANY | JSON_COMPACT);

        printf("%s: %s\n", key, text ? text : "");
        free(text);
    }
}

static void new_line(GString *text, int depth)
{
    g_string_append_c(text, '\n');
    for (int i = 0; i < 2 * depth; i++) {
        g_string_append_c(text, ' ');
    }
}

void kmr_ctl_output_print_json(const char *json)
{
    g_autoptr(GString) text = g_string_new(NULL);
    bool opens = false; /* The last token began an object or an array. */
    int depth = 0;

    for (const char *c = json; *(c += strspn(c, " \t\r\n"));) {
        bool closes = *c == '}' || *c == ']';
        const char *end = c + 1;

        while (*c == '"' && *(end += strcspn(end, "\"\\")) && *end++ == '\\') {
            end += *end != '\0';
        }
        depth -= closes;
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
        c = end;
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
        puts("<?xml version=\"1.0\" encoding=\"UTF-8\"?>");
        print_xml_element("kemari", root, 0);
        break;
    }
}
