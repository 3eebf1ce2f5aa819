/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Refuses a guest's memory size that is implausibly small, or too large for its
 * hosts. QEMU allocates the memory only when the guest writes to it, so an
 * oversized guest would boot, and be killed later.
 */
#include "kemarictl/define/host_memory.h"

#include <errno.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/nodes.h"

#define PLAUSIBLE_MIN_BYTES (16u << 20)
#define PLAUSIBLE_SHRINK_FACTOR 8

/* The balloon takes what exceeds <currentMemory>. */
static uint64_t usable_bytes(const struct kmr_ctl_domain *domain)
{
    const xmlNode *current = kmr_xml_child(domain->root, "currentMemory");
    uint64_t bytes = current ? kmr_domxml_size_bytes(current) : 0;

    return bytes ? MIN(bytes, domain->memory_bytes) : domain->memory_bytes;
}

kmr_err kmr_ctl_host_memory_check_typo(const struct kmr_ctl_definition *old,
                                       const struct kmr_ctl_definition *new)
{
    uint64_t before = old ? usable_bytes(old->domain) : 0;
    uint64_t after = usable_bytes(new->domain);
    uint64_t least = MAX(PLAUSIBLE_MIN_BYTES, before / PLAUSIBLE_SHRINK_FACTOR);
    bool had_no_more = before > 0 && before <= after;

    if (after >= least || had_no_more) {
        return 0;
    }
    return kmr_ctl_fail(
        -EINVAL,
        "%s would have only %g MiB of memory, and may not boot; correct the "
        "size or its unit, or add --force",
        new->vm, (double)after / (1 << 20));
}

/*
 * Returns the guest's memory in normal pages. Huge pages need no check: they
 * have a pool of their own, without which QEMU does not start.
 */
static uint32_t normal_mib(const struct kmr_ctl_definition *definition)
{
    if (!definition || kmr_domxml_has_huge_pages(definition->domain->dom)) {
        return 0;
    }
    return (uint32_t)MIN(definition->domain->memory_bytes >> 20, INT32_MAX);
}

/* Adds the buffers that the checkpoints need on a host. */
static long long demand_mib(const char *vm, uint32_t guest_mib)
{
    struct kmr_vm_config config =
        kmr_config_for_vm(kmr_ctl_settings(), vm, guest_mib);

    return (long long)guest_mib + kmr_config_engine_mib(&config, guest_mib);
}

kmr_err kmr_ctl_host_memory_check(const struct kmr_ctl_vm *vm,
                                  const struct kmr_ctl_definition *new)
{
    uint32_t guest_mib = normal_mib(new);
    long long need_mib = demand_mib(vm->name, guest_mib);
    bool has_standby =
        new->storage == KMR_CTL_STORAGE_REPLICATED || vm->resource.clone[0];
    g_autoptr(GString) small = g_string_new(NULL);
    const char **hosts = kmr_ctl_nodes_hosts(vm->cluster.config, vm->name);
    size_t fitting = kmr_info_count(hosts);

    if (guest_mib <= normal_mib(vm->definition)) {
        return 0;
    }
    KMR_INFO_EACH(member, vm->status->members) {
        long long mib = kmr_ctl_json_int(member->survey, "memory_mib");

        if (!kmr_info_contains(hosts, member->name)) {
            continue;
        }
        if (member->vote_only) {
            fitting--;
        } else if (mib != 0 && mib < need_mib) {
            fitting--;
            g_string_append_printf(small, "%s%s has %lld MiB",
                                   small->len ? ", " : "", member->name, mib);
        }
    }
    if (small->len == 0 || fitting >= (has_standby ? 2u : 1u)) {
        return 0;
    }
    return kmr_ctl_fail(-ENOMEM,
                        "%s would need %lld MiB on %s, with the buffers "
                        "for its checkpoints, but %s; give it less memory",
                        vm->name, need_mib,
                        has_standby ? "each of two hosts" : "its host",
                        small->str);
}
