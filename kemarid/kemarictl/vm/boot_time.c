/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Relates Pacemaker's timeouts to a boot and a shutdown. See boot_time.h. */
#include "kemarictl/vm/boot_time.h"

#include <stdio.h>

#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/vm_resource.h"
#include "kemarictl/util/scratch.h"

#define MARGIN_S 60u          /* to claim the VM, and to inspect its images */
#define TIMEOUT_MAX_S 3600u   /* The agent accepts no more. */
#define TIMEOUT_DEFAULT "20s" /* Pacemaker's */

static uint32_t memory_mib(const xmlNode *config, const char *vm,
                           const struct kmr_ctl_domain *domain)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;

    if (!domain &&
        QUIETLY(kmr_ctl_definition_get(config, vm, &definition)) == 0) {
        domain = definition->domain;
    }
    return domain ? (uint32_t)MIN(domain->memory_bytes >> 20, INT32_MAX) : 0;
}

/* Returns the <op> of the action for the VM's kind of resource, or NULL. */
static xmlNode *find_op(const xmlNode *config, const char *vm,
                        const char *of_clone, const char *of_primitive)
{
    const xmlNode *primitive = kmr_ctl_vm_resource_primitive(config, vm);
    bool promotable = kmr_ctl_vm_resource_parse(primitive).clone[0];

    return kmr_xml_findf(primitive, "operations/op[@name='%s']",
                         promotable ? of_clone : of_primitive);
}

static uint32_t start_ms(const char *vm, uint32_t mib)
{
    return kmr_config_for_vm(kmr_ctl_settings(), vm, mib)
        .timeouts.qemu_start_ms;
}

uint32_t kmr_ctl_boot_time_ms(const xmlNode *config, const char *vm)
{
    unsigned needed_s = start_ms(vm, memory_mib(config, vm, NULL)) / 1000;

    return MIN(needed_s + MARGIN_S, TIMEOUT_MAX_S) * 1000;
}

kmr_err kmr_ctl_boot_time_allow(xmlNode *config, const char *vm,
                                const struct kmr_ctl_domain *domain,
                                bool restores)
{
    uint32_t mib = memory_mib(config, vm, domain);
    uint32_t load_ms = restores ? kmr_saved_state_load_ms(mib) : 0;
    unsigned needed_s = (start_ms(vm, mib) + load_ms) / 1000;
    unsigned timeout_s = MIN(needed_s + MARGIN_S, TIMEOUT_MAX_S);
    xmlNode *op = find_op(config, vm, "promote", "start");

    /*
     * The timeout stays if the guest's size needs no extra time, or if it is
     * long enough. Without an <op>, the administrator's op_defaults apply.
     */
    if (needed_s <= kmr_ctl_settings_start_ms(vm) / 1000 || !op ||
        kmr_ctl_cib_seconds(kmr_ctl_cib_prop(op, "timeout")) >= timeout_s) {
        return 0;
    }
    printf("Raising the %s timeout of %s to %u s, for its memory's size\n",
           kmr_ctl_cib_prop(op, "name"), kmr_ctl_xml_str(op, "../../@id"),
           timeout_s);
    kmr_xml_set(op, "timeout", kmr_ctl_text("%us", timeout_s));
    return 0;
}

/* Returns the timeout that applies to `op`, which may be NULL. */
static const char *timeout_of(const xmlNode *config, const xmlNode *op)
{
    const char *const choices[] = {
        kmr_ctl_cib_prop(op, "timeout"),
        kmr_ctl_cib_value(op, "meta_attributes", "timeout", NULL),
        kmr_ctl_cib_value(kmr_xml_child(config, "op_defaults"),
                          "meta_attributes", "timeout", NULL),
    };

    for (size_t i = 0; i < G_N_ELEMENTS(choices); i++) {
        if (choices[i][0]) {
            return choices[i];
        }
    }
    return TIMEOUT_DEFAULT;
}

unsigned kmr_ctl_boot_time_shutdown_s(const xmlNode *config, const char *vm)
{
    const xmlNode *op = find_op(config, vm, "demote", "stop");
    uint32_t max_ms =
        kmr_config_for_vm(kmr_ctl_settings(), vm, 0).timeouts.shutdown_ms;
    unsigned timeout_s =
        MIN(kmr_ctl_cib_seconds(timeout_of(config, op)), TIMEOUT_MAX_S);

    /* The guest gets at most 75% of the timeout; see kemari.conf(5). */
    return MAX(MIN(timeout_s * 3 / 4, max_ms / 1000), 1);
}
