/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the time of each VM's last backup in the CIB; see last_backup.h. */
#include "kemarictl/vm/last_backup.h"

#include <glib.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/vm_resource.h"

#define ATTRIBUTE "kemari-last-backup"
#define CACHE_US (30 * G_USEC_PER_SEC)

kmr_err kmr_ctl_last_backup_set(const char *vm, time_t began)
{
    g_autofree char *value = g_strdup_printf("%lld", (long long)began);

    return kmr_ctl_vm_resource_set_meta(vm, ATTRIBUTE, value);
}

time_t kmr_ctl_last_backup_get(const char *vm)
{
    static xmlDoc *doc;
    static int64_t expiry_us;
    g_autofree char *query =
        g_strdup_printf("nvpair[@id='" ATTRIBUTE "-%s']", vm);
    char value[24];
    gint64 began;

    /* If crm_mon has timed out, so would this query. */
    if (g_get_monotonic_time() >= expiry_us &&
        kmr_ctl_pacemaker_section("resources")) {
        expiry_us = g_get_monotonic_time() + CACHE_US;
        g_clear_pointer(&doc, xmlFreeDoc);
        QUIETLY(kmr_ctl_cib_query(KMR_CTL_CIB_RESOURCES
                                  "//nvpair[@name='" ATTRIBUTE "']",
                                  &doc));
    }
    kmr_xml_prop(kmr_xml_find(xmlDocGetRootElement(doc), query), "value", value,
                 sizeof(value));
    return g_ascii_string_to_signed(value, 10, 0, G_MAXUINT32, &began, NULL)
               ? began
               : 0;
}

bool kmr_ctl_last_backup_age(const char *vm, char *ret_text, size_t size)
{
    time_t began = kmr_ctl_last_backup_get(vm);

    kmr_ctl_timestamp_age(began, ret_text, size);
    return began != 0;
}
