/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks what a domain refers to on its host. See references.h. */
#include "kemarictl/define/references.h"

#include <errno.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/nodes.h"

#define TIMEOUT_MS 20000u

/* ---- The kinds of references ---- */

/* A test returns what is wrong with `name`, to g_free(), or NULL. */
typedef char *test_fn(const xmlNode *reference, const char *name);

static char *test_file(const xmlNode *reference, const char *path)
{
    (void)reference;
    return path[0] != '/' || access(path, F_OK) == 0
               ? NULL
               : g_strdup_printf("cannot be accessed (%s); provide it on this "
                                 "node",
                                 strerror(errno));
}

/* QEMU or libvirt creates the file. libvirt also creates its directories. */
static char *test_directory(const xmlNode *reference, const char *path)
{
    g_autofree char *directory = g_path_get_dirname(path);

    (void)reference;
    return g_str_has_prefix(path, "/var/lib/libvirt/qemu/") ||
                   g_str_has_prefix(path, "/run/libvirt/") ||
                   g_file_test(directory, G_FILE_TEST_IS_DIR)
               ? NULL
               : g_strdup_printf("needs the directory %s; create it",
                                 directory);
}

static char *test_link(const xmlNode *reference, const char *name)
{
    (void)reference;
    return if_nametoindex(name) != 0 ? NULL
                                     : g_strdup("does not exist; create it");
}

/* Returns NULL if the virsh command lists `name`, or else the problem. */
static char *test_listed(const char *const *args, const char *name,
                         const char *problem)
{
    g_autofree char *error = NULL;
    int found = CATCH(&error, kmr_ctl_program_virsh_lists(args, name));

    return found < 0 ? g_strconcat("cannot be checked: ", error, NULL)
                     : g_strdup(found ? NULL : problem);
}

/* Gets libvirt's XML of an object, or returns the problem. */
static char *dump(const char *command, const char *option, const char *name,
                  xmlDoc **ret_doc)
{
    g_autofree char *word = g_strconcat(option, "=", name, NULL);
    g_autofree char *xml = NULL, *error = NULL;

    if (CATCH(&error, kmr_ctl_program_virsh(KMR_ARGV(command, word), NULL,
                                            TIMEOUT_MS, &xml)) != 0) {
        return g_strdup_printf("is not available (%s); define it with `virsh "
                               "%.*s-define`",
                               g_strdelimit(g_strchomp(error), "\n", ' '),
                               (int)strcspn(command, "-"), command);
    }
    *ret_doc = kmr_xml_parse(xml, strlen(xml));
    return NULL;
}

static char *test_network(const xmlNode *reference, const char *name)
{
    g_autofree char *group =
        kmr_xml_text(kmr_xml_find(reference, "../@portgroup"));
    g_autofree char *link = NULL;
    g_autoptr(xmlDoc) doc = NULL;
    char *problem = test_listed(KMR_ARGV("net-list", "--name"), name,
                                "is not active; start it");
    const xmlNode *root, *n;

    if (problem || (problem = dump("net-dumpxml", "--network", name, &doc))) {
        return problem;
    }
    root = xmlDocGetRootElement(doc);
    /* A network that only forwards to a device is active without it. */
    link = kmr_xml_text(
        kmr_xml_find(root, "bridge/@name | forward/interface/@dev"));
    if (link && if_nametoindex(link) == 0) {
        return g_strdup_printf("needs the device %s; create it", link);
    }
    n = kmr_xml_child(root, "portgroup");
    while (group && n && !kmr_xml_prop_is(n, "name", group)) {
        n = kmr_xml_find(n, "following-sibling::portgroup");
    }
    return group && !n ? g_strdup_printf("has no port group %s; add it", group)
                       : NULL;
}

/* A filter can include others, and libvirt refuses a loop among them. */
static char *test_filter(const xmlNode *reference, const char *name)
{
    g_autoptr(xmlDoc) doc = NULL;
    char *problem = dump("nwfilter-dumpxml", "--nwfilter", name, &doc);

    (void)reference;
    for (const xmlNode *n =
             kmr_xml_child(xmlDocGetRootElement(doc), "filterref");
         n && !problem; n = kmr_xml_find(n, "following-sibling::filterref")) {
        g_autofree char *other = kmr_xml_text(kmr_xml_find(n, "@filter"));
        g_autofree char *inner = other ? test_filter(n, other) : NULL;

        if (inner) {
            problem = g_strdup_printf("includes %s, which %s", other, inner);
        }
    }
    return problem;
}

static char *test_pool(const xmlNode *reference, const char *name)
{
    g_autoptr(xmlDoc) doc = NULL;

    (void)reference;
    return dump("pool-dumpxml", "--pool", name, &doc);
}

static char *test_secret(const xmlNode *reference, const char *uuid)
{
    g_autoptr(xmlDoc) doc = NULL;

    (void)reference;
    return dump("secret-dumpxml", "--secret", uuid, &doc);
}

/* virsh prints a secret as "UUID TYPE USAGE". */
static char *test_usage(const xmlNode *reference, const char *usage)
{
    g_autofree char *escaped = g_regex_escape_string(usage, -1);
    g_autofree char *row = g_strdup_printf("(?m)^ *\\S+ +\\S+ %s *$", escaped);
    g_autofree char *out = NULL, *error = NULL;

    (void)reference;
    if (CATCH(&error, kmr_ctl_program_virsh(KMR_ARGV("secret-list"), NULL,
                                            TIMEOUT_MS, &out)) != 0) {
        return g_strconcat("cannot be checked: ", error, NULL);
    }
    return g_regex_match_simple(row, out, 0, 0)
               ? NULL
               : g_strdup("does not exist; define it with `virsh "
                          "secret-define`");
}

/* ---- The table ---- */

#define NIC "devices/interface"
#define CHARDEV "(devices/* | devices/rng/backend)"

/* Each XPath leads from <domain> to an attribute or an element with a name. */
static const struct {
    const char *what, *path;
    test_fn *test;
} references[] = {
    { "the bridge", NIC "/source[not(@network)]/@bridge", test_link },
    { "the network device",
      NIC "[@type='direct']/source/@dev | " NIC "/target[@managed='no']/@dev",
      test_link },
    { "libvirt's network",
      NIC "/source/@network | devices/graphics/listen/@network", test_network },
    { "the network filter", NIC "/filterref/@filter", test_filter },
    { "the script", NIC "/script/@path | " NIC "/downscript/@path", test_file },
    { "the storage pool", "devices/disk//source/@pool", test_pool },
    { "the secret", "devices//secret/@uuid | devices/tpm//encryption/@secret",
      test_secret },
    { "the secret for", "devices//secret/@usage", test_usage },
    { "the firmware", "os/loader | os/nvram/@template | os/dtb", test_file },
    { "the file of UEFI variables", "os/nvram[not(*)] | os/nvram/source/@file",
      test_directory },
    { "the ROM", "devices/*/rom/@file", test_file },
    { "the file", "sysinfo/entry/@file", test_file },
    { "the source of entropy", "devices/rng/backend[@model='random']",
      test_file },
    { "the device", CHARDEV "[@type='dev']/source/@path", test_file },
    { "the log file",
      CHARDEV "/log/@file | " CHARDEV "[@type='file']/source/@path",
      test_directory },
    { "the socket or pipe",
      CHARDEV "[@type='unix' or @type='pipe']/source/@path | "
              "devices/graphics//@socket",
      test_directory },
};

/* Returns the name in the `index`th reference of a row, to free(), or NULL. */
static char *name_at(const xmlNode *root, size_t row, unsigned index,
                     const xmlNode **ret_reference)
{
    *ret_reference = kmr_xml_findf(root, "(%s)[normalize-space()][%u]",
                                   references[row].path, index);
    return kmr_xml_text(*ret_reference);
}

/* Returns a new object whose keys describe what this node lacks. */
static json_t *find_lacks(const xmlNode *root)
{
    json_t *lacks = json_object();

    for (size_t row = 0; root && row < G_N_ELEMENTS(references); row++) {
        const xmlNode *reference;
        char *name;

        for (unsigned i = 1; (name = name_at(root, row, i, &reference)); i++) {
            g_autofree char *problem = references[row].test(reference, name);

            if (problem) {
                g_autofree char *text =
                    g_strjoin(" ", references[row].what, name, problem, NULL);
                g_autofree char *valid = g_utf8_make_valid(text, -1);

                json_object_set_new(lacks, valid, json_true());
            }
            free(name);
        }
    }
    return lacks;
}

void kmr_ctl_references_check_here(const xmlNode *root, const xmlNode *old,
                                   json_t *errors)
{
    json_auto_t *lacks = find_lacks(root);
    json_auto_t *known = find_lacks(json_object_size(lacks) > 0 ? old : NULL);
    const char *text;
    json_t *unused;

    json_object_foreach(lacks, text, unused) {
        if (!json_object_get(known, text)) {
            json_array_append_new(errors, json_string(text));
        }
    }
}

/* ---- All hosts ---- */

json_t *kmr_ctl_references_node(const char *node, const json_t *request)
{
    const char *xml = kmr_ctl_json_str(request, "xml");
    const char *old_xml = kmr_ctl_json_str(request, "old");
    g_autoptr(xmlDoc) doc = kmr_xml_parse(xml, strlen(xml));
    g_autoptr(xmlDoc) old = kmr_xml_parse(old_xml, strlen(old_xml));
    json_t *errors = json_array();

    if (json_object_get(json_object_get(request, "hosts"), node)) {
        kmr_ctl_references_check_here(xmlDocGetRootElement(doc),
                                      xmlDocGetRootElement(old), errors);
    }
    return errors;
}

static bool refers_to(const xmlNode *root, size_t row, const char *wanted)
{
    const xmlNode *reference;
    bool found = false;
    char *name;

    for (unsigned i = 1; !found && (name = name_at(root, row, i, &reference));
         i++) {
        found = strcmp(name, wanted) == 0;
        free(name);
    }
    return found;
}

/* An edit that adds no reference must not depend on the other nodes. */
static bool has_new_references(const char *xml, const char *old_xml)
{
    g_autoptr(xmlDoc) doc = kmr_xml_parse(xml, strlen(xml));
    g_autoptr(xmlDoc) old = kmr_xml_parse(old_xml, strlen(old_xml));
    const xmlNode *root = xmlDocGetRootElement(doc), *reference;
    bool found = false;
    char *name;

    for (size_t row = 0; row < G_N_ELEMENTS(references); row++) {
        for (unsigned i = 1; (name = name_at(root, row, i, &reference)); i++) {
            found |= !old || !refers_to(xmlDocGetRootElement(old), row, name);
            free(name);
        }
    }
    return found;
}

kmr_err kmr_ctl_references_check(const struct kmr_ctl_definition *definition,
                                 const struct kmr_ctl_definition *old)
{
    json_auto_t *hosts = NULL, *request = NULL, *results = NULL;
    g_autoptr(GString) errors = g_string_new(NULL);
    const char *node;
    json_t *unused, *line;
    size_t i;

    if (!has_new_references(definition->xml, old ? old->xml : "")) {
        return 0;
    }
    if (geteuid() != 0 || kmr_ctl_client_may_have_0_2()) {
        puts("warning: the hosts are not checked, which needs root, and this "
             "release of Kemari on all nodes");
        return 0;
    }
    TRY(kmr_ctl_nodes_hosts(definition->vm, &hosts));
    request = json_pack("{s:s, s:s*, s:O}", "xml", definition->xml, "old",
                        old ? old->xml : NULL, "hosts", hosts);
    TRY(kmr_ctl_nodes_run("references", request, &results));
    json_object_foreach(hosts, node, unused) {
        if (!json_object_get(results, node)) {
            printf("warning: %s is offline, and is not checked\n", node);
        }
        json_array_foreach(json_object_get(results, node), i, line) {
            g_string_append_printf(errors, "\n%s: %s", node,
                                   json_string_value(line));
        }
    }
    return errors->len == 0
               ? 0
               : kmr_ctl_fail(-EINVAL, "not every host is ready for %s:%s",
                              definition->vm, errors->str);
}
