/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Helpers for the elements, text and attributes of a libxml2 tree. */
#include "hypervisor/xmltree.h"

#include <string.h>

#include <glib.h>
#include <libxml/parser.h>
#include <libxml/xpath.h>

bool kmr_xml_is(const xmlNode *node, const char *name)
{
    return node && node->type == XML_ELEMENT_NODE && !node->ns &&
           xmlStrEqual(node->name, BAD_CAST name);
}

bool kmr_xml_is_ns(const xmlNode *node, const char *ns, const char *name)
{
    return node && node->type == XML_ELEMENT_NODE && node->ns &&
           xmlStrEqual(node->ns->href, BAD_CAST ns) &&
           xmlStrEqual(node->name, BAD_CAST name);
}

xmlNode *kmr_xml_child(const xmlNode *parent, const char *name)
{
    for (xmlNode *n = parent ? parent->children : NULL; n; n = n->next) {
        if (kmr_xml_is(n, name)) {
            return n;
        }
    }
    return NULL;
}

xmlNode *kmr_xml_ensure_child(xmlNode *parent, const char *name)
{
    xmlNode *node = kmr_xml_child(parent, name);

    return node ? node : xmlNewChild(parent, NULL, BAD_CAST name, NULL);
}

char *kmr_xml_text(const xmlNode *node)
{
    char *content = node ? (char *)xmlNodeGetContent(node) : NULL;
    char *text = content && *g_strstrip(content) ? strdup(content) : NULL;

    xmlFree(content);
    return text;
}

bool kmr_xml_prop(const xmlNode *node, const char *attr, char *ret_value,
                  size_t size)
{
    xmlChar *value = node ? xmlGetNoNsProp(node, BAD_CAST attr) : NULL;
    bool ok = value && strlen((char *)value) < size;

    ret_value[0] = '\0';
    if (ok) {
        memcpy(ret_value, value, strlen((char *)value) + 1);
    }
    xmlFree(value);
    return ok;
}

bool kmr_xml_prop_is(const xmlNode *node, const char *attr, const char *value)
{
    xmlChar *have = node ? xmlGetNoNsProp(node, BAD_CAST attr) : NULL;
    bool ret = have && strcmp((char *)have, value) == 0;

    xmlFree(have);
    return ret;
}

static xmlXPathObject *evaluate(const xmlNode *node, const char *path)
{
    xmlXPathContext *context = node ? xmlXPathNewContext(node->doc) : NULL;
    xmlXPathObject *result =
        context ? xmlXPathNodeEval((xmlNode *)node, BAD_CAST path, context)
                : NULL;

    xmlXPathFreeContext(context);
    return result;
}

xmlNode *kmr_xml_find(const xmlNode *node, const char *path)
{
    xmlXPathObject *result = evaluate(node, path);
    xmlNode *found = result ? xmlXPathNodeSetItem(result->nodesetval, 0) : NULL;

    xmlXPathFreeObject(result);
    return found;
}

xmlNode **kmr_xml_find_all(const xmlNode *node, const char *path)
{
    xmlXPathObject *result = evaluate(node, path);
    const xmlNodeSet *set = result ? result->nodesetval : NULL;
    int count = xmlXPathNodeSetGetLength(set);
    xmlNode **found = g_new0(xmlNode *, (size_t)count + 1);

    for (int i = 0; i < count; i++) {
        found[i] = set->nodeTab[i];
    }
    xmlXPathFreeObject(result);
    return found;
}

xmlDoc *kmr_xml_collect(const xmlNode *node, const char *path, const char *name)
{
    xmlXPathObject *result = evaluate(node, path);
    const xmlNodeSet *set = result ? result->nodesetval : NULL;
    xmlDoc *doc = xmlNewDoc(BAD_CAST "1.0");
    xmlNode *root = xmlNewDocNode(doc, NULL, BAD_CAST name, NULL);

    xmlDocSetRootElement(doc, root);
    for (int i = 0; i < xmlXPathNodeSetGetLength(set); i++) {
        xmlAddChild(root, xmlDocCopyNode(set->nodeTab[i], doc, 1));
    }
    xmlXPathFreeObject(result);
    return doc;
}

xmlNode *kmr_xml_findf(const xmlNode *node, const char *format, ...)
{
    g_autofree char *path = NULL;
    va_list args;

    va_start(args, format);
    path = g_strdup_vprintf(format, args);
    va_end(args);
    return kmr_xml_find(node, path);
}

void kmr_xml_set(xmlNode *node, const char *attr, const char *value)
{
    if (value) {
        xmlSetProp(node, BAD_CAST attr, BAD_CAST value);
    } else {
        xmlUnsetProp(node, BAD_CAST attr);
    }
}

int kmr_xml_line(const xmlNode *node)
{
    return node ? (int)xmlGetLineNo(node) : 0;
}

void kmr_xml_drop(xmlNode *node)
{
    xmlUnlinkNode(node);
    xmlFreeNode(node);
}

void kmr_xml_drop_all(xmlNode *node, const char *path)
{
    xmlNode *found;

    while ((found = kmr_xml_find(node, path))) {
        kmr_xml_drop(found);
    }
}

xmlDoc *kmr_xml_parse(const char *text, size_t len)
{
    return xmlReadMemory(text, (int)len, NULL, NULL,
                         XML_PARSE_NONET | XML_PARSE_NOERROR |
                             XML_PARSE_NOWARNING);
}

xmlDoc *kmr_xml_read_file(const char *path)
{
    g_autofree char *text = NULL;
    size_t len;

    return g_file_get_contents(path, &text, &len, NULL)
               ? kmr_xml_parse(text, len)
               : NULL;
}

char *kmr_xml_dump(xmlDoc *doc, const char *encoding)
{
    xmlChar *mem = NULL;
    char *text;
    int len;

    xmlDocDumpFormatMemoryEnc(doc, &mem, &len, encoding, 1);
    text = mem ? strdup((char *)mem) : NULL;
    xmlFree(mem);
    return text;
}
