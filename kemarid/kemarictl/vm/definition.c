/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Stores the definitions of VMs in the CIB, each as a resource template:
 *
 *   <template id="kemari-definition-vm0" class="ocf" provider="kemari" ...>
 *     <instance_attributes id="kemari-attributes-vm0">
 *       <nvpair id="kemari-format-vm0" name="format" value="1"/>
 *       <nvpair id="kemari-disks-vm0" name="disks" value="replicated"/>
 *       <nvpair id="kemari-origin-vm0" name="origin" value="node1"/>
 *       <nvpair id="kemari-domain-vm0" name="domain" value="..."/>
 *
 * No resource refers to the template, so a change restarts nothing.
 *
 * A domain XML can run any program as root. So it is kept where only those may
 * write who may configure resources, which run as root anyway. A meta attribute
 * or a cluster property would not do. An ACL for an nvpair's name also lets its
 * user add an nvpair to any set, and rename it. The values are therefore found
 * by their IDs, which are unique and always present.
 */
#include "kemarictl/vm/definition.h"

#include <errno.h>
#include <string.h>

#include <glib.h>

#include "common/vm_id.h"
#include "core/text.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/format.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/definition_file.h"
#include "kemarictl/vm/vm_resource.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib_rule.h"

#define FORMAT_VERSION 1
#define ID "kemari-definition-%s"
#define TEMPLATE KMR_CTL_CIB_RESOURCES "/template[@id='" ID "']"

/*
 * Values are percent-encoded, because Pacemaker 2.1 does not preserve newlines,
 * tabs or UTF-8 in an attribute. These characters stay readable.
 */
#define UNENCODED " <>/='\":,"

static const char *const storage_names[] = {
    [KMR_CTL_STORAGE_SHARED] = "shared",
    [KMR_CTL_STORAGE_REPLICATED] = "replicated",
    [KMR_CTL_STORAGE_RESERVED] = "reserved",
};

/* These parts of a domain XML hold credentials, or are commonly used to. */
static const struct {
    const char *path, *what, *advice;
} secrets[] = {
    { "//*[@passwd!='']", "a display password",
      "set vnc_password or spice_password in /etc/libvirt/qemu.conf instead" },
    { "//source[cookies or @query]", "the cookies or query of a URL",
      "use a copy of the image instead" },
    { "sysinfo/oemStrings | sysinfo[@type='fwcfg']/entry[text()]",
      "provisioning data",
      "use <entry file='...'/> in <sysinfo type='fwcfg'> instead" },
    { "*[local-name()='commandline']/*[contains(@value, 'password=') or "
      "(contains(@value, 'secret') and "
      "(contains(@value, 'data=') or contains(@value, '\"data\"')))]",
      "a secret on QEMU's command line",
      "let QEMU read it from a file instead" },
};

const char *kmr_ctl_definition_storage_name(enum kmr_ctl_storage storage)
{
    return storage_names[storage];
}

bool kmr_ctl_definition_parse_storage(const char *name,
                                      enum kmr_ctl_storage *ret_storage)
{
    name = strcmp(name, "own") == 0 ? "replicated" : name;
    for (size_t i = 0; i < G_N_ELEMENTS(storage_names); i++) {
        if (strcmp(name, storage_names[i]) == 0) {
            *ret_storage = (enum kmr_ctl_storage)i;
            return true;
        }
    }
    return false;
}

void kmr_ctl_definition_free(struct kmr_ctl_definition *definition)
{
    if (definition) {
        g_free(definition->vm);
        g_free(definition->xml);
        kmr_ctl_domain_unref(definition->domain);
        g_free(definition->origin);
        g_free(definition->file);
        g_free(definition);
    }
}

void kmr_ctl_definition_cleanup(struct kmr_ctl_definition **definition)
{
    kmr_ctl_definition_free(*definition);
}

/* A name becomes part of XPaths, IDs and paths. */
static kmr_err check_name(const char *vm)
{
    if (!kmr_text_is_name(vm)) {
        return kmr_ctl_fail(-EINVAL, "%s is not a valid VM name", vm);
    }
    return 0;
}

/* ---- Reading ---- */

/* Returns a decoded value to g_free(), or NULL if it is empty or invalid. */
static char *read_value(const xmlNode *template, const char *vm,
                        const char *name)
{
    const char *value = kmr_ctl_cib_prop(
        kmr_xml_findf(template,
                      "instance_attributes/nvpair[@id='kemari-%s-%s']", name,
                      vm),
        "value");

    return *value ? g_uri_unescape_string(value, NULL) : NULL;
}

/* Gives the definition its parsed domain. */
static kmr_err parse_domain(struct kmr_ctl_definition *definition,
                            const char *source)
{
    KMR_CTL_SCRATCH_SCOPE;
    struct kmr_ctl_domain *domain;

    TRY(kmr_ctl_domain_parse(definition->xml, source, &domain));
    kmr_ctl_domain_set_replicated(domain, definition->storage ==
                                              KMR_CTL_STORAGE_REPLICATED);
    definition->domain = kmr_ctl_domain_ref(domain);
    return 0;
}

static bool has_valid_origin(const struct kmr_ctl_definition *definition)
{
    return definition->origin
               ? kmr_text_is_name(definition->origin)
               : definition->storage != KMR_CTL_STORAGE_REPLICATED;
}

static kmr_err check_format(const xmlNode *template, const char *vm)
{
    g_autofree char *version = read_value(template, vm, "format");

    return kmr_ctl_format_check(kmr_ctl_text("the definition of %s", vm),
                                version, FORMAT_VERSION);
}

/* Returns the definition in `template`, or NULL if it is unreadable. */
static struct kmr_ctl_definition *parse_template(const xmlNode *template,
                                                 const char *vm)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition =
        g_new0(struct kmr_ctl_definition, 1);
    g_autofree char *disks = read_value(template, vm, "disks");

    definition->vm = g_strdup(vm);
    definition->xml = read_value(template, vm, "domain");
    definition->origin = read_value(template, vm, "origin");
    if (QUIETLY(check_format(template, vm)) == 0 && disks &&
        kmr_ctl_definition_parse_storage(disks, &definition->storage) &&
        has_valid_origin(definition) && definition->xml &&
        QUIETLY(parse_domain(definition, vm)) == 0 &&
        g_str_equal(definition->domain->vm, vm)) {
        return g_steal_pointer(&definition);
    }
    return NULL;
}

kmr_err kmr_ctl_definition_load(const xmlNode *config, const char *vm,
                                struct kmr_ctl_definition **ret_definition)
{
    TRY(check_name(vm));
    TRY(kmr_ctl_cib_require(config));
    const xmlNode *template = kmr_xml_findf(config, TEMPLATE, vm);

    if (!template) {
        return kmr_ctl_fail(-ENOENT,
                            "%s is not defined; run: kemarictl define FILE",
                            vm);
    }
    TRY(check_format(template, vm));
    struct kmr_ctl_definition *definition = parse_template(template, vm);

    if (!definition) {
        return kmr_ctl_fail(-EUCLEAN,
                            "the definition of %s is damaged; run: "
                            "kemarictl define FILE --disks=MODE",
                            vm);
    }
    *ret_definition = definition;
    return 0;
}

GStrv kmr_ctl_definition_list(const xmlNode *config)
{
    static const char prefix[] = "kemari-disks-";
    g_autoptr(GStrvBuilder) vms = g_strv_builder_new();

    KMR_XML_EACH(
        pair, config,
        "resources/template/*/nvpair[@name='disks'][starts-with(@id, '%s')]",
        prefix) {
        g_strv_builder_add(vms, kmr_ctl_cib_prop(pair, "id") + strlen(prefix));
    }
    return g_strv_builder_end(vms);
}

/* A file does not have to name the image, which kemarid then adds. */
static kmr_err add_tpm_image(struct kmr_ctl_definition *definition)
{
    struct kmr_ctl_domain *domain = definition->domain;

    if (!kmr_domxml_tpm_add_image(domain->root, NULL, domain->replicated)) {
        return 0;
    }
    g_free(definition->xml);
    definition->xml = kmr_xml_dump(domain->root->doc, "UTF-8");
    return kmr_ctl_domain_refresh(domain);
}

static kmr_err read_from_file(const char *vm,
                              const struct kmr_ctl_vm_resource *resource,
                              struct kmr_ctl_definition **ret_definition)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition =
        g_new0(struct kmr_ctl_definition, 1);

    if (resource->disks[0] &&
        !kmr_ctl_definition_parse_storage(resource->disks,
                                          &definition->storage)) {
        return kmr_ctl_fail(
            -EINVAL, "the resource %s has the invalid parameter disks=%s",
            resource->id, resource->disks);
    }
    if (kmr_ctl_definition_file_read(resource->config, &definition->xml,
                                     NULL) != 0 ||
        parse_domain(definition, resource->config) != 0 ||
        add_tpm_image(definition) != 0) {
        return -EIO;
    }
    definition->vm = g_strdup(vm);
    definition->file = g_strdup(resource->config);
    definition->origin =
        resource->origin[0] ? g_strdup(resource->origin) : NULL;
    *ret_definition = g_steal_pointer(&definition);
    return 0;
}

kmr_err kmr_ctl_definition_get(const xmlNode *config, const char *vm,
                               struct kmr_ctl_definition **ret_definition)
{
    struct kmr_ctl_vm_resource resource =
        kmr_ctl_vm_resource_parse(kmr_ctl_vm_resource_primitive(config, vm));

    return resource.config[0]
               ? read_from_file(vm, &resource, ret_definition)
               : kmr_ctl_definition_load(config, vm, ret_definition);
}

struct kmr_ctl_definition *kmr_ctl_definition_of_primitive(
    const xmlNode *primitive)
{
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(primitive);
    struct kmr_ctl_definition *definition = NULL;

    if (!resource.config[0]) {
        return parse_template(kmr_xml_findf(primitive, TEMPLATE, resource.vm),
                              resource.vm);
    }
    if (kmr_ctl_definition_file_responds(resource.config)) {
        QUIETLY(read_from_file(resource.id, &resource, &definition));
    }
    return definition;
}

/* ---- Writing ---- */

static kmr_err check_domain(const struct kmr_ctl_domain *domain, const char *vm)
{
    if (strcmp(domain->vm, vm) != 0) {
        g_autofree char *name = kmr_vm_id_name(vm);

        return kmr_ctl_fail(-EINVAL,
                            "the domain's <name> is %s, but must be %s",
                            domain->name, name);
    }
    for (size_t i = 0; i < G_N_ELEMENTS(secrets); i++) {
        const xmlNode *node = kmr_xml_find(domain->root, secrets[i].path);

        if (node) {
            return kmr_ctl_fail(
                -EINVAL,
                "<%s> of %s has %s, which all readers of the CIB would see; %s",
                (const char *)node->name, vm, secrets[i].what,
                secrets[i].advice);
        }
    }
    return 0;
}

kmr_err kmr_ctl_definition_validate(const struct kmr_ctl_definition *definition)
{
    const char *vm = definition->vm;
    size_t len = strlen(definition->xml);
    struct kmr_ctl_domain *domain;

    TRY(check_name(vm));
    if (definition->file) {
        return kmr_ctl_fail(
            -EINVAL,
            "%s boots from a file on each node, which this command cannot "
            "change; first run: kemarictl define %s",
            vm, definition->file);
    }
    if (!has_valid_origin(definition)) {
        return kmr_ctl_fail(-EINVAL, "the origin of %s is not a node's name",
                            vm);
    }
    if (len > KMR_CTL_DEFINITION_XML_MAX) {
        return kmr_ctl_fail(-EINVAL,
                            "the XML of %s has %zu bytes; the limit is %d", vm,
                            len, KMR_CTL_DEFINITION_XML_MAX);
    }
    if (kmr_ctl_domain_parse(definition->xml, vm, &domain) != 0) {
        return -EINVAL;
    }
    return check_domain(domain, vm);
}

static void put_value(xmlNode *set, const char *vm, const char *name,
                      const char *value)
{
    g_autofree char *encoded =
        g_uri_escape_string(value ? value : "", UNENCODED, FALSE);

    kmr_ctl_cib_put(set, "<nvpair id='kemari-%s-%s' name='%s' value='%s'/>",
                    name, vm, name, encoded);
}

kmr_err kmr_ctl_definition_set(xmlNode *config,
                               const struct kmr_ctl_definition *definition)
{
    const char *vm = definition->vm;

    TRY(kmr_ctl_definition_validate(definition));
    xmlNode *template = kmr_ctl_cib_put_record(config, kmr_ctl_text(ID, vm),
                                               KMR_CTL_CIB_NOTICE);
    xmlNode *set =
        kmr_ctl_cib_put(template,
                        "<instance_attributes id='kemari-attributes-%s'/>", vm);

    put_value(set, vm, "disks", storage_names[definition->storage]);
    put_value(set, vm, "origin", definition->origin);
    put_value(set, vm, "domain", definition->xml);
    put_value(set, vm, "format", G_STRINGIFY(FORMAT_VERSION));
    return 0;
}

kmr_err kmr_ctl_definition_remove(xmlNode *config, const char *vm)
{
    TRY(check_name(vm));
    return kmr_ctl_cib_remove(config, kmr_ctl_text(ID, vm));
}
