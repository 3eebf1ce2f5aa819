/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Parses and validates a domain's XML. */
#include "hypervisor/domxml.h"

#include <ctype.h>
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include <libxml/parser.h>
#include <libxml/tree.h>
#include <uuid/uuid.h>

#include "hypervisor/xmltree.h"
#include "common/file.h"
#include "common/vm_id.h"

/* This namespace must never change, or VMs without a <uuid> get a new one. */
#define NAME_UUID_NS "6b656d61-7269-5d00-8000-6e616d657300"

#define LIVE_FACTOR 2 /* See KMR_DOMXML_DEVICES_MAX. */

struct kmr_domxml {
    xmlDoc *doc;
    char *source;
    char *name, *vm;
    char *emulator;
    char uuid[37];
    unsigned vcpus;
    uint64_t memory_bytes;
};

__attribute__((format(printf, 4, 5))) static int fail(
    struct kmr_domxml_error *error, const char *source, int line,
    const char *fmt, ...)
{
    char message[256];
    va_list ap;

    if (error) {
        va_start(ap, fmt);
        vsnprintf(message, sizeof(message), fmt, ap);
        va_end(ap);
        error->line = line;
        if (line > 0) {
            snprintf(error->text, sizeof(error->text), "%.240s:%d: %s", source,
                     line, message);
        } else {
            snprintf(error->text, sizeof(error->text), "%.240s: %s", source,
                     message);
        }
    }
    return -EBADMSG;
}

static char *read_name(const xmlNode *root)
{
    xmlChar *content = xmlNodeGetContent(kmr_xml_child(root, "name"));
    char *name = content && kmr_vm_id_is_domain_name((char *)content)
                     ? g_strdup((char *)content)
                     : NULL;

    xmlFree(content);
    return name;
}

char *kmr_domxml_read_vm(const xmlNode *root)
{
    g_autofree char *name = read_name(root);

    return name ? kmr_vm_id(name) : NULL;
}

/* Returns the size of one of libvirt's units, or 0 for an unknown unit. Case is
 * ignored: b or bytes is 1, k or KiB is 1024, KB is 1000, and so on up to E. */
static uint64_t unit_bytes(const char *unit)
{
    static const char prefixes[] = "kmgtpe";
    const char *prefix;
    uint64_t base, bytes = 1;

    if (strcasecmp(unit, "b") == 0 || strcasecmp(unit, "byte") == 0 ||
        strcasecmp(unit, "bytes") == 0) {
        return 1;
    }
    if (!unit[0] || !unit[1] || strcasecmp(unit + 1, "iB") == 0) {
        base = 1024;
    } else if (strcasecmp(unit + 1, "B") == 0) {
        base = 1000;
    } else {
        return 0;
    }
    prefix = unit[0] ? strchr(prefixes, tolower((unsigned char)unit[0])) : NULL;
    if (!prefix) {
        return 0;
    }
    for (const char *p = prefixes; p <= prefix; p++) {
        bytes *= base;
    }
    return bytes;
}

uint64_t kmr_domxml_size_bytes(const xmlNode *node)
{
    xmlChar *unit = xmlGetNoNsProp(node, BAD_CAST "unit");
    char *text = kmr_xml_text(node), *end = NULL;
    uint64_t scale = unit_bytes(unit ? (char *)unit : "KiB"), value = 0;
    bool valid = false;

    if (text && scale) {
        errno = 0;
        value = strtoull(text, &end, 10);
        valid = !errno && end != text && !*end && text[0] != '-' && value > 0 &&
                value <= (UINT64_MAX - 1023) / scale;
    }
    xmlFree(unit);
    free(text);
    return valid ? value * scale : 0;
}

/* Like libvirt, this ignores hyphens and spaces between the 16 bytes. */
static bool parse_uuid(const char *text, uuid_t uuid)
{
    for (size_t i = 0; i < sizeof(uuid_t); i++, text += 2) {
        text += strspn(text, "- ");
        if (!g_ascii_isxdigit(text[0]) || !g_ascii_isxdigit(text[1])) {
            return false;
        }
        uuid[i] = (unsigned char)(g_ascii_xdigit_value(text[0]) << 4 |
                                  g_ascii_xdigit_value(text[1]));
    }
    return *text == '\0';
}

static unsigned long count_elements(xmlNode *node)
{
    unsigned long count = 1;

    for (xmlNode *n = xmlFirstElementChild(node); n;
         n = xmlNextElementSibling(n)) {
        count += count_elements(n);
    }
    return count;
}

/* Much that Kemari and libvirt do with a domain takes quadratic time. */
static int check_size(const struct kmr_domxml *dom, unsigned factor,
                      struct kmr_domxml_error *error)
{
    xmlNode *root = xmlDocGetRootElement(dom->doc);
    xmlNode *list = kmr_xml_child(root, "devices");
    unsigned long devices = xmlChildElementCount(list);
    unsigned long elements = count_elements(root);

    if (devices > factor * KMR_DOMXML_DEVICES_MAX) {
        fail(error, dom->source, kmr_xml_line(list),
             "the domain has %lu devices, and the limit is %u", devices,
             KMR_DOMXML_DEVICES_MAX);
        return -E2BIG;
    }
    if (elements > factor * KMR_DOMXML_ELEMENTS_MAX) {
        fail(error, dom->source, kmr_xml_line(root),
             "the XML has %lu elements, and the limit is %u", elements,
             KMR_DOMXML_ELEMENTS_MAX);
        return -E2BIG;
    }
    return 0;
}

int kmr_domxml_check_limits(const struct kmr_domxml *dom,
                            struct kmr_domxml_error *ret_error)
{
    return check_size(dom, 1, ret_error);
}

/* Validates the tree, and caches the values that the getters return. */
static int validate(struct kmr_domxml *dom, struct kmr_domxml_error *error)
{
    xmlNode *root = xmlDocGetRootElement(dom->doc);
    xmlNode *node;
    uuid_t ns, uuid;
    char *text;
    bool ok;

    if (dom->doc->intSubset) {
        return fail(error, dom->source, 0, "a DOCTYPE is not allowed here");
    }
    if (!root || !kmr_xml_is(root, "domain")) {
        return fail(error, dom->source, root ? kmr_xml_line(root) : 0,
                    "not a libvirt domain: the root element is <%s>, "
                    "not <domain>",
                    root ? (char *)root->name : "");
    }
    if (!kmr_xml_prop_is(root, "type", "kvm") &&
        !kmr_xml_prop_is(root, "type", "qemu")) {
        return fail(error, dom->source, kmr_xml_line(root),
                    "<domain> needs type='kvm' or type='qemu'");
    }
    node = kmr_xml_child(root, "name");
    dom->name = read_name(root);
    if (!dom->name) {
        return fail(error, dom->source, kmr_xml_line(node ? node : root),
                    "<domain> needs a <name> of at most %d bytes, without a "
                    "slash or a line break",
                    KMR_VM_ID_DOMAIN_NAME_MAX);
    }
    dom->vm = kmr_vm_id(dom->name);
    node = kmr_xml_child(root, "uuid");
    text = kmr_xml_text(node);
    if (text) {
        ok = parse_uuid(text, uuid);
        free(text);
        if (!ok) {
            return fail(error, dom->source, kmr_xml_line(node),
                        "<uuid> is not a UUID; correct it, or remove it");
        }
    } else {
        uuid_parse(NAME_UUID_NS, ns);
        uuid_generate_sha1(uuid, ns, dom->name, strlen(dom->name));
    }
    uuid_unparse_lower(uuid, dom->uuid);

    node = kmr_xml_child(root, "memory");
    dom->memory_bytes = node ? kmr_domxml_size_bytes(node) : 0;
    if (dom->memory_bytes == 0) {
        return fail(error, dom->source, kmr_xml_line(node ? node : root),
                    "<domain> needs a <memory> with a size, as <memory "
                    "unit='MiB'>1024</memory>");
    }
    dom->vcpus = 1;
    node = kmr_xml_child(root, "vcpu");
    if (node) {
        char *end = NULL;
        unsigned long n;

        text = kmr_xml_text(node);
        n = text ? strtoul(text, &end, 10) : 0;
        ok = text && end != text && !*end && n >= 1 && n <= 4096;
        free(text);
        if (!ok) {
            return fail(error, dom->source, kmr_xml_line(node),
                        "<vcpu> is not a number from 1 to 4096");
        }
        dom->vcpus = (unsigned)n;
    }
    dom->emulator =
        kmr_xml_text(kmr_xml_child(kmr_xml_child(root, "devices"), "emulator"));
    return check_size(dom, LIVE_FACTOR, error);
}

/* Only the parser's first error is reported; later ones are consequences. */
struct first_error {
    int line;
    char text[200];
};

#if LIBXML_VERSION >= 21200
static void on_parse_error(void *user, const xmlError *error)
#else
static void on_parse_error(void *user, xmlError *error)
#endif
{
    struct first_error *first = ((xmlParserCtxt *)user)->_private;

    if (first->text[0] == '\0' && error->level >= XML_ERR_ERROR) {
        first->line = error->line;
        snprintf(first->text, sizeof(first->text), "%s",
                 error->message ? error->message : "not XML");
        first->text[strcspn(first->text, "\n")] = '\0';
    }
}

int kmr_domxml_read_text(const char *text, size_t len, const char *source,
                         struct kmr_domxml **ret_dom,
                         struct kmr_domxml_error *ret_error)
{
    struct kmr_domxml *dom;
    struct first_error first = { 0 };
    xmlParserCtxt *ctxt;
    int err;

    if (len > KMR_DOMXML_TEXT_MAX) {
        fail(ret_error, source, 0, "the XML is larger than %u bytes",
             KMR_DOMXML_TEXT_MAX);
        return -E2BIG;
    }
    ctxt = xmlNewParserCtxt();
    if (!ctxt) {
        return -ENOMEM;
    }
    dom = g_new0(struct kmr_domxml, 1);
    dom->source = g_strdup(source);
    /* The parser fetches and prints nothing, and keeps its entity limits. */
    ctxt->_private = &first;
    ctxt->sax->serror = on_parse_error;
    dom->doc = xmlCtxtReadMemory(ctxt, text, (int)len, NULL, NULL,
                                 XML_PARSE_NONET | XML_PARSE_NOBLANKS |
                                     XML_PARSE_BIG_LINES | XML_PARSE_NOERROR |
                                     XML_PARSE_NOWARNING);
    if (!dom->doc) {
        err = fail(ret_error, source, len ? first.line : 0, "%s",
                   len ? first.text : "the XML is empty");
        goto out;
    }
    err = validate(dom, ret_error);
    if (err == 0) {
        *ret_dom = dom;
        dom = NULL;
    }
out:
    xmlFreeParserCtxt(ctxt);
    kmr_domxml_free(dom);
    return err;
}

int kmr_domxml_read_file(const char *path, struct kmr_domxml **ret_dom,
                         struct kmr_domxml_error *ret_error)
{
    /* One extra byte reveals an oversized file, and one is for the NUL. */
    g_autofree char *text = g_malloc(KMR_DOMXML_TEXT_MAX + 2);
    ssize_t len = kmr_file_read(text, KMR_DOMXML_TEXT_MAX + 2, "%s", path);

    if (len < 0) {
        fail(ret_error, path, 0, "%s", strerror((int)-len));
        return (int)len;
    }
    return kmr_domxml_read_text(text, (size_t)len, path, ret_dom, ret_error);
}

struct kmr_domxml *kmr_domxml_copy(const struct kmr_domxml *dom)
{
    struct kmr_domxml *copy = g_memdup2(dom, sizeof(*dom));

    copy->doc = xmlCopyDoc(dom->doc, 1);
    copy->source = g_strdup(dom->source);
    copy->name = g_strdup(dom->name);
    copy->vm = g_strdup(dom->vm);
    copy->emulator = g_strdup(dom->emulator);
    return copy;
}

static void free_values(struct kmr_domxml *dom)
{
    g_free(dom->name);
    g_free(dom->vm);
    g_free(dom->emulator);
}

int kmr_domxml_refresh(struct kmr_domxml *dom,
                       struct kmr_domxml_error *ret_error)
{
    struct kmr_domxml fresh = { .doc = dom->doc, .source = dom->source };
    int err = validate(&fresh, ret_error);

    if (err) {
        free_values(&fresh);
        return err;
    }
    free_values(dom);
    *dom = fresh;
    return 0;
}

void kmr_domxml_free(struct kmr_domxml *dom)
{
    if (!dom) {
        return;
    }
    if (dom->doc) {
        xmlFreeDoc(dom->doc);
    }
    g_free(dom->source);
    free_values(dom);
    g_free(dom);
}

const char *kmr_domxml_name(const struct kmr_domxml *dom)
{
    return dom->vm;
}

const char *kmr_domxml_domain_name(const struct kmr_domxml *dom)
{
    return dom->name;
}

const char *kmr_domxml_uuid(const struct kmr_domxml *dom)
{
    return dom->uuid;
}

const char *kmr_domxml_emulator(const struct kmr_domxml *dom)
{
    return dom->emulator;
}

uint64_t kmr_domxml_memory_bytes(const struct kmr_domxml *dom)
{
    return dom->memory_bytes;
}

bool kmr_domxml_has_huge_pages(const struct kmr_domxml *dom)
{
    return kmr_xml_find(xmlDocGetRootElement(dom->doc),
                        "memoryBacking/hugepages") != NULL;
}

unsigned kmr_domxml_vcpus(const struct kmr_domxml *dom)
{
    return dom->vcpus;
}

struct _xmlDoc *kmr_domxml_doc(const struct kmr_domxml *dom)
{
    return dom->doc;
}

xmlNode *kmr_domxml_ensure_override(xmlNode *root)
{
    xmlNode *override = kmr_xml_find(root, KMR_DOMXML_OVERRIDE);

    if (!override) {
        override = xmlNewChild(root, NULL, BAD_CAST "override", NULL);
        xmlSetNs(override, xmlNewNs(override, BAD_CAST KMR_DOMXML_QEMU_NS,
                                    BAD_CAST "qemu"));
    }
    return override;
}
