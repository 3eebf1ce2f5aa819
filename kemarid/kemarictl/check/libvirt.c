/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Validates a domain with `virsh domxml-to-native`, which starts no VM. libvirt
 * rejects inconsistent domains and adds devices that the XML does not name, so
 * only its QEMU command line shows what the machine will contain.
 */
#include "kemarictl/check/libvirt.h"

#include <string.h>

#include <glib.h>
#include <jansson.h>

#include "common/child.h"
#include "common/clock.h"
#include "kemarictl/check/finding.h"
#include "kemarictl/util/scratch.h"

/* libvirt is slow when it probes an emulator for the first time. */
#define TIMEOUT_MS 20000u
#define SEARCH_MS 10000u /* for the element that libvirt rejects */
#define OUTPUT_MAX (16u << 20)

/*
 * Returns true if an error is already known that may explain what libvirt does.
 * Errors about the emulator binary, such as missing patches, do not count.
 */
static bool has_domain_errors(const struct kmr_check *check)
{
    return kmr_finding_count_errors(check->findings) > check->emulator_errors;
}

/* ---- The QEMU command line ---- */

/* Returns a member of the JSON argument of -device or -blockdev. */
static const char *parse_option(const char *arg, const char *key,
                                const char *fallback)
{
    json_auto_t *root = arg[0] == '{' ? json_loads(arg, 0, NULL) : NULL;
    const char *value = json_string_value(json_object_get(root, key));

    return value ? kmr_ctl_text("%s", value) : fallback;
}

/* The argument may also have the form "DRIVER,...". */
static const char *parse_driver(const char *arg)
{
    return parse_option(arg, "driver",
                        kmr_ctl_text("%.*s", (int)strcspn(arg, ","), arg));
}

/* Returns the QOM type name, for which -device also accepts an alias. */
static const char *resolve_alias(const char *type)
{
    static const struct {
        const char *name, *type;
    } aliases[] = { { "ac97", "AC97" },
                    { "ahci", "ich9-ahci" },
                    { "e1000-82540em", "e1000" },
                    { "es1370", "ES1370" },
                    { "lsi", "lsi53c895a" } };
    const char *pci = kmr_ctl_text("%s-pci", type);

    for (size_t i = 0; i < G_N_ELEMENTS(aliases); i++) {
        if (strcmp(type, aliases[i].name) == 0) {
            return aliases[i].type;
        }
    }
    /* A name such as virtio-net stands for its PCI variant. */
    return !kmr_device_find(type) && kmr_device_find(pci) ? pci : type;
}

/* Reports an unsupported device, unless its type was already reported. */
static void check_device(struct kmr_check *check, const char *arg)
{
    struct kmr_device_rejection rejection;
    const char *type = resolve_alias(parse_driver(arg));

    if (!g_hash_table_contains(check->rejected_types, type) &&
        !kmr_check_type_supported(check, type, &rejection)) {
        kmr_check_error(
            check, NULL, "libvirt",
            "the domain would get the QEMU device %s (%s), which is %s", type,
            parse_option(arg, "id", "no id"), rejection.reason);
        kmr_edit_manual(check->fix, "%s", rejection.advice);
    }
}

/* Accepts the block drivers that Kemari supports, and host CD-ROM drives. */
static void check_blockdev(struct kmr_check *check, const char *arg)
{
    static const char *const drivers[] = { "file", "host_device", "host_cdrom",
                                           "nbd",  "qcow2",       "raw",
                                           "rbd",  NULL };
    const char *type = parse_driver(arg);

    if (!g_strv_contains(drivers, type) && !has_domain_errors(check)) {
        kmr_check_error(check, NULL, "libvirt",
                        "a disk would use the unsupported QEMU block driver %s",
                        type);
        kmr_edit_manual(check->fix, "use a file, a block device, NBD or RBD");
    }
}

static void check_command_line(struct kmr_check *check, const char *command)
{
    g_auto(GStrv) args = NULL;
    int count = 0;

    if (!g_shell_parse_argv(command, &count, &args, NULL)) {
        kmr_check_warning(check, NULL, "libvirt",
                          "cannot parse the QEMU command line, so the devices "
                          "that libvirt adds were not checked");
    }
    for (int i = 0; i + 1 < count; i++) {
        if (strcmp(args[i], "-device") == 0) {
            check_device(check, args[++i]);
        } else if (strcmp(args[i], "-blockdev") == 0) {
            check_blockdev(check, args[++i]);
        }
    }
}

/* ---- Running virsh ---- */

/* Returns the last error message in the stderr of virsh. */
static const char *last_error(const char *err)
{
    static const char prefix[] = "error: ";
    const char *last = g_strrstr(err, prefix);

    return last ? last + strlen(prefix) : err;
}

/*
 * Returns the XML that kemarid would start, without its NICs, or NULL. Even for
 * a conversion, libvirt would create their TAP devices and run their <script>.
 */
static const char *xml_without_nics(const struct kmr_domxml *dom,
                                    const char *emulator)
{
    /* A plain domain lacks Kemari's metadata and QEMU arguments. */
    static const struct kmr_domxml_pair plain = { .role = KMR_DOMXML_PLAIN };
    g_autofree char *derived = NULL;

    kmr_domxml_derive(dom, emulator, &plain, &derived);
    struct kmr_ctl_domain *domain = kmr_ctl_domain_try(derived);

    if (!domain) {
        return NULL;
    }
    kmr_xml_drop_all(domain->root, "devices/interface");
    return kmr_ctl_domain_dump(domain);
}

static void keep_result(const struct kmr_child_result *res, void *user)
{
    struct kmr_child_result *copy = user;

    *copy = *res;
    copy->out = kmr_ctl_keep(g_strchomp(g_strdup(res->out)), g_free);
    copy->err = kmr_ctl_text("%s", res->err);
}

/* Returns the result with scratch texts. They are NULL if virsh has not run. */
static struct kmr_child_result run_virsh(const char *const *argv,
                                         const char *input)
{
    static const char *const env[] = { "LC_ALL", "C", NULL };
    const struct kmr_child_spec spec = {
        .argv = argv,
        .env = env,
        .input = input,
        .timeout_ms = TIMEOUT_MS,
        .out_max = OUTPUT_MAX,
    };
    struct kmr_child_result result = {};

    kmr_child_run(&spec, keep_result, &result);
    return result;
}

static struct kmr_child_result to_native(const struct kmr_domxml *dom,
                                         const char *emulator, const char *uri)
{
    const char *argv[] = { "virsh", "--quiet",          "--connect",
                           uri,     "domxml-to-native", "qemu-argv",
                           "--xml", "/dev/stdin",       NULL };
    const char *text = xml_without_nics(dom, emulator);

    return text ? run_virsh(argv, text) : (struct kmr_child_result){};
}

/* Returns the output after a success, or else NULL. */
static const char *output_of(struct kmr_child_result res)
{
    return res.end == KMR_CHILD_EXITED && res.code == 0 ? res.out : NULL;
}

/* ---- The validation ---- */

/* Checks what libvirt would start. Returns why it rejects that, or NULL. */
static const char *validate(struct kmr_check *check, const char *emulator)
{
    struct kmr_child_result res =
        to_native(check->domain->dom, emulator, check->libvirt_uri);

    if (!res.out) {
        return NULL;
    }
    if (res.truncated) {
        /* The devices beyond the limit would pass unchecked. */
        return "its QEMU command line is too long";
    }
    if (output_of(res)) {
        check_command_line(check, res.out);
        return NULL;
    }
    if (res.end != KMR_CHILD_EXITED || strstr(res.err, "failed to connect")) {
        kmr_check_warning(
            check, NULL, "libvirt",
            "libvirtd does not respond, so it has not validated the domain");
        kmr_edit_manual(check->fix, "run `systemctl restart libvirtd`");
        return NULL;
    }
    const char *text = last_error(res.err);

    return kmr_ctl_text("%.*s", (int)strcspn(text, "\n"), text);
}

static bool is_accepted_without(const struct kmr_check *check,
                                const char *emulator, xmlNode *node)
{
    KMR_CTL_SCRATCH_SCOPE;
    xmlNode *gap = xmlNewDocComment(node->doc, BAD_CAST "");

    xmlReplaceNode(node, gap);
    bool accepted =
        output_of(to_native(check->domain->dom, emulator, check->libvirt_uri));

    xmlFreeNode(xmlReplaceNode(gap, node));
    return accepted;
}

/*
 * libvirt's messages have no position. So this returns the innermost element
 * without which libvirt accepts the domain, or else the root.
 */
static const xmlNode *find_rejected(const struct kmr_check *check,
                                    const char *emulator)
{
    uint64_t until_ms = kmr_now_ms() + SEARCH_MS;
    xmlNode *found = check->domain->root;
    xmlNode *node = xmlLastElementChild(found);

    while (node && kmr_now_ms() < until_ms) {
        if (is_accepted_without(check, emulator, node)) {
            found = node;
            node = xmlLastElementChild(node);
        } else {
            node = xmlPreviousElementSibling(node);
        }
    }
    return found;
}

void kmr_check_libvirt(struct kmr_check *check, const char *emulator)
{
    const char *rejection = validate(check, emulator);

    if (rejection && has_domain_errors(check)) {
        kmr_check_warning(check, NULL, "libvirt",
                          "the domain is rejected, possibly because of the "
                          "errors above: %s",
                          rejection);
    } else if (rejection) {
        kmr_check_error(check, find_rejected(check, emulator), "libvirt",
                        "the domain is rejected: %s", rejection);
    }
}

/* ---- Queries ---- */

const char *kmr_check_libvirt_volume_path(const struct kmr_check *check,
                                          const char *pool, const char *volume)
{
    const char *argv[] = { "virsh",    "--connect", check->libvirt_uri,
                           "vol-path", "--pool",    pool,
                           "--vol",    volume,      NULL };
    const char *path =
        check->libvirt_uri ? output_of(run_virsh(argv, NULL)) : NULL;

    return path && path[0] == '/' ? path : NULL;
}

xmlDoc *kmr_check_libvirt_network(const struct kmr_check *check,
                                  const char *name)
{
    const char *argv[] = { "virsh",       "--connect", check->libvirt_uri,
                           "net-dumpxml", "--network", name,
                           NULL };
    const char *xml =
        check->libvirt_uri ? output_of(run_virsh(argv, NULL)) : NULL;

    return xml ? kmr_xml_parse(xml, strlen(xml)) : NULL;
}

char *kmr_check_libvirt_loader(const struct kmr_domxml *dom,
                               const char *emulator, const char *uri,
                               bool *ret_secure)
{
    const char *command = output_of(to_native(dom, emulator, uri));
    g_auto(GStrv) args = NULL;

    if (!command || !g_shell_parse_argv(command, NULL, &args, NULL)) {
        return NULL;
    }
    for (char **arg = args; *arg; arg++) {
        json_auto_t *blockdev = json_loads(*arg, 0, NULL);
        const char *node, *path;

        if (json_unpack(blockdev, "{s:s, s:s}", "node-name", &node, "filename",
                        &path) == 0 &&
            strcmp(node, "libvirt-pflash0-storage") == 0 &&
            !g_str_has_suffix(path, ".qcow2")) {
            *ret_secure =
                g_strv_contains((const char *const *)args,
                                "driver=cfi.pflash01,property=secure,value=on");
            return g_strdup(path);
        }
    }
    return NULL;
}
