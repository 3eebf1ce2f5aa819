/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Carries Open vSwitch's PortData from the primary's ports to the standby's. */
#include "hypervisor/port_data.h"

#include <string.h>

#include <glib.h>

#include "hypervisor/domxml.h"
#include "hypervisor/ovs.h"
#include "hypervisor/xmltree.h"

#define ELEMENT "portdata"
#define LIST "metadata/*[local-name()='" ELEMENT "']"

static const char *data_of(const struct kmr_live_nic *nic)
{
    return nic->ovs_bridge[0] ? kmr_ovs_port_data(nic->tap) : NULL;
}

/* The TAP devices have other names on each node, so the MAC is the key. */
static char *key_of(const struct kmr_live_nic *nic)
{
    const uint8_t *mac = nic->mac;

    return g_strdup_printf("%02x:%02x:%02x:%02x:%02x:%02x", mac[0], mac[1],
                           mac[2], mac[3], mac[4], mac[5]);
}

uint64_t kmr_port_data_hash(const struct kmr_live_domain *live)
{
    uint64_t hash = live->settings;

    for (unsigned i = 0; i < live->nic_count; i++) {
        const char *data = data_of(&live->nics[i]);

        if (data) {
            hash = hash * G_MAXUINT32 + g_str_hash(data);
        }
    }
    return hash;
}

void kmr_port_data_annotate(const struct kmr_live_domain *live, xmlNode *domain)
{
    xmlNode *list = NULL;

    kmr_xml_drop_all(domain, LIST);
    for (unsigned i = 0; i < live->nic_count; i++) {
        g_autofree char *key = key_of(&live->nics[i]);
        const char *data = data_of(&live->nics[i]);

        if (data && !list) {
            list = xmlNewChild(kmr_xml_ensure_child(domain, "metadata"), NULL,
                               BAD_CAST ELEMENT, NULL);
            /* libvirt keeps only one element of each namespace. */
            xmlSetNs(list, xmlNewNs(list, BAD_CAST KMR_DOMXML_NS "/ovs",
                                    BAD_CAST "ovs"));
        }
        if (data) {
            kmr_xml_set(xmlNewTextChild(list, NULL, BAD_CAST "port",
                                        BAD_CAST data),
                        "mac", key);
        }
    }
}

void kmr_port_data_apply(const struct kmr_live_domain *live,
                         const char *primary_xml)
{
    for (unsigned i = 0; primary_xml && i < live->nic_count; i++) {
        const struct kmr_live_nic *nic = &live->nics[i];
        g_autofree char *key = NULL, *data = NULL;
        xmlDoc *doc;

        if (!nic->ovs_bridge[0] || data_of(nic) ||
            !strstr(primary_xml, ELEMENT)) {
            continue;
        }
        key = key_of(nic);
        doc = kmr_xml_parse(primary_xml, strlen(primary_xml));
        data = kmr_xml_text(kmr_xml_findf(xmlDocGetRootElement(doc),
                                          LIST "/*[@mac='%s']", key));
        xmlFreeDoc(doc);
        if (data) {
            kmr_ovs_offer_port_data(nic->tap, data);
        }
    }
}
