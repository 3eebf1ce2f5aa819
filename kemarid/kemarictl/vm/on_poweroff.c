/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Stores what follows a guest's own power-off. See on_poweroff.h. */
#include "kemarictl/vm/on_poweroff.h"

#include <string.h>

#include <glib.h>
#include <time.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/vm/vm_resource.h"
#include "kemarictl/util/scratch.h"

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

bool kmr_ctl_on_poweroff_stays_off(const xmlNode *root)
{
    return kmr_xml_find(root, ELEMENT "[normalize-space()='destroy']");
}

kmr_err kmr_ctl_on_poweroff_request_reboot(xmlNode *config, const char *vm)
{
    return kmr_ctl_vm_resource_set_note(config, vm, REBOOT,
                                        kmr_ctl_text("%lld",
                                                     (long long)time(NULL)));
}

bool kmr_ctl_on_poweroff_take_reboot(struct kmr_ctl_cluster *cluster,
                                     const char *vm)
{
    const char *note = kmr_ctl_vm_resource_note(cluster->config, vm, REBOOT);
    gint64 since_s = g_ascii_strtoll(note, NULL, 10);

    if (*note) {
        QUIETLY(KMR_CTL_CLUSTER_CHANGE(cluster, kmr_ctl_vm_resource_set_note,
                                       vm, REBOOT, NULL));
    }
    return since_s > time(NULL) - REBOOT_VALID_S;
}
