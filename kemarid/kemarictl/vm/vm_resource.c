/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds, creates, starts, stops and deletes the Pacemaker resource of a VM. */
#include "kemarictl/vm/vm_resource.h"

#include <errno.h>
#include <string.h>

#include <glib.h>

#include "core/text.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/vm/definition_file.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/util/scratch.h"

#define SET(member, text) g_strlcpy(member, text, sizeof(member))

/* ---- The configuration ---- */

static xmlNode *promotable_clone(const xmlNode *primitive)
{
    xmlNode *clone = kmr_xml_find(primitive, "parent::clone | parent::master");
    const char *promotable =
        kmr_ctl_cib_value(clone, "meta_attributes", "promotable", NULL);

    return kmr_xml_is(clone, "master") || kmr_ctl_cib_is_true(promotable)
               ? clone
               : NULL;
}

static bool is_enabled(const xmlNode *primitive)
{
    const char *role = kmr_ctl_cib_meta(primitive, "target-role");

    return !kmr_ctl_cib_is_stopped(role) &&
           !(kmr_ctl_cib_is_unpromoted(role) && promotable_clone(primitive));
}

struct kmr_ctl_vm_resource kmr_ctl_vm_resource_parse(const xmlNode *primitive)
{
    struct kmr_ctl_vm_resource found = { .enabled = primitive &&
                                                    is_enabled(primitive) };

    SET(found.id, kmr_ctl_cib_prop(primitive, "id"));
    SET(found.vm, kmr_ctl_cib_parameter(primitive, "vm"));
    if (!kmr_text_is_name(found.vm)) {
        SET(found.vm, found.id);
    }
    SET(found.config, kmr_ctl_cib_parameter(primitive, "config"));
    SET(found.disks, kmr_ctl_cib_parameter(primitive, "disks"));
    SET(found.origin, kmr_ctl_cib_parameter(primitive, "origin"));
    SET(found.restoring, kmr_ctl_cib_parameter(primitive, "restoring"));
    SET(found.clone, kmr_ctl_cib_prop(promotable_clone(primitive), "id"));
    return found;
}

/* As in the agent, the name in `config` overrides the resource's ID. */
char *kmr_ctl_vm_resource_vm(const struct kmr_ctl_vm_resource *resource)
{
    char *vm = NULL;

    if (resource->config[0] &&
        kmr_ctl_definition_file_responds(resource->config)) {
        QUIETLY(kmr_ctl_definition_file_read(resource->config, NULL, &vm));
    }
    return vm ? vm : g_strdup(resource->vm);
}

xmlNode *kmr_ctl_vm_resource_primitive(const xmlNode *config, const char *vm)
{
    KMR_CTL_SCRATCH_SCOPE;
    xmlNode *found = NULL;

    KMR_XML_EACH(primitive, config, "resources//" KMR_CTL_CIB_VM) {
        /* Of two resources for one VM, the one with its name is preferred. */
        if (found && !kmr_xml_prop_is(primitive, "id", vm)) {
            continue;
        }
        struct kmr_ctl_vm_resource each = kmr_ctl_vm_resource_parse(primitive);
        g_autofree char *name = kmr_ctl_vm_resource_vm(&each);

        if (g_str_equal(name, vm)) {
            found = primitive;
        }
    }
    return found;
}

static kmr_err require(const xmlNode *primitive, const char *vm)
{
    return primitive
               ? 0
               : kmr_ctl_fail(-ENOENT, "%s has no Pacemaker resource", vm);
}

static xmlNode *find_note(const xmlNode *config, const char *vm,
                          const char *name)
{
    return kmr_text_is_name(vm)
               ? kmr_xml_findf(config, "resources//nvpair[@id='%s-%s']", name,
                               vm)
               : NULL;
}

const char *kmr_ctl_vm_resource_note(const xmlNode *config, const char *vm,
                                     const char *name)
{
    return kmr_ctl_cib_prop(find_note(config, vm, name), "value");
}

/* ---- The state ---- */

/* Returns true if an instance in `mon` meets an XPath `condition`. */
static bool has_instance(const xmlNode *mon, const char *id,
                         const char *condition)
{
    return kmr_xml_findf(mon, "resources//resource[@id='%s'][%s]", id,
                         condition);
}

struct kmr_ctl_vm_resource kmr_ctl_vm_resource_of(
    const struct kmr_ctl_cluster *cluster, const char *vm)
{
    const xmlNode *primitive =
        kmr_ctl_vm_resource_primitive(cluster->config, vm);
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(primitive);
    const xmlNode *mon = cluster->mon;
    const char *id = resource.id;

    if (!primitive) {
        return resource;
    }
    const xmlNode *failure = kmr_xml_findf(
        mon,
        "failures/failure[starts-with(@op_key, concat('%s_', @task))][last()]",
        id);

    SET(resource.failure, kmr_ctl_cib_prop(failure, "exitreason"));
    resource.managed = mon && !has_instance(mon, id, "@managed='false'");
    resource.active = !mon || has_instance(mon, id, "node or @role!='Stopped'");
    resource.running = has_instance(
        mon, id,
        resource.clone[0]
            ? "@failed='false' and (@role='Promoted' or @role='Master')"
            : "@failed='false' and @role='Started'");
    return resource;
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
    unsigned seconds = kmr_ctl_cib_seconds(text);

    return seconds == G_MAXUINT ? 0 : seconds;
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
        const char *timeout =
            kmr_ctl_text("%us", MAX(operations[i].timeout_s,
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
    char **options = kmr_ctl_split("promotable=true " KMR_CTL_META, " ");
    xmlNode *clone =
        kmr_ctl_cib_put(primitive->parent, "<clone id='%s-clone'/>", id);

    xmlUnlinkNode(primitive);
    xmlAddChild(clone, primitive);
    add_operations(primitive, id, vm, true);
    /* These would apply to each instance. */
    kmr_ctl_cib_set_meta(primitive, "allow-migrate", NULL);
    kmr_ctl_cib_set_meta(primitive, "kemari-migration", NULL);
    for (char **option = options; *option; option++) {
        char **pair = kmr_ctl_split(*option, "=");

        kmr_ctl_cib_set_meta(clone, pair[0], pair[1]);
    }
    return clone;
}

/* Sets the options in `list` that are unset, and notes them in `changes`. */
static void add_options(xmlNode *primitive, xmlNode *resource, const char *list,
                        GString *changes)
{
    for (char **option = kmr_ctl_split(list, " "); *option; option++) {
        char **pair = kmr_ctl_split(*option, "=");
        /* The defaults are not meant for VMs, but any failure-timeout does. */
        const xmlNode *defaults =
            strcmp(pair[0], "failure-timeout") == 0
                ? kmr_xml_find(primitive, "/*/configuration/rsc_defaults")
                : NULL;
        const char *path =
            kmr_ctl_text("meta_attributes/nvpair[@name='%s'][@value!='']",
                         pair[0]);

        if (!kmr_xml_find(resource, path) && !kmr_xml_find(defaults, path)) {
            kmr_ctl_cib_set_meta(resource, pair[0], pair[1]);
            g_string_append_printf(changes, "%s now has %s.\n",
                                   kmr_ctl_cib_prop(resource, "id"), *option);
        }
    }
}

kmr_err kmr_ctl_vm_resource_complete(xmlNode *config, const char *vm,
                                     const char *id, GString *changes)
{
    xmlNode *primitive = kmr_ctl_cib_primitive(config, id);
    xmlNode *clone = kmr_xml_find(primitive, "ancestor::clone");

    TRY(require(primitive, vm));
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
    kmr_ctl_constraints_complete(config, changes);
    return 0;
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

const char *kmr_ctl_vm_resource_choose_id(const xmlNode *config, const char *vm,
                                          const char *replaced)
{
    const char *id = kmr_ctl_text("%s", vm);

    for (unsigned n = 1;
         g_ascii_isdigit(id[0]) || is_taken(config, id, replaced); n++) {
        id =
            n == 1 ? kmr_ctl_text("vm-%s", vm) : kmr_ctl_text("vm%u-%s", n, vm);
    }
    return id;
}

void kmr_ctl_vm_resource_set_vm(xmlNode *primitive, const char *vm)
{
    const char *id = kmr_ctl_cib_prop(primitive, "id");

    kmr_xml_drop_all(primitive, "instance_attributes/nvpair[@name='vm']");
    if (strcmp(id, vm) != 0) {
        kmr_ctl_cib_put(
            kmr_ctl_cib_ensure_set(primitive, "instance_attributes"),
            "<nvpair id='%s-instance_attributes-vm' name='vm' value='%s'/>", id,
            vm);
    }
}

kmr_err kmr_ctl_vm_resource_create(xmlNode *config, const char *vm)
{
    if (!kmr_text_is_name(vm)) {
        return kmr_ctl_fail(-EINVAL, "invalid VM name: %s", vm);
    }
    if (kmr_ctl_vm_resource_primitive(config, vm)) {
        return 0;
    }
    const char *id = kmr_ctl_vm_resource_choose_id(config, vm, NULL);
    xmlNode *primitive = kmr_ctl_cib_put(
        kmr_xml_child(config, "resources"),
        "<primitive id='%s' class='ocf' provider='kemari' type='vm'/>", id);

    kmr_ctl_vm_resource_set_vm(primitive, vm);
    xmlNode *clone = add_clone(primitive, id, vm);

    kmr_ctl_cib_set_meta(clone, "target-role", "Stopped");
    kmr_ctl_constraints_opt_in(config, kmr_ctl_cib_prop(clone, "id"), NULL);
    return 0;
}

kmr_err kmr_ctl_vm_resource_make_promotable(xmlNode *config, const char *vm,
                                            const char *id)
{
    const char *clone = kmr_ctl_text("%s-clone", id);
    xmlNode *primitive =
        kmr_xml_findf(config, "resources/" KMR_CTL_CIB_VM "[@id='%s']", id);

    TRY(kmr_ctl_constraints_check_promotable(config, id));
    if (is_taken(config, id, id)) {
        return kmr_ctl_fail(-EEXIST,
                            "Pacemaker already uses the ID %s; delete "
                            "that object, or rename the resource",
                            clone);
    }
    TRY(require(primitive, vm));
    add_clone(primitive, id, vm);
    kmr_ctl_constraints_move(config, id, clone);
    return 0;
}

/* Replaces the own target roles of the primitive and its clone. */
static void set_role(xmlNode *primitive, const char *role)
{
    xmlNode *clone = kmr_xml_find(primitive, "parent::clone | parent::master");

    kmr_ctl_cib_set_meta(primitive, "target-role", NULL);
    kmr_ctl_cib_set_meta(clone ? clone : primitive, "target-role", role);
}

kmr_err kmr_ctl_vm_resource_enable(xmlNode *config, const char *vm, bool enable)
{
    xmlNode *primitive = kmr_ctl_vm_resource_primitive(config, vm);
    const char *role = enable ? "Started" : "Stopped";

    TRY(require(primitive, vm));
    set_role(primitive, enable ? NULL : role);
    /* The defaults, a group or a template have a role, too. */
    if (is_enabled(primitive) != enable) {
        set_role(primitive, role);
    }
    if (is_enabled(primitive) != enable) {
        kmr_ctl_cib_set_meta(primitive, "target-role", role);
    }
    return 0;
}

kmr_err kmr_ctl_vm_resource_unpromote(xmlNode *config, const char *vm)
{
    xmlNode *primitive = kmr_ctl_vm_resource_primitive(config, vm);

    TRY(require(primitive, vm));
    set_role(primitive, "Unpromoted");
    return 0;
}

kmr_err kmr_ctl_vm_resource_set_restoring(xmlNode *config, const char *vm,
                                          const char *node)
{
    xmlNode *primitive = kmr_ctl_vm_resource_primitive(config, vm);

    TRY(require(primitive, vm));
    if (!node) {
        kmr_xml_drop_all(primitive, ".//nvpair[@name='restoring']");
        return 0;
    }
    kmr_ctl_cib_put(
        kmr_ctl_cib_ensure_set(primitive, "instance_attributes"),
        "<nvpair id='kemari-restoring-%s' name='restoring' value='%s'/>", vm,
        node);
    return 0;
}

kmr_err kmr_ctl_vm_resource_set_note(xmlNode *config, const char *vm,
                                     const char *name, const char *value)
{
    xmlNode *old = find_note(config, vm, name);

    if (old) {
        kmr_xml_drop(old);
    }
    if (!value) {
        return 0;
    }
    xmlNode *primitive = kmr_ctl_vm_resource_primitive(config, vm);

    TRY(require(primitive, vm));
    kmr_ctl_cib_put(kmr_ctl_cib_ensure_set(primitive, "meta_attributes"),
                    "<nvpair id='%s-%s' name='%s' value='%s'/>", name, vm, name,
                    value);
    return 0;
}

/*
 * In these XPaths, $IDS stands for the IDs of a primitive, of its clone, and of
 * the tags that have no other member.
 */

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

/* Returns all that `xpath` selects for the primitive `id`, and then NULL. */
static xmlNode **select_for(const xmlNode *config, const char *xpath,
                            const char *id)
{
    g_autoptr(GString) path = g_string_new(xpath);
    const char *own =
        kmr_ctl_text("(" KMR_CTL_CIB_RESOURCES
                     "//primitive[@id='%s'] | " KMR_CTL_CIB_RESOURCES
                     "/clone[primitive/@id='%s'])/@id",
                     id, id);

    g_string_replace(path, "$IDS",
                     kmr_ctl_text("(%s | /cib/configuration/tags/"
                                  "tag[not(*[not(@id=%s)])]/@id)",
                                  own, own),
                     0);
    return kmr_ctl_xml_all(config, "%s", path->str);
}

kmr_err kmr_ctl_vm_resource_check_dependents(const xmlNode *config,
                                             const char *id)
{
    const xmlNode *found = select_for(config, dependencies, id)[0];

    if (!found) {
        return 0;
    }
    return kmr_ctl_fail(
        -EBUSY,
        "Pacemaker would stop the resources that depend on %s; first run: "
        "pcs %s %s",
        id,
        kmr_xml_is(found, "group") ? "resource ungroup" : "constraint delete",
        kmr_ctl_cib_prop(found, "id"));
}

kmr_err kmr_ctl_vm_resource_delete(xmlNode *config, const char *vm)
{
    const xmlNode *primitive = kmr_ctl_vm_resource_primitive(config, vm);

    if (!primitive) {
        return 0;
    }
    xmlNode **all =
        select_for(config, with_references, kmr_ctl_cib_prop(primitive, "id"));

    /* An element is freed with its parent, so all are unlinked first. */
    for (xmlNode **each = all; *each; each++) {
        xmlUnlinkNode(*each);
    }
    for (xmlNode **each = all; *each; each++) {
        xmlFreeNode(*each);
    }
    return 0;
}
