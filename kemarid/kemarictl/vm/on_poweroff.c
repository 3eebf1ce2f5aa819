/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Stores what follows a guest's own power-off. See on_poweroff.h. */
#include "kemarictl/vm/on_poweroff.h"

#include <string.h>

#include <glib.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/vm_resource.h"

/* libvirt keeps only one element of each namespace in <metadata>. */
#define NAMESPACE "urn:x-kemari:on-poweroff:1"
#define ELEMENT "metadata/*[namespace-uri()='" NAMESPACE "']"

#define REBOOT "kemari-reboot" /* a meta attribute with the request's time */
#define REBOOT_VALID_S 3600

bool kmr_ctl_on_poweroff_set(xmlNode *root, const char *action)
{
    bool stays_off = strcmp(action, "destroy") == 0;

    if (!stays_off && strcmp(action, "restart") != 0) {
        return false;
    }
    kmr_xml_drop_all(root, ELEMENT);
    kmr_xml_drop_all(root, "metadata[not(*)]");
    if (stays_off) {
        xmlNode *node =
            xmlNewChild(kmr_xml_ensure_child(root, "metadata"), NULL,
                        BAD_CAST "on_poweroff", BAD_CAST action);

        xmlSetNs(node, xmlNewNs(node, BAD_CAST NAMESPACE, BAD_CAST "kemari"));
    }
    return true;
}

bool kmr_ctl_on_poweroff_stays_off(const char *xml)
{
    g_autoptr(xmlDoc) doc = kmr_xml_parse(xml, strlen(xml));

    return kmr_xml_find(xmlDocGetRootElement(doc),
                        ELEMENT "[normalize-space()='destroy']") != NULL;
}

kmr_err kmr_ctl_on_poweroff_request_reboot(const char *vm)
{
    g_autofree char *now_s =
        g_strdup_printf("%" G_GINT64_FORMAT,
                        g_get_real_time() / G_USEC_PER_SEC);

    return kmr_ctl_vm_resource_set_meta(vm, REBOOT, now_s);
}

bool kmr_ctl_on_poweroff_take_reboot(const char *vm)
{
    g_autofree char *path =
        g_strdup_printf(KMR_CTL_CIB_RESOURCES "//nvpair[@id='" REBOOT "-%s']",
                        vm);
    g_autoptr(xmlDoc) doc = NULL;
    g_autofree char *since_s = NULL;

    QUIETLY(kmr_ctl_cib_query(path, &doc));
    since_s =
        kmr_xml_text(kmr_xml_find(xmlDocGetRootElement(doc), "nvpair/@value"));
    if (!since_s) {
        return false;
    }
    QUIETLY(kmr_ctl_cib_delete(path));
    return g_ascii_strtoll(since_s, NULL, 10) >
           g_get_real_time() / G_USEC_PER_SEC - REBOOT_VALID_S;
}
