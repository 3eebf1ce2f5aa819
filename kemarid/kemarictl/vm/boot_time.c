/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Fits Pacemaker's timeout for a boot to the guest's size. See boot_time.h. */
#include "kemarictl/vm/boot_time.h"

#include <stdio.h>

#include "hypervisor/domxml.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/vm_resource.h"

#define MARGIN_S 60u        /* for the claim, and for the images' inspection */
#define TIMEOUT_MAX_S 3600u /* The agent accepts no more. */

static uint32_t memory_mib(const char *vm, const char *xml)
{
    struct kmr_domxml *dom = NULL;
    uint64_t bytes = 0;

    if (xml && kmr_domxml_read_text(xml, strlen(xml), vm, &dom, NULL) == 0) {
        bytes = kmr_domxml_memory_bytes(dom);
    }
    kmr_domxml_free(dom);
    return (uint32_t)MIN(bytes >> 20, INT32_MAX);
}

/* Returns false also for a notation that only Pacemaker understands. */
static bool is_shorter(const xmlNode *op, unsigned timeout_s)
{
    char text[32] = "", *unit;
    uint64_t count;

    kmr_xml_prop(op, "timeout", text, sizeof(text));
    count = g_ascii_strtoull(text, &unit, 10);
    if (g_str_has_prefix(unit, "ms")) {
        return count / 1000 < timeout_s;
    }
    return (*unit == 'm' && count * 60 < timeout_s) ||
           ((*unit == 's' || *unit == '\0') && count < timeout_s);
}

static int raise_timeout(const char *vm, unsigned timeout_s, char **ret_error)
{
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    g_autofree char *text = g_strdup_printf("%us", timeout_s);
    struct kmr_ctl_vm_resource resource;
    xmlNode *primitive, *op;
    const char *action;
    int err;

    if ((err = kmr_ctl_vm_resource_get(vm, &resource, ret_error)) ||
        (err = kmr_ctl_cib_read(&cib, ret_error))) {
        return err;
    }
    action = resource.clone[0] ? "promote" : "start";
    primitive = kmr_xml_findf(cib.config, "resources//primitive[@id='%s']",
                              resource.id);
    op = kmr_xml_findf(primitive, "operations/op[@name='%s']", action);
    /* Without an <op>, the administrator's op_defaults apply. */
    if (!op || !is_shorter(op, timeout_s)) {
        return 0;
    }
    printf("Raising the %s timeout of %s to %u s, for its memory's size\n",
           action, resource.id, timeout_s);
    kmr_xml_set(op, "timeout", text);
    return kmr_ctl_cib_commit(&cib, ret_error);
}

static int allow(const char *vm, const char *xml, bool restores,
                 uint32_t *ret_ms, char **ret_error)
{
    uint32_t mib = memory_mib(vm, xml);
    uint32_t boot_ms =
        kmr_config_for_vm(kmr_ctl_settings(), vm, mib).timeouts.qemu_start_ms +
        (restores ? kmr_saved_state_load_ms(mib) : 0);
    unsigned timeout_s = MIN(boot_ms / 1000 + MARGIN_S, TIMEOUT_MAX_S);

    if (ret_ms) {
        *ret_ms = timeout_s * 1000;
    }
    return boot_ms / 1000 > kmr_ctl_settings_start_ms(vm) / 1000
               ? raise_timeout(vm, timeout_s, ret_error)
               : 0;
}

int kmr_ctl_boot_time_allow(const char *vm, bool restores, uint32_t *ret_ms,
                            char **ret_error)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;

    kmr_ctl_definition_get(vm, &definition, NULL);
    return allow(vm, definition ? definition->xml : NULL, restores, ret_ms,
                 ret_error);
}

int kmr_ctl_boot_time_prepare(const char *vm, const char *xml, char **ret_error)
{
    return allow(vm, xml, false, NULL, ret_error);
}
