/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds and edits elements of Pacemaker's configuration. See cib.h. */
#include "kemarictl/vm/cib.h"

#include <errno.h>
#include <string.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib_rule.h"

xmlNode *kmr_ctl_cib_primitive(const xmlNode *config, const char *id)
{
    return strchr(id, '\'')
               ? NULL
               : kmr_xml_findf(config, "resources//primitive[@id='%s']", id);
}

kmr_err kmr_ctl_cib_require(const xmlNode *config)
{
    if (!config) {
        return kmr_ctl_fail(-EHOSTDOWN,
                            "Pacemaker's configuration cannot be read");
    }
    return 0;
}

kmr_err kmr_ctl_cib_remove(xmlNode *config, const char *id)
{
    kmr_xml_drop_all(config,
                     kmr_ctl_text("(resources | constraints)/*[@id='%s']", id));
    return 0;
}

xmlNode *kmr_ctl_cib_put_record(xmlNode *config, const char *id,
                                const char *description)
{
    return kmr_ctl_cib_put(kmr_xml_child(config, "resources"),
                           "<template id='%s' class='ocf' provider='kemari' "
                           "type='vm' description='%s'/>",
                           id, description);
}

xmlNode *kmr_ctl_cib_ensure_set(xmlNode *resource, const char *kind)
{
    const char *id = kmr_ctl_cib_prop(resource, "id");
    xmlNode *set = kmr_xml_findf(resource, "*[@id='%s-%s']", id, kind);

    return set ? set
               : kmr_ctl_cib_put(resource, "<%s id='%s-%s'/>", kind, id, kind);
}

xmlNode *kmr_ctl_cib_put_copy(xmlNode *parent, const xmlNode *element)
{
    const char *id = kmr_ctl_cib_prop(element, "id");
    xmlNode *copy = xmlDocCopyNode((xmlNode *)element, parent->doc, 1);
    xmlNode *old = kmr_xml_findf(parent, "*[@id='%s']", id);

    if (!old) {
        return xmlAddChild(parent, copy);
    }
    xmlFreeNode(xmlReplaceNode(old, copy));
    return copy;
}

xmlNode *kmr_ctl_cib_put(xmlNode *parent, const char *format, ...)
{
    g_autoptr(xmlDoc) doc = NULL;
    g_autofree char *xml = NULL;
    va_list args;

    va_start(args, format);
    xml = g_markup_vprintf_escaped(format, args);
    va_end(args);
    doc = kmr_xml_parse(xml, strlen(xml));
    return kmr_ctl_cib_put_copy(parent, xmlDocGetRootElement(doc));
}

/* The IDs are those that pcs would choose. */
void kmr_ctl_cib_set_meta(xmlNode *resource, const char *name,
                          const char *value)
{
    kmr_xml_drop_all(resource,
                     kmr_ctl_text("meta_attributes/nvpair[@name='%s']", name));
    if (!value) {
        return;
    }
    xmlNode *set = kmr_xml_find(resource, "meta_attributes[@id][not(rule)]");

    if (!set) {
        set = kmr_ctl_cib_ensure_set(resource, "meta_attributes");
    }
    kmr_ctl_cib_put(set,
                    "<nvpair id='%s-meta_attributes-%s' name='%s' value='%s'/>",
                    kmr_ctl_cib_prop(resource, "id"), name, name, value);
}
