/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds, creates, starts, stops and deletes the Pacemaker resource of a VM. */
#include "kemarictl/vm/vm_resource.h"

#include <errno.h>
#include <string.h>

#include <glib.h>

#include "common/vm_id.h"
#include "core/text.h"
#include "hypervisor/domxml.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/vm/definition_file.h"
#include "kemarictl/vm/pacemaker.h"

#define TOOL_TIMEOUT_MS 30000u

/* ---- The configuration ---- */

static void read_parameter(const xmlNode *primitive, const char *name,
                           char *ret_value, size_t size)
{
    g_autofree char *path =
        g_strdup_printf("instance_attributes/nvpair[@name='%s']", name);

    kmr_xml_prop(kmr_xml_find(primitive, path), "value", ret_value, size);
}

struct kmr_ctl_vm_resource kmr_ctl_vm_resource_parse(const xmlNode *primitive)
{
    struct kmr_ctl_vm_resource found = { 0 };

    kmr_xml_prop(primitive, "id", found.id, sizeof(found.id));
    read_parameter(primitive, "vm", found.vm, sizeof(found.vm));
    if (!kmr_text_is_name(found.vm)) {
        g_strlcpy(found.vm, found.id, sizeof(found.vm));
    }
    read_parameter(primitive, "config", found.config, sizeof(found.config));
    read_parameter(primitive, "disks", found.disks, sizeof(found.disks));
    read_parameter(primitive, "origin", found.origin, sizeof(found.origin));
    read_parameter(primitive, "restoring", found.restoring,
                   sizeof(found.restoring));
    return found;
}

/* As in the agent, the name in `config` overrides the resource's ID. */
char *kmr_ctl_vm_resource_vm(const struct kmr_ctl_vm_resource *resource)
{
    struct kmr_domxml *dom = NULL;
    bool has_file = resource->config[0] &&
                    kmr_ctl_definition_file_responds(resource->config) &&
                    QUIETLY(kmr_ctl_definition_file_read(resource->config, NULL,
                                                         &dom)) == 0;
    char *vm = g_strdup(has_file ? kmr_domxml_name(dom) : resource->vm);

    kmr_domxml_free(dom);
    return vm;
}

static bool manages(const struct kmr_ctl_vm_resource *resource, const char *vm)
{
    g_autofree char *name = kmr_ctl_vm_resource_vm(resource);

    return strcmp(name, vm) == 0;
}

kmr_err kmr_ctl_vm_resource_find(const char *vm,
                                 struct kmr_ctl_vm_resource *ret_resource)
{
    bool found = false;
    xmlDoc *doc;

    TRY(kmr_ctl_cib_query(KMR_CTL_CIB_RESOURCES "//" KMR_CTL_CIB_VM, &doc));
    for (xmlNode *n = xmlFirstElementChild(xmlDocGetRootElement(doc)); n;
         n = xmlNextElementSibling(n)) {
        struct kmr_ctl_vm_resource each = kmr_ctl_vm_resource_parse(n);

        /* Of two resources for one VM, the one with its name is preferred. */
        if ((!found || strcmp(each.id, vm) == 0) && manages(&each, vm)) {
            *ret_resource = each;
            found = true;
        }
    }
    xmlFreeDoc(doc);
    return found ? 0
                 : kmr_ctl_fail(-ENOENT, "%s has no Pacemaker resource", vm);
}

/* ---- The state ---- */

/* Returns an instance in crm_mon's output that meets an XPath `condition`. */
static const xmlNode *find_instance(const xmlNode *root, const char *id,
                                    const char *condition)
{
    g_autofree char *path =
        g_strdup_printf("resources//resource[@id='%s'][%s]", id, condition);

    return kmr_xml_find(root, path);
}

static void parse_state(const xmlNode *root,
                        struct kmr_ctl_vm_resource *resource)
{
    const char *id = resource->id;
    const xmlNode *cloned =
        find_instance(root, id, "parent::clone/@multi_state='true'");
    g_autofree char *failure = g_strdup_printf(
        "failures/failure[starts-with(@op_key, concat('%s_', @task))][last()]",
        id);

    kmr_xml_prop(cloned ? cloned->parent : NULL, "id", resource->clone,
                 sizeof(resource->clone));
    resource->enabled =
        !find_instance(root, id,
                       "@target_role='Stopped' or parent::*/@disabled='true'");
    resource->managed = !find_instance(root, id, "@managed='false'");
    resource->active = find_instance(root, id, "node or @role!='Stopped'");
    resource->running = find_instance(
        root, id,
        cloned ? "@failed='false' and (@role='Promoted' or @role='Master')"
               : "@failed='false' and @role='Started'");
    kmr_xml_prop(kmr_xml_find(root, failure), "exitreason", resource->failure,
                 sizeof(resource->failure));
}

/* The cache of pacemaker.h would hide the effect of a change. */
static kmr_err update_state(struct kmr_ctl_vm_resource *resource)
{
    g_autofree char *out = NULL;
    xmlDoc *doc;

    if (kmr_ctl_program_run(KMR_ARGV("crm_mon", "-1", "--inactive",
                                     "--output-as=xml",
                                     "--include=none,resources,failures"),
                            NULL, TOOL_TIMEOUT_MS, &out) != 0) {
        return -EIO;
    }
    doc = kmr_xml_parse(out, strlen(out));
    if (!kmr_xml_child(xmlDocGetRootElement(doc), "resources")) {
        xmlFreeDoc(doc);
        return kmr_ctl_fail(-EIO,
                            "crm_mon shows no resources; check `pcs status`");
    }
    parse_state(xmlDocGetRootElement(doc), resource);
    xmlFreeDoc(doc);
    return 0;
}

kmr_err kmr_ctl_vm_resource_get(const char *vm,
                                struct kmr_ctl_vm_resource *ret_resource)
{
    struct kmr_ctl_vm_resource resource;
    int err = kmr_ctl_vm_resource_find(vm, &resource);

    if (!err && !(err = update_state(&resource))) {
        *ret_resource = resource;
    }
    return err;
}

kmr_err kmr_ctl_vm_resource_wait(const char *vm, bool running,
                                 uint32_t timeout_ms)
{
    struct kmr_ctl_wait wait = { .timeout_ms = timeout_ms };
    struct kmr_ctl_vm_resource resource;
    int err = kmr_ctl_vm_resource_find(vm, &resource);

    while (!err && kmr_ctl_wait_next(&wait) &&
           !(err = update_state(&resource))) {
        if (running ? resource.running : !resource.active) {
            return 0;
        }
        if (!resource.managed) {
            return kmr_ctl_fail(
                -EBUSY,
                "Pacemaker does not manage %s now; `pcs status` shows why",
                resource.id);
        }
    }
    if (err) {
        return err;
    }
    return kmr_ctl_fail(-ETIMEDOUT,
                        "%s has not %s in %u s%s%s; see `kemarictl status %s`",
                        vm, running ? "started" : "stopped", timeout_ms / 1000,
                        resource.failure[0] ? ": " : "", resource.failure, vm);
}

/* ---- Changes ---- */

/* A promote includes the boot, or the restore of an adopted guest. */
static unsigned promote_timeout_s(const char *vm)
{
    return MAX(90, kmr_ctl_settings_start_ms(vm) / 1000 + 60);
}

/* Returns the timeout in op_defaults, or 0. */
static unsigned default_timeout_s(const xmlNode *primitive)
{
    const char *text =
        kmr_ctl_cib_value(kmr_xml_find(primitive,
                                       "/*/configuration/op_defaults"),
                          "meta_attributes", "timeout", primitive);
    char *unit;
    guint64 number = MIN(g_ascii_strtoull(text, &unit, 10), G_MAXUINT / 3600);

    return (unsigned)(g_str_has_prefix(unit, "ms") ? number / 1000
                      : unit[0] == 'm'             ? number * 60
                      : unit[0] == 'h'             ? number * 3600
                                                   : number);
}

/* Adds the missing operations and timeouts, with the IDs that pcs would use. */
static void add_operations(xmlNode *primitive, const char *id, const char *vm,
                           bool promotable)
{
    /* These are the actions in the agent's metadata, which pcs would copy. */
    const struct {
        const char *name;
        unsigned interval_s, timeout_s;
        bool promoted;
    } operations[] = {
        { "start", 0, 90, false },
        { "stop", 0, 120, false },
        { "promote", 0, promote_timeout_s(vm), false },
        { "demote", 0, 240, false },
        { "monitor", 10, 20, true },
        { "monitor", 11, 20, false },
        { "notify", 0, 20, false },
        { "migrate_to", 0, 3600, false },
        { "migrate_from", 0, 90, false },
    };
    xmlNode *list = kmr_xml_ensure_child(primitive, "operations");

    for (size_t i = 0; i < G_N_ELEMENTS(operations); i++) {
        const char *name = operations[i].name;
        unsigned interval_s = operations[i].interval_s;
        g_autofree char *timeout =
            g_strdup_printf("%us", MAX(operations[i].timeout_s,
                                       default_timeout_s(primitive)));
        xmlNode *op = kmr_xml_findf(list,
                                    "op[@name='%s'][(@role='Promoted' or "
                                    "@role='Master')=%d]",
                                    name, operations[i].promoted);

        if (op && !kmr_xml_find(op, "@timeout | */nvpair[@name='timeout']")) {
            kmr_xml_set(op, "timeout", timeout);
        }
        if (op || (operations[i].promoted && !promotable)) {
            continue;
        }
        /* Pacemaker tells the monitors apart by their intervals. */
        while (kmr_xml_findf(list,
                             "op[@name='%s'][translate(@interval, 's', '')=%u]",
                             name, interval_s)) {
            interval_s++;
        }
        op = kmr_ctl_cib_put(list,
                             "<op id='%s-%s-interval-%us' name='%s' "
                             "interval='%us' timeout='%s'/>",
                             id, name, interval_s, name, interval_s, timeout);
        kmr_xml_set(op, "role", operations[i].promoted ? "Promoted" : NULL);
    }
}

/* Puts the primitive `id` into a promotable clone, and returns the clone. */
static xmlNode *add_clone(xmlNode *primitive, const char *id, const char *vm)
{
    g_auto(GStrv) options =
        g_strsplit("promotable=true " KMR_CTL_META, " ", -1);
    xmlNode *clone =
        kmr_ctl_cib_put(primitive->parent, "<clone id='%s-clone'/>", id);

    xmlUnlinkNode(primitive);
    xmlAddChild(clone, primitive);
    add_operations(primitive, id, vm, true);
    /* These would apply to each instance. */
    kmr_ctl_cib_set_meta(primitive, "allow-migrate", NULL);
    kmr_ctl_cib_set_meta(primitive, "kemari-migration", NULL);
    for (char **option = options; *option; option++) {
        g_auto(GStrv) pair = g_strsplit(*option, "=", 2);

        kmr_ctl_cib_set_meta(clone, pair[0], pair[1]);
    }
    return clone;
}

/* Sets the options in `list` that are unset, and notes them in `changes`. */
static void add_options(xmlNode *primitive, xmlNode *resource, const char *list,
                        GString *changes)
{
    g_auto(GStrv) options = g_strsplit(list, " ", -1);

    for (char **option = options; *option; option++) {
        g_auto(GStrv) pair = g_strsplit(*option, "=", 2);
        /* The defaults are not meant for VMs, but any failure-timeout does. */
        const xmlNode *defaults =
            strcmp(pair[0], "failure-timeout") == 0
                ? kmr_xml_find(primitive, "/*/configuration/rsc_defaults")
                : NULL;
        g_autofree char *path =
            g_strdup_printf("meta_attributes/nvpair[@name='%s'][@value!='']",
                            pair[0]);

        if (!kmr_xml_find(resource, path) && !kmr_xml_find(defaults, path)) {
            kmr_ctl_cib_set_meta(resource, pair[0], pair[1]);
            g_string_append_printf(changes, "%s now has %s.\n",
                                   kmr_ctl_cib_prop(resource, "id"), *option);
        }
    }
}

kmr_err kmr_ctl_vm_resource_complete(const char *vm, const char *id,
                                     GString *changes)
{
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    xmlNode *primitive, *clone;

    TRY(kmr_ctl_cib_read(&cib));
    primitive =
        strchr(id, '\'')
            ? NULL
            : kmr_xml_findf(cib.config, "resources//primitive[@id='%s']", id);
    if (!primitive) {
        return kmr_ctl_fail(-ENOENT, "%s has no Pacemaker resource", vm);
    }
    clone = kmr_xml_find(primitive, "ancestor::clone");
    /* An operation of the primitive would override that of its template. */
    if (!kmr_xml_find(primitive, "@template | operations/@id-ref")) {
        add_operations(primitive, id, vm, clone != NULL);
    }
    /*
     * A start fails on other nodes while a guest outlives its stop. That must
     * not keep a primitive off them for good.
     */
    add_options(primitive, clone ? clone : primitive,
                clone ? KMR_CTL_META : "failure-timeout=60s", changes);
    kmr_ctl_constraints_complete(cib.config, changes);
    return kmr_ctl_cib_commit(&cib);
}

/* The IDs of nodes, ACL users and references need not be unique. */
static bool is_taken(const xmlNode *config, const char *id,
                     const char *replaced)
{
    return kmr_xml_findf(config,
                         "*[not(self::nodes or self::acls)]"
                         "//*[@id='%s' or @id='%s-clone'][@id!='%s']",
                         id, id, replaced ? replaced : "");
}

static kmr_err choose_id(const xmlNode *config, const char *vm,
                         const char *replaced, char **ret_id)
{
    g_autofree char *id = g_strdup(vm), *name = NULL;

    if (!kmr_text_is_name(vm)) {
        return kmr_ctl_fail(-EINVAL, "invalid VM name: %s", vm);
    }
    for (unsigned n = 1;
         g_ascii_isdigit(id[0]) || is_taken(config, id, replaced); n++) {
        g_free(id);
        id = n == 1 ? g_strconcat("vm-", vm, NULL)
                    : g_strdup_printf("vm%u-%s", n, vm);
    }
    name = kmr_vm_id_name(vm);
    if (strcmp(id, name) != 0 && kmr_ctl_client_may_have_0_2()) {
        return kmr_ctl_fail(-ENOTSUP,
                            "Kemari 0.2 cannot run a VM with the name %s "
                            "in this cluster; first upgrade all nodes",
                            name);
    }
    *ret_id = g_steal_pointer(&id);
    return 0;
}

kmr_err kmr_ctl_vm_resource_choose_id(const char *vm, const char *replaced,
                                      char **ret_id)
{
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    int err = kmr_ctl_cib_read(&cib);

    return err ? err : choose_id(cib.config, vm, replaced, ret_id);
}

kmr_err kmr_ctl_vm_resource_check_id(const char *vm, const char *replaced)
{
    g_autofree char *id = NULL;

    return kmr_ctl_vm_resource_choose_id(vm, replaced, &id);
}

void kmr_ctl_vm_resource_set_vm(xmlNode *primitive, const char *vm)
{
    g_autofree char *id = kmr_xml_text(kmr_xml_find(primitive, "@id"));
    xmlNode *set =
        kmr_xml_findf(primitive, "*[@id='%s-instance_attributes']", id);

    kmr_xml_drop_all(primitive, "instance_attributes/nvpair[@name='vm']");
    if (strcmp(id, vm) == 0) {
        return;
    }
    if (!set) {
        set = kmr_ctl_cib_put(
            primitive, "<instance_attributes id='%s-instance_attributes'/>",
            id);
    }
    kmr_ctl_cib_put(
        set, "<nvpair id='%s-instance_attributes-vm' name='vm' value='%s'/>",
        id, vm);
}

kmr_err kmr_ctl_vm_resource_create(const char *vm)
{
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    g_autofree char *id = NULL;
    xmlNode *primitive, *clone;
    struct kmr_ctl_vm_resource resource;

    if (QUIETLY(kmr_ctl_vm_resource_find(vm, &resource)) == 0) {
        return 0;
    }
    TRY(kmr_ctl_cib_read(&cib));
    TRY(choose_id(cib.config, vm, NULL, &id));
    primitive = kmr_ctl_cib_put(
        kmr_xml_child(cib.config, "resources"),
        "<primitive id='%s' class='ocf' provider='kemari' type='vm'/>", id);
    kmr_ctl_vm_resource_set_vm(primitive, vm);
    clone = add_clone(primitive, id, vm);
    kmr_ctl_cib_set_meta(clone, "target-role", "Stopped");
    kmr_ctl_constraints_opt_in(cib.config, kmr_ctl_cib_prop(clone, "id"), NULL);
    return kmr_ctl_cib_commit(&cib);
}

kmr_err kmr_ctl_vm_resource_make_promotable(const char *vm, const char *id,
                                            bool dry_run)
{
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    g_autofree char *clone = g_strconcat(id, "-clone", NULL);
    xmlNode *primitive;

    TRY(kmr_ctl_cib_read(&cib));
    TRY(kmr_ctl_constraints_check_promotable(cib.config, id));
    if (is_taken(cib.config, id, id)) {
        return kmr_ctl_fail(-EEXIST,
                            "Pacemaker already uses the ID %s; delete "
                            "that object, or rename the resource",
                            clone);
    }
    primitive =
        kmr_xml_findf(cib.config, "resources/" KMR_CTL_CIB_VM "[@id='%s']", id);
    if (!primitive) {
        return kmr_ctl_fail(-ENOENT, "%s has no Pacemaker resource", vm);
    }
    add_clone(primitive, id, vm);
    kmr_ctl_constraints_move(cib.config, id, clone);
    return dry_run ? 0 : kmr_ctl_cib_commit(&cib);
}

kmr_err kmr_ctl_vm_resource_enable(const char *vm, bool enable)
{
    struct kmr_ctl_vm_resource resource;
    g_autofree char *roles = NULL;
    int err = 0;

    TRY(kmr_ctl_vm_resource_find(vm, &resource));
    if (!enable) {
        /* crm_resource chooses between the primitive and its clone. */
        err = kmr_ctl_program_run(KMR_ARGV("crm_resource", "--resource",
                                           resource.id, "--meta",
                                           "--set-parameter=target-role",
                                           "--parameter-value=Stopped"),
                                  NULL, TOOL_TIMEOUT_MS, NULL);
        return err ? -EIO : 0;
    }
    roles =
        g_strdup_printf("(//primitive[@id='%s'] | //clone[primitive/@id='%s'])"
                        "/meta_attributes/nvpair[@name='target-role']",
                        resource.id, resource.id);
    return kmr_ctl_cib_delete(roles);
}

kmr_err kmr_ctl_vm_resource_set_restoring(const char *vm, const char *node)
{
    struct kmr_ctl_vm_resource resource;
    g_autofree char *path = NULL, *xml = NULL;

    TRY(kmr_ctl_vm_resource_find(vm, &resource));
    if (!node) {
        path =
            g_strdup_printf("//primitive[@id='%s']//nvpair[@name='restoring']",
                            resource.id);
        return kmr_ctl_cib_delete(path);
    }
    xml = g_markup_printf_escaped(
        "<primitive id='%s'><instance_attributes id='%s-instance_attributes'>"
        "<nvpair id='kemari-restoring-%s' name='restoring' value='%s'/>"
        "</instance_attributes></primitive>",
        resource.id, resource.id, vm, node);
    return kmr_ctl_cib_merge(xml);
}

kmr_err kmr_ctl_vm_resource_set_meta(const char *vm, const char *name,
                                     const char *value)
{
    struct kmr_ctl_vm_resource resource;
    g_autofree char *xml = NULL;

    TRY(kmr_ctl_vm_resource_find(vm, &resource));
    xml = g_markup_printf_escaped(
        "<primitive id='%s'><meta_attributes id='%s-meta_attributes'>"
        "<nvpair id='%s-%s' name='%s' value='%s'/>"
        "</meta_attributes></primitive>",
        resource.id, resource.id, name, vm, name, value);
    return kmr_ctl_cib_merge(xml);
}

/* In these XPaths, $IDS stands for the IDs of a primitive and of its clone. */

/* Pacemaker rejects a CIB with a dangling reference or an empty container. */
static const char with_references[] =
    "//primitive[@id=$IDS] | //clone[@id=$IDS] | "
    "//group[primitive/@id=$IDS][count(primitive)=1] | "
    "//constraints/*[(@rsc|@with-rsc|@first|@then)=$IDS] | "
    "//acl_permission[@reference=$IDS] | "
    "(//resource_ref|//obj_ref)[@id=$IDS] | "
    "(//resource_set|//tag)[not(*[not(@id=$IDS)])] | "
    "//constraints/*[resource_set][not(*/resource_ref[not(@id=$IDS)])]";

/* The position within a resource set is not evaluated. */
static const char dependencies[] =
    "//group[primitive[@id=$IDS]/following-sibling::primitive] | "
    "(//" KMR_CTL_CIB_ORDER " | //" KMR_CTL_CIB_COLOCATION ")"
    "[(@first|@with-rsc|*/resource_ref/@id)=$IDS]";

/* Returns the XPath for the primitive `id`, to g_free(). */
static char *expand_ids(const char *xpath, const char *id)
{
    GString *path = g_string_new(xpath);
    g_autofree char *ids =
        g_strdup_printf("(" KMR_CTL_CIB_RESOURCES
                        "//primitive[@id='%s'] | " KMR_CTL_CIB_RESOURCES
                        "/clone[primitive/@id='%s'])/@id",
                        id, id);

    g_string_replace(path, "$IDS", ids, 0);
    return g_string_free(path, FALSE);
}

kmr_err kmr_ctl_vm_resource_check_dependents(
    const struct kmr_ctl_vm_resource *resource)
{
    g_autofree char *path = expand_ids(dependencies, resource->id);
    xmlDoc *doc = NULL;
    int err = kmr_ctl_cib_query(path, &doc);
    const xmlNode *found = xmlFirstElementChild(xmlDocGetRootElement(doc));
    char id[512];

    if (found) {
        kmr_xml_prop(found, "id", id, sizeof(id));
        err = kmr_ctl_fail(
            -EBUSY,
            "Pacemaker would stop the resources that depend on %s; first run: "
            "pcs %s %s",
            resource->id,
            kmr_xml_is(found, "group") ? "resource ungroup"
                                       : "constraint delete",
            id);
    }
    xmlFreeDoc(doc);
    return err;
}

kmr_err kmr_ctl_vm_resource_delete(const char *vm)
{
    struct kmr_ctl_vm_resource resource;
    g_autofree char *error = NULL, *path = NULL;
    int err = CATCH(&error, kmr_ctl_vm_resource_get(vm, &resource));

    if (err) {
        return err == -ENOENT ? 0 : kmr_ctl_fail(err, "%s", error);
    }
    if (resource.active) {
        return kmr_ctl_fail(-EBUSY,
                            "%s is still active; run: kemarictl stop %s", vm,
                            vm);
    }
    path = expand_ids(with_references, resource.id);
    return kmr_ctl_cib_delete(path);
}
