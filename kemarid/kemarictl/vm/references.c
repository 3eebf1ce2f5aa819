/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks what a domain refers to on its host. See references.h. */
#include "kemarictl/vm/references.h"

#include <errno.h>
#include <net/if.h>
#include <stdio.h>
#include <unistd.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/obstacles.h"
#include "kemarictl/vm/task.h"

#define TIMEOUT_MS 20000u

/* ---- The kinds of references ---- */

/* A test fails with what is wrong with `name`. */
typedef kmr_err test_fn(const xmlNode *reference, const char *name);

static kmr_err test_file(const xmlNode *, const char *path)
{
    if (path[0] == '/' && access(path, F_OK) != 0) {
        return kmr_ctl_fail(-errno,
                            "cannot be accessed (%s); provide it on this node",
                            strerror(errno));
    }
    return 0;
}

/*
 * QEMU or libvirt creates this file, so only its directory must exist. libvirt
 * also creates its own directories.
 */
static kmr_err test_directory(const xmlNode *, const char *path)
{
    g_autofree char *directory = g_path_get_dirname(path);

    if (g_str_has_prefix(path, "/var/lib/libvirt/qemu/") ||
        g_str_has_prefix(path, "/run/libvirt/") ||
        g_file_test(directory, G_FILE_TEST_IS_DIR)) {
        return 0;
    }
    return kmr_ctl_fail(-ENOENT, "needs the directory %s; create it",
                        directory);
}

static kmr_err test_link(const xmlNode *, const char *name)
{
    return if_nametoindex(name) != 0
               ? 0
               : kmr_ctl_fail(-ENOENT, "does not exist; create it");
}

/* Gets libvirt's XML of an object as a scratch value, if `ret_root` is set. */
static kmr_err dump(const char *kind, const char *option, const char *name,
                    const xmlNode **ret_root)
{
    const char *const *args = KMR_ARGV(kmr_ctl_text("%s-dumpxml", kind),
                                       kmr_ctl_text("%s=%s", option, name));
    g_autofree char *xml = NULL, *error = NULL;

    if (CATCH(&error, kmr_ctl_program_virsh(args, NULL, TIMEOUT_MS, &xml)) !=
        0) {
        return kmr_ctl_fail(
            -ENOENT, "is not available (%s); define it with `virsh %s-define`",
            g_strdelimit(g_strchomp(error), "\n", ' '), kind);
    }
    if (ret_root) {
        *ret_root =
            xmlDocGetRootElement(kmr_ctl_keep(kmr_xml_parse(xml, strlen(xml)),
                                              (GDestroyNotify)xmlFreeDoc));
    }
    return 0;
}

static kmr_err test_network(const xmlNode *reference, const char *name)
{
    int active =
        kmr_ctl_program_virsh_lists(KMR_ARGV("net-list", "--name"), name);
    const xmlNode *network = NULL;

    if (active < 0) {
        return kmr_ctl_error_prefix(active, "cannot be checked: ");
    }
    if (!active) {
        return kmr_ctl_fail(-ENOENT, "is not active; start it");
    }
    TRY(dump("net", "--network", name, &network));

    /* A network that only forwards to a device is active without it. */
    const char *link =
        kmr_ctl_xml_str(network, "bridge/@name | forward/interface/@dev");
    const char *group = kmr_ctl_xml_str(reference, "../@portgroup");

    if (*link && if_nametoindex(link) == 0) {
        return kmr_ctl_fail(-ENOENT, "needs the device %s; create it", link);
    }
    KMR_XML_EACH(offered, network, "portgroup") {
        if (kmr_xml_prop_is(offered, "name", group)) {
            return 0;
        }
    }
    return *group ? kmr_ctl_fail(-ENOENT, "has no port group %s; add it", group)
                  : 0;
}

/*
 * A filter can include others. libvirt refuses a loop among them, so the
 * recursion ends.
 */
static kmr_err test_filter(const xmlNode *, const char *name)
{
    const xmlNode *filter = NULL;

    TRY(dump("nwfilter", "--nwfilter", name, &filter));
    KMR_XML_EACH(reference, filter, "filterref/@filter") {
        const char *other = kmr_ctl_xml_str(reference, ".");

        TRY(kmr_ctl_error_prefix(test_filter(reference, other),
                                 "includes %s, which ", other));
    }
    return 0;
}

static kmr_err test_pool(const xmlNode *, const char *name)
{
    return dump("pool", "--pool", name, NULL);
}

static kmr_err test_secret(const xmlNode *, const char *uuid)
{
    return dump("secret", "--secret", uuid, NULL);
}

/* virsh prints a secret as "UUID TYPE USAGE". */
static kmr_err test_usage(const xmlNode *, const char *usage)
{
    g_autofree char *escaped = g_regex_escape_string(usage, -1), *out = NULL;
    const char *row = kmr_ctl_text("(?m)^ *\\S+ +\\S+ %s *$", escaped);
    int err =
        kmr_ctl_program_virsh(KMR_ARGV("secret-list"), NULL, TIMEOUT_MS, &out);

    TRY(kmr_ctl_error_prefix(err, "cannot be checked: "));
    if (!g_regex_match_simple(row, out, 0, 0)) {
        return kmr_ctl_fail(
            -ENOENT, "does not exist; define it with `virsh secret-define`");
    }
    return 0;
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

#define EACH_REFERENCE(reference, domain, row)                         \
    KMR_XML_EACH(reference, (domain)->root, "(%s)[normalize-space()]", \
                 references[row].path)

/* Returns a line for each reference that this node lacks. */
static const char **find_lacks(const struct kmr_ctl_domain *domain)
{
    const char **lacks = NULL;

    for (size_t row = 0; row < G_N_ELEMENTS(references); row++) {
        EACH_REFERENCE(reference, domain, row)
        {
            const char *name = kmr_ctl_xml_str(reference, ".");

            if (references[row].test(reference, name) != 0) {
                kmr_ctl_obstacles_add(&lacks, "%s %s %s", references[row].what,
                                      name, kmr_ctl_last_error());
            }
        }
    }
    return lacks;
}

void kmr_ctl_references_check_here(const struct kmr_ctl_domain *domain,
                                   const struct kmr_ctl_domain *old,
                                   const char ***errors)
{
    const char **lacks = find_lacks(domain);
    const char **known = lacks && old ? find_lacks(old) : NULL;

    KMR_INFO_EACH(lack, lacks) {
        if (!kmr_info_contains(known, lack)) {
            KMR_CTL_APPEND(*errors, lack);
        }
    }
}

/* ---- All hosts ---- */

#define REFERENCES_REQUEST(X, OPTIONAL) \
    X(xml, TEXT)                        \
    X(old, TEXT)                        \
    X(hosts, KEYS) /* Release 0.3 also asks the other nodes. */
#define REFERENCES_REPLY(X, OPTIONAL) X(items, TEXTS)
KMR_CTL_TASK(references, REFERENCES_REQUEST, REFERENCES_REPLY,
             .name = "references", .form = KMR_CTL_REPLY_ITEMS);

/* This never fails, because release 0.3 reads only the lines. */
static kmr_err references_run(const struct references_request *request,
                              struct references_reply *reply)
{
    struct kmr_ctl_domain *domain = NULL;

    if (!kmr_info_contains(request->hosts, kmr_ctl_task_node())) {
        return 0;
    }
    if (kmr_ctl_domain_parse(request->xml, "the domain XML", &domain) != 0) {
        kmr_ctl_obstacles_add(&reply->items, "%s", kmr_ctl_last_error());
        return 0;
    }
    kmr_ctl_references_check_here(domain, kmr_ctl_domain_try(request->old),
                                  &reply->items);
    return 0;
}

static bool refers_to(const struct kmr_ctl_domain *domain, size_t row,
                      const char *name)
{
    EACH_REFERENCE(reference, domain, row)
    {
        if (strcmp(kmr_ctl_xml_str(reference, "."), name) == 0) {
            return true;
        }
    }
    return false;
}

/* An edit that adds no reference must not depend on the other nodes. */
static bool has_new_references(const struct kmr_ctl_domain *domain,
                               const struct kmr_ctl_domain *old)
{
    for (size_t row = 0; row < G_N_ELEMENTS(references); row++) {
        EACH_REFERENCE(reference, domain, row)
        {
            if (!old || !refers_to(old, row, kmr_ctl_xml_str(reference, "."))) {
                return true;
            }
        }
    }
    return false;
}

kmr_err kmr_ctl_references_check(const char **hosts,
                                 const struct kmr_ctl_definition *definition,
                                 const struct kmr_ctl_definition *old)
{
    struct references_request request = { .xml = definition->xml,
                                          .old = old ? old->xml : NULL,
                                          .hosts = hosts };
    struct references_answer **answers = NULL;
    struct kmr_ctl_domain *domain = NULL;
    const char **errors = NULL;

    TRY(kmr_ctl_domain_parse(definition->xml, definition->vm, &domain));
    if (!has_new_references(domain, old ? old->domain : NULL)) {
        return 0;
    }
    if (geteuid() != 0) {
        puts("warning: the hosts are not checked, which needs root");
        return 0;
    }
    TRY(KMR_CTL_CALL_EACH(references, hosts, &request, &answers));
    KMR_INFO_EACH(answer, answers) {
        if (answer->offline) {
            printf("warning: %s is offline, and is not checked\n",
                   answer->node);
        } else {
            kmr_ctl_obstacles_collect(&errors, answer->node, answer->error,
                                      answer->reply.items);
        }
    }
    return kmr_ctl_obstacles_refuse(
        errors, -EINVAL,
        kmr_ctl_text("not every host is ready for %s", definition->vm));
}
