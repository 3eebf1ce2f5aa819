/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the effects out of an edited configuration. See cib_change.h. */
#include "kemarictl/guard/cib_change.h"

#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/vm_resource.h"

#define DEFINITION "kemari-definition-"
#define IN_STANDBY \
    "nodes/node[*/nvpair[@name='standby'][" KMR_CTL_CIB_TRUE "]]/@uname"

/* Returns the XML of `element` without Kemari's records and without blanks. */
static const char *text_of(const xmlNode *element)
{
    g_autoptr(xmlDoc) copy = kmr_xml_collect(element, "*", "copy");

    kmr_xml_drop_all(xmlDocGetRootElement(copy),
                     "resources/template[starts-with(@id, 'kemari-')] | "
                     ".//text()");
    return kmr_ctl_keep(kmr_xml_dump(copy, "UTF-8"), g_free);
}

/* Returns the VM's definition without its origin and generation ID, or NULL. */
static const char *essence_of(const xmlNode *config, const char *vm)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;

    if (QUIETLY(kmr_ctl_definition_load(config, vm, &definition)) != 0 ||
        !definition->domain) {
        return NULL;
    }
    xmlNodeSetContent(kmr_xml_child(definition->domain->root, "genid"), NULL);
    return kmr_ctl_text("%d %s", definition->storage,
                        kmr_ctl_domain_dump(definition->domain));
}

/*
 * A DEFINE is checked for conflicts with other VMs. A new origin or generation
 * ID cannot cause one, so such a change is only a CONFIGURE.
 */
static enum kmr_ctl_effect_kind kind_of_redefinition(const xmlNode *old,
                                                     const xmlNode *new,
                                                     const char *vm)
{
    const char *before = essence_of(old, vm);

    return before && g_strcmp0(before, essence_of(new, vm)) == 0
               ? KMR_CTL_CONFIGURE
               : KMR_CTL_DEFINE;
}

/* Appends a `kind` for each VM that is enabled in `one`, but not in `other`. */
static void list_enabled(const xmlNode *one, const xmlNode *other,
                         enum kmr_ctl_effect_kind kind,
                         struct kmr_ctl_plan *effects)
{
    KMR_XML_EACH(primitive, one, "resources//" KMR_CTL_CIB_VM) {
        struct kmr_ctl_vm_resource resource =
            kmr_ctl_vm_resource_parse(primitive);
        g_autofree char *vm = kmr_ctl_vm_resource_vm(&resource);
        const xmlNode *counterpart = kmr_ctl_vm_resource_primitive(other, vm);

        if (resource.enabled &&
            !(counterpart && kmr_ctl_vm_resource_parse(counterpart).enabled)) {
            KMR_CTL_PLAN(effects, kind, .vm = vm);
        }
    }
}

void kmr_ctl_cib_change_list(const xmlNode *old, const xmlNode *new,
                             struct kmr_ctl_plan *effects)
{
    KMR_XML_EACH(template, new,
                 "resources/template[starts-with(@id, '" DEFINITION "')]") {
        const char *id = kmr_ctl_xml_str(template, "@id");
        const char *vm = id + strlen(DEFINITION);
        const xmlNode *former = kmr_xml_findf(old, "resources/*[@id='%s']", id);

        if (!former || !g_str_equal(text_of(former), text_of(template))) {
            KMR_CTL_PLAN(effects, kind_of_redefinition(old, new, vm), .vm = vm);
        }
    }
    /* Kemari's other records need no effect. */
    if (g_str_equal(text_of(old), text_of(new))) {
        return;
    }
    list_enabled(old, new, KMR_CTL_STOP, effects);
    list_enabled(new, old, KMR_CTL_BOOT, effects);
    KMR_XML_EACH(name, new, IN_STANDBY) {
        const char *node = kmr_ctl_xml_str(name, ".");

        if (!kmr_xml_findf(old, IN_STANDBY "[.='%s']", node)) {
            KMR_CTL_PLAN(effects, KMR_CTL_DRAIN, .node = node);
        }
    }
    KMR_CTL_PLAN(effects, KMR_CTL_CONFIGURE);
}
