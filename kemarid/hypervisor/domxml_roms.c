/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Writes the sizes of PCI option ROMs into a domain XML. See domxml_roms.h. */
#include "hypervisor/domxml_roms.h"

#include <glib.h>

#include "hypervisor/domxml.h"
#include "hypervisor/xmltree.h"

/* This selects each <qemu:device> that sets nothing but its ROM's size. */
#define SIZED_DEVICE KMR_DOMXML_OVERRIDE "/*[not(*/*[@name!='romsize'])]"

/* Each new element inherits the namespace of its parent. */
static void add_size(xmlNode *override, const char *alias, long long bytes)
{
    xmlNode *device = xmlNewChild(override, NULL, BAD_CAST "device", NULL);
    xmlNode *frontend = xmlNewChild(device, NULL, BAD_CAST "frontend", NULL);
    xmlNode *property = xmlNewChild(frontend, NULL, BAD_CAST "property", NULL);
    g_autofree char *value = g_strdup_printf("%lld", bytes);

    xmlSetProp(device, BAD_CAST "alias", BAD_CAST alias);
    xmlSetProp(property, BAD_CAST "name", BAD_CAST "romsize");
    xmlSetProp(property, BAD_CAST "type", BAD_CAST "unsigned");
    xmlSetProp(property, BAD_CAST "value", BAD_CAST value);
}

void kmr_domxml_roms_set_sizes(xmlNode *root, json_t *sizes)
{
    xmlNode *override = kmr_domxml_ensure_override(root);
    const char *alias;
    json_t *bytes;

    kmr_xml_drop_all(root, SIZED_DEVICE);
    json_object_foreach(sizes, alias, bytes) {
        add_size(override, alias, json_integer_value(bytes));
    }
    if (!xmlFirstElementChild(override)) {
        kmr_xml_drop(override);
    }
}
