/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Fits Pacemaker's timeout for a boot to the guest's size. See boot_time.h. */
#include "kemarictl/vm/boot_time.h"

#include <stdio.h>

#include "hypervisor/domxml.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/vm_resource.h"

#define MARGIN_S 60u        /* for the claim, and for the images' inspection */
#define TIMEOUT_MAX_S 3600u /* The agent accepts no more. */
#define TIMEOUT_DEFAULT "20s" /* Pacemaker's */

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

/* Returns UINT64_MAX for a notation that only Pacemaker understands. */
static uint64_t parse_s(const char *text)
{
    char *unit;
    uint64_t count = g_ascii_strtoull(text, &unit, 10);

    return g_str_has_prefix(unit, "ms")    ? count / 1000
           : *unit == 'm'                  ? count * 60
           : *unit == 's' || *unit == '\0' ? count
                                           : UINT64_MAX;
}

static xmlNode *find_op(const struct kmr_ctl_cib *cib, const char *resource,
                        const char *action)
{
    xmlNode *primitive =
        kmr_xml_findf(cib->config, "resources//primitive[@id='%s']", resource);

    return kmr_xml_findf(primitive, "operations/op[@name='%s']", action);
}

static kmr_err raise_timeout(const char *vm, unsigned timeout_s)
{
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    g_autofree char *text = g_strdup_printf("%us", timeout_s);
    struct kmr_ctl_vm_resource resource;
    xmlNode *op;
    const char *action;

    TRY(kmr_ctl_vm_resource_get(vm, &resource));
    TRY(kmr_ctl_cib_read(&cib));
    action = resource.clone[0] ? "promote" : "start";
    op = find_op(&cib, resource.id, action);
    /* Without an <op>, the administrator's op_defaults apply. */
    if (!op || parse_s(kmr_ctl_cib_prop(op, "timeout")) >= timeout_s) {
        return 0;
    }
    printf("Raising the %s timeout of %s to %u s, for its memory's size\n",
           action, resource.id, timeout_s);
    kmr_xml_set(op, "timeout", text);
    return kmr_ctl_cib_commit(&cib);
}

static kmr_err allow(const char *vm, const char *xml, bool restores,
                     uint32_t *ret_ms)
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
               ? raise_timeout(vm, timeout_s)
               : 0;
}

kmr_err kmr_ctl_boot_time_allow(const char *vm, bool restores, uint32_t *ret_ms)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;

    QUIETLY(kmr_ctl_definition_get(vm, &definition));
    return allow(vm, definition ? definition->xml : NULL, restores, ret_ms);
}

kmr_err kmr_ctl_boot_time_prepare(const char *vm, const char *xml)
{
    return allow(vm, xml, false, NULL);
}

/* Returns the timeout that applies to `op`, which may be NULL. */
static const char *timeout_of(const struct kmr_ctl_cib *cib, const xmlNode *op)
{
    const char *const choices[] = {
        kmr_ctl_cib_prop(op, "timeout"),
        kmr_ctl_cib_value(op, "meta_attributes", "timeout", NULL),
        kmr_ctl_cib_value(kmr_xml_child(cib->config, "op_defaults"),
                          "meta_attributes", "timeout", NULL),
    };

    for (size_t i = 0; i < G_N_ELEMENTS(choices); i++) {
        if (choices[i][0]) {
            return choices[i];
        }
    }
    return TIMEOUT_DEFAULT;
}

unsigned kmr_ctl_boot_time_shutdown_s(
    const char *vm, const struct kmr_ctl_vm_resource *resource)
{
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    const xmlNode *op = QUIETLY(kmr_ctl_cib_read(&cib)) == 0
                            ? find_op(&cib, resource->id,
                                      resource->clone[0] ? "demote" : "stop")
                            : NULL;
    uint32_t max_ms =
        kmr_config_for_vm(kmr_ctl_settings(), vm, 0).timeouts.shutdown_ms;
    uint64_t timeout_s = MIN(parse_s(timeout_of(&cib, op)), TIMEOUT_MAX_S);

    return MAX(MIN((unsigned)timeout_s * 3 / 4, max_ms / 1000), 1);
}
