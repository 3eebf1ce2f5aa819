/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Changes a domain's XML as a finding of the check advises. */
#include "kemarictl/check/edit.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "hypervisor/xmltree.h"

#define WORD_MAX 64
#define VALUE_MAX 512
#define PARTS_MAX 8 /* elements in one order */

struct advice {
    const char *at; /* what is still to be read */
    xmlDoc *doc;    /* NULL: it is only read */
    xmlNode *node;  /* what it is about */
    bool understood, for_people;
};

/* ---- words ---- */

static bool skip(struct advice *advice, const char *word)
{
    size_t len = strlen(word);

    if (strncmp(advice->at, word, len) != 0) {
        return false;
    }
    advice->at += len;
    return true;
}

static bool skip_comma(struct advice *advice)
{
    return skip(advice, ", and ") || skip(advice, ", ") ||
           skip(advice, " and ");
}

/* Those that follow tell how long the thing is that begins there; 0: there is
 * none. */
typedef size_t find(const char *text);

static size_t name_at(const char *text)
{
    size_t len = 0;

    while (isalnum((unsigned char)text[len]) || text[len] == '_') {
        len++;
    }
    return len < WORD_MAX ? len : 0;
}

/* NAME='VALUE' */
static size_t pair_at(const char *text)
{
    size_t name = name_at(text), value;

    if (name == 0 || strncmp(text + name, "='", 2) != 0) {
        return 0;
    }
    value = strcspn(text + name + 2, "'");
    return value < VALUE_MAX && text[name + 2 + value] ? name + value + 3 : 0;
}

/* <NAME .../>, or <NAME ...> to </NAME> */
static size_t element_at(const char *text)
{
    size_t name = text[0] == '<' ? name_at(text + 1) : 0;
    const char *end = name ? strchr(text, '>') : NULL;
    char last[WORD_MAX + 4];

    if (end && end[-1] != '/') {
        snprintf(last, sizeof(last), "</%.*s>", (int)name, text + 1);
        end = strstr(end, last);
        end = end ? strchr(end, '>') : NULL;
    }
    return end ? (size_t)(end - text) + 1 : 0;
}

/* <NAME> or NAME= */
static size_t gone_at(const char *text)
{
    size_t name = name_at(text + (text[0] == '<'));

    if (name == 0) {
        return 0;
    }
    return text[0] == '<'
               ? (text[name + 1] == '>' ? name + 2 : 0)
               : (text[name] == '=' && text[name + 1] != '\'' ? name + 1 : 0);
}

/* The comma, if another one of the kind comes after it. */
static bool goes_on(struct advice *advice, find *is_next)
{
    const char *before = advice->at;

    if (skip_comma(advice) && is_next(advice->at) > 0) {
        return true;
    }
    advice->at = before;
    return false;
}

static void take_pair(struct advice *advice, char ret_name[WORD_MAX],
                      char ret_value[VALUE_MAX])
{
    size_t len = pair_at(advice->at), name = name_at(advice->at);

    snprintf(ret_name, WORD_MAX, "%.*s", (int)name, advice->at);
    snprintf(ret_value, VALUE_MAX, "%.*s", (int)(len - name - 3),
             advice->at + name + 2);
    advice->at += len;
}

/* ---- the tree ---- */

/* What comes after a node and all that is in it; NULL: `root` ends there. */
static xmlNode *after(const xmlNode *root, const xmlNode *node)
{
    while (node != root && !node->next) {
        node = node->parent;
    }
    return node == root ? NULL : node->next;
}

static xmlNode *next_of(const xmlNode *root, const xmlNode *node)
{
    return node->type == XML_ELEMENT_NODE && node->children ? node->children
                                                            : after(root, node);
}

/* All elements below `root` of that name, or those of them with that attribute.
 */
static void drop_each(xmlNode *root, const char *name, const char *attr,
                      const char *value)
{
    xmlNode *next;

    for (xmlNode *n = next_of(root, root); n; n = next) {
        if (kmr_xml_is(n, name) && (!attr || kmr_xml_prop_is(n, attr, value))) {
            next = after(root, n);
            kmr_xml_drop(n);
        } else {
            next = next_of(root, n);
        }
    }
}

static void drop_children(xmlNode *node, const char *name)
{
    xmlNode *child;

    while ((child = kmr_xml_child(node, name))) {
        kmr_xml_drop(child);
    }
}

/* The element that is written there; NULL where it is only read. */
static xmlNode *take_element(struct advice *advice)
{
    size_t len = element_at(advice->at);
    xmlNode *made = NULL;
    xmlDoc *doc = advice->doc ? kmr_xml_parse(advice->at, len) : NULL;

    if (doc) {
        made = xmlDocCopyNode(xmlDocGetRootElement(doc), advice->doc, 1);
        xmlFreeDoc(doc);
    }
    for (xmlNode *n = made; n; n = next_of(made, n)) {
        n->line = 0; /* no finding is about it */
    }
    advice->at += len;
    return made;
}

/* ---- the orders ---- */

static bool say(struct advice *advice)
{
    char name[WORD_MAX], value[VALUE_MAX];

    if (pair_at(advice->at) == 0) {
        return false;
    }
    do {
        take_pair(advice, name, value);
        if (advice->doc) {
            xmlSetProp(advice->node, BAD_CAST name, BAD_CAST value);
        }
    } while (goes_on(advice, pair_at));
    return true;
}

/* The others of the kind: the companions of a USB controller. */
static void drop_twins(const xmlNode *node)
{
    char index[WORD_MAX], other[WORD_MAX];
    xmlNode *next;

    kmr_xml_prop(node, "index", index, sizeof(index));
    for (xmlNode *n = node->parent->children; n; n = next) {
        next = n->next;
        if (n != node && kmr_xml_is(n, (const char *)node->name) &&
            kmr_xml_prop_is(n, "type", "usb")) {
            kmr_xml_prop(n, "index", other, sizeof(other));
            if (strcmp(index, other) == 0) {
                kmr_xml_drop(n);
            }
        }
    }
}

static void put(struct advice *advice, xmlNode *part, bool instead)
{
    if (instead) {
        xmlFreeNode(xmlReplaceNode(advice->node, part));
        advice->node = part;
    } else {
        drop_children(advice->node, (const char *)part->name);
        xmlAddChild(advice->node, part);
    }
}

static bool write_elements(struct advice *advice)
{
    xmlNode *parts[PARTS_MAX];
    unsigned count = 0;
    bool instead;

    if (element_at(advice->at) == 0) {
        return false;
    }
    do {
        parts[count++] = take_element(advice);
        if (skip(advice, " (")) { /* "your bridge" */
            advice->for_people = true;
            advice->at += strcspn(advice->at, ")");
            skip(advice, ")");
        }
    } while (count < PARTS_MAX && goes_on(advice, element_at));
    instead = skip(advice, " instead");
    if (instead && skip(advice, " of all ")) {
        advice->at += strspn(advice->at, "0123456789");
        if (advice->doc) {
            drop_twins(advice->node);
        }
    }
    for (unsigned i = 0; i < count; i++) {
        if (parts[i]) {
            put(advice, parts[i], instead);
        }
    }
    return true;
}

static bool add(struct advice *advice)
{
    xmlNode *devices, *made;

    if (element_at(advice->at) == 0) {
        return false;
    }
    made = take_element(advice);
    devices = made ? kmr_xml_child(xmlDocGetRootElement(advice->doc), "devices")
                   : NULL;
    if (devices) {
        xmlAddChild(devices, made);
    } else if (made) {
        xmlFreeNode(made);
    }
    return skip(advice, " to <devices>");
}

static bool remove_each(struct advice *advice)
{
    char element[WORD_MAX], name[WORD_MAX], value[VALUE_MAX];
    size_t len = name_at(advice->at);

    snprintf(element, sizeof(element), "%.*s", (int)len, advice->at);
    advice->at += len;
    if (!skip(advice, " ") || pair_at(advice->at) == 0) {
        return false;
    }
    take_pair(advice, name, value);
    if (advice->doc) {
        /* what it is about may be one of them */
        drop_each(xmlDocGetRootElement(advice->doc), element, name, value);
        advice->node = NULL;
    }
    return skip(advice, ">");
}

static void remove_one(struct advice *advice)
{
    size_t len = gone_at(advice->at);
    bool element = advice->at[0] == '<';
    char name[WORD_MAX];

    snprintf(name, sizeof(name), "%.*s", (int)(element ? len - 2 : len - 1),
             advice->at + element);
    advice->at += len;
    if (!advice->doc || !advice->node) {
        return;
    }
    if (!element) {
        xmlUnsetProp(advice->node, BAD_CAST name);
    } else if (kmr_xml_child(advice->node, name)) {
        drop_children(advice->node, name);
    } else {
        drop_each(xmlDocGetRootElement(advice->doc), name, NULL, NULL);
    }
}

static bool remove_things(struct advice *advice)
{
    if (skip(advice, "each <")) {
        do {
            if (!remove_each(advice)) {
                return false;
            }
        } while (skip(advice, " and each <"));
        return true;
    }
    if (skip(advice, "it")) {
        if (advice->doc && advice->node) {
            kmr_xml_drop(advice->node);
            advice->node = NULL;
        }
        return true;
    }
    if (gone_at(advice->at) == 0) {
        return false;
    }
    do {
        remove_one(advice);
    } while (goes_on(advice, gone_at));
    return true;
}

/* ---- all of it ---- */

static const struct {
    const char *word;
    bool (*carry_out)(struct advice *advice);
} orders[] = {
    { "say ", say },
    { "write ", write_elements },
    { "add ", add },
    { "remove ", remove_things },
};

static void read_order(struct advice *advice)
{
    for (size_t i = 0; i < sizeof(orders) / sizeof(orders[0]); i++) {
        if ((advice->node || !advice->doc) && skip(advice, orders[i].word) &&
            orders[i].carry_out(advice)) {
            advice->understood = true;
            return;
        }
    }
    advice->for_people = true;
    advice->at += strcspn(advice->at, " ");
    skip(advice, " ");
}

/* What to do comes last: see check_priv.h. */
static void read_all(struct advice *advice, const char *text)
{
    advice->at = text;
    for (const char *at = text; (at = strstr(at, ": ")); advice->at = at) {
        at += 2;
    }
    while (*advice->at) {
        if (!skip_comma(advice)) {
            read_order(advice);
        }
    }
}

bool kmr_follow_needs_people(const char *text)
{
    struct advice advice = { 0 };

    read_all(&advice, text);
    return advice.for_people || !advice.understood;
}

bool kmr_follow(xmlDoc *doc, int line, const char *text)
{
    xmlNode *root = xmlDocGetRootElement(doc);
    struct advice advice = { .doc = doc };

    for (xmlNode *n = root; n && !advice.node && line > 0;
         n = next_of(root, n)) {
        if (n->type == XML_ELEMENT_NODE && kmr_xml_line(n) == line) {
            advice.node = n;
        }
    }
    if (!advice.node) {
        return false;
    }
    read_all(&advice, text);
    return advice.understood;
}

char *kmr_follow_write(xmlDoc *doc)
{
    xmlNode *root = xmlDocGetRootElement(doc), *next;

    for (xmlNode *n = next_of(root, root); n; n = next) {
        next = next_of(root, n);
        if (xmlIsBlankNode(n)) {
            kmr_xml_drop(n);
        }
    }
    return kmr_xml_dump(doc, NULL);
}
