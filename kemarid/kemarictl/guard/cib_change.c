/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the effects out of an edited configuration. See cib_change.h. */
#include "kemarictl/guard/cib_change.h"

#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib.h"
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
        const xmlNode *former = kmr_xml_findf(old, "resources/*[@id='%s']", id);

        if (!former || !g_str_equal(text_of(former), text_of(template))) {
            KMR_CTL_PLAN(effects, KMR_CTL_DEFINE,
                         .vm = id + strlen(DEFINITION));
        }
    }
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
