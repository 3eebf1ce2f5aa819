/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Prints kemarid's answers as text, JSON or XML. */
#include "kemarictl/ctl.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

/* ---- XML: the same tree; members are elements, list items <item> ---- */

static void xml_text(const char *s)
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

static void xml_value(const char *name, json_t *value, int depth)
{
    const char *key;
    json_t *item;
    size_t i;

    printf("%*s<%s>", depth * 2, "", name);
    switch (json_typeof(value)) {
    case JSON_OBJECT:
        putchar('\n');
        json_object_foreach(value, key, item) {
            xml_value(key, item, depth + 1);
        }
        printf("%*s", depth * 2, "");
        break;
    case JSON_ARRAY:
        putchar('\n');
        json_array_foreach(value, i, item) {
            xml_value("item", item, depth + 1);
        }
        printf("%*s", depth * 2, "");
        break;
    case JSON_STRING:
        xml_text(json_string_value(value));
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

/* ---- for people ---- */

static void show_transitions(const json_t *root)
{
    const json_t *e;
    size_t i;

    json_array_foreach(root, i, e) {
        const char *vm = kmr_ctl_text(e, "vm");

        printf("%s %s %s: %s -> %s (%s)\n", kmr_ctl_text(e, "time"),
               kmr_ctl_text(e, "node"), *vm ? vm : "health",
               kmr_ctl_text(e, "from"), kmr_ctl_text(e, "to"),
               kmr_ctl_text(e, "reason"));
    }
}

static void show_node_health(json_t *node)
{
    const char *reason = kmr_ctl_text(node, "reason");
    const json_t *source, *said;
    size_t i;

    printf("%s: %s, %s%s%s%s\n", kmr_ctl_text(node, "node"),
           kmr_ctl_text(node, "health"), kmr_ctl_text(node, "watched"),
           *reason ? " (" : "", reason, *reason ? ")" : "");
    json_array_foreach(json_object_get(node, "sources"), i, source) {
        if (strcmp(kmr_ctl_text(source, "state"), "ok") == 0) {
            printf("  source   %s\n", kmr_ctl_text(source, "name"));
        } else {
            printf("  MISSING  %s: %s\n", kmr_ctl_text(source, "name"),
                   kmr_ctl_text(source, "state"));
        }
    }
    if (kmr_ctl_number(node, "lost") > 0) {
        printf("  LOST     %lld records\n", kmr_ctl_number(node, "lost"));
    }
    if (kmr_ctl_number(node, "memory_failures") > 0) {
        printf("  MEMORY   %lld failures in a QEMU\n",
               kmr_ctl_number(node, "memory_failures"));
    }
    json_array_foreach(json_object_get(node, "last"), i, said) {
        printf("  %s %s, %s: %s (%s)\n", kmr_ctl_text(said, "time"),
               kmr_ctl_text(said, "verdict"), kmr_ctl_text(said, "scope"),
               kmr_ctl_text(said, "reason"), kmr_ctl_text(said, "health"));
    }
}

static void show_health(const json_t *root)
{
    json_t *node;
    size_t i;

    /* What kemarid lacks is said on the standard error output. */
    json_array_foreach(json_object_get(root, "nodes"), i, node) {
        show_node_health(node);
    }
}

/* Everything else that is an object: key: value, one a line. */
static void show_plain(json_t *root)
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

int kmr_ctl_show(const char *command, const char *json,
                 enum kmr_ctl_format format, const char *vm, bool all)
{
    json_t *root = json_loads(json, 0, NULL);
    int code = KMR_CTL_DONE;

    if (!root) {
        /* no data but words, say of a command that just does something */
        if (*json) {
            printf("%s%s", json, json[strlen(json) - 1] == '\n' ? "" : "\n");
        }
        return KMR_CTL_DONE;
    }
    if (format == KMR_CTL_JSON) {
        char *text = json_dumps(root, JSON_INDENT(2));

        puts(text ? text : json);
        free(text);
    } else if (format == KMR_CTL_XML) {
        puts("<?xml version=\"1.0\" encoding=\"UTF-8\"?>");
        xml_value("kemari", root, 0);
    } else if (strcmp(command, "status") == 0) {
        code = kmr_ctl_tell_status(root, vm, all);
    } else if (strcmp(command, "events") == 0) {
        if (all) {
            show_transitions(root);
        } else {
            kmr_ctl_tell_events(root);
        }
    } else if (strcmp(command, "health") == 0) {
        show_health(root);
    } else {
        show_plain(root);
    }
    json_decref(root);
    return code;
}
