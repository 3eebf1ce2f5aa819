/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file measures the node's load. Memory counts as used as soon as a guest
 * may touch it. The kernel's free memory would admit too many standbys, because
 * a QEMU allocates its pages only when they are written.
 *
 * Huge pages do not count. Other guests cannot use their pool, and a QEMU fails
 * to start if the pool is too small.
 */
#include "daemon/node_load.h"

#include <stdlib.h>

#include "common/clock.h"
#include "common/proc.h"
#include "core/text.h"
#include "daemon/qemu_monitor.h"
#include "hypervisor/qmp.h"

/* A guest that has just moved, a starting QEMU and Pacemaker want one each. */
#define IDLE_CPUS 3

static uint32_t memory_limit_mib(const struct kmr_daemon *daemon)
{
    if (daemon->config.vm_memory_mib != 0) {
        return daemon->config.vm_memory_mib;
    }
    return kmr_memory_meter_limit_mib(&daemon->memory_meter);
}

struct kmr_sync_queue kmr_node_load_queue(const struct kmr_daemon *daemon)
{
    static const struct kmr_pair *pairs[KMR_VMS_MAX];
    const struct kmr_config *config = &daemon->config;
    struct kmr_sync_queue queue = {
        .group = &daemon->group,
        .limits.memory_mib = memory_limit_mib(daemon),
        .limits.max_syncs = config->max_syncs,
        .pairs = pairs,
        .count = daemon->vm_count,
        .now_ms = kmr_now_ms(),
    };

    if (config->sync_rate_mib_s < KMR_CONFIG_RATE_MAX_MIB_S) {
        queue.limits.rate_mib_s = config->sync_rate_mib_s;
    }
    kmr_text_set(queue.limits.room, KMR_ROOM_MAX, daemon->room);
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        pairs[i] = &daemon->vms[i]->pair;
    }
    return queue;
}

struct kmr_load kmr_node_load_get(const struct kmr_daemon *daemon)
{
    struct kmr_sync_queue queue = kmr_node_load_queue(daemon);

    return kmr_sync_queue_load(&queue);
}

uint32_t kmr_node_load_rate_mib_s(const struct kmr_vm *vm)
{
    struct kmr_sync_queue queue = kmr_node_load_queue(vm->daemon);

    return kmr_sync_queue_rate_mib_s(&queue, &vm->pair,
                                     KMR_CONFIG_RATE_MAX_MIB_S);
}

void kmr_node_load_update_rate(struct kmr_vm *vm, uint32_t *rate_mib_s)
{
    uint32_t share_mib_s = kmr_node_load_rate_mib_s(vm);
    char text[KMR_QMP_COMMAND_MAX];

    if (share_mib_s != *rate_mib_s &&
        kmr_qmp_set_bandwidth(share_mib_s, text, sizeof(text)) == 0 &&
        kmr_qemu_monitor_send(vm, text, NULL) == 0) {
        *rate_mib_s = share_mib_s;
    }
}

void kmr_node_load_measure_cpus(struct kmr_vm *vm)
{
    double busy;

    vm->pair.demand.idle_cpus =
        getloadavg(&busy, 1) == 1 && busy + IDLE_CPUS <= g_get_num_processors();
}

static void set_memory(struct kmr_vm *vm, uint64_t guest_bytes,
                       uint64_t huge_bytes)
{
    vm->guest_mib = (uint32_t)MIN(guest_bytes >> 20, INT32_MAX);
    vm->huge_mib = (uint32_t)MIN(huge_bytes >> 20, vm->guest_mib);
    kmr_vm_configure(vm);
    vm->pair.demand.memory_mib =
        vm->guest_mib - vm->huge_mib +
        kmr_config_engine_mib(&vm->config, vm->guest_mib);
}

void kmr_node_load_set_memory(struct kmr_vm *vm, const struct kmr_domxml *dom)
{
    uint64_t bytes = kmr_domxml_memory_bytes(dom);

    /* If only some NUMA cells have huge pages, the running QEMU shows that. */
    set_memory(vm, bytes, kmr_domxml_has_huge_pages(dom) ? bytes : 0);
}

static void on_memory_size(const struct kmr_qmp_client_reply *reply, void *data)
{
    struct kmr_vm *vm = data;

    if (reply->err == 0) {
        set_memory(vm, kmr_qmp_parse_memory_bytes(reply->text),
                   (uint64_t)kmr_proc_status_kib(&vm->proc, "HugetlbPages:") *
                       1024);
    }
}

void kmr_node_load_query_memory(struct kmr_vm *vm)
{
    if (vm->guest_mib == 0 || vm->huge_mib != 0) {
        kmr_qemu_monitor_send(vm, KMR_QMP("query-memory-size-summary"),
                              on_memory_size);
    }
}
