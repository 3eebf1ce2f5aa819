/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_NODE_LOAD_H
#define KMR_DAEMON_NODE_LOAD_H

/*
 * This module measures the node's load (core/load.h), and describes its VMs to
 * the queue of synchronizations (core/sync_queue.h).
 */

#include "core/sync_queue.h"
#include "daemon/vm.h"
#include "hypervisor/domxml.h"

/* Returns the queue, which is valid during the current work item. */
struct kmr_sync_queue kmr_node_load_queue(const struct kmr_daemon *daemon);

/* Returns the current load of this node. */
struct kmr_load kmr_node_load_get(const struct kmr_daemon *daemon);

/* Returns the VM's current share of sync_rate_mib_s, at least 1. */
uint32_t kmr_node_load_rate_mib_s(const struct kmr_vm *vm);

/* Gives a synchronizing QEMU that share, unless `*rate_mib_s` equals it. */
void kmr_node_load_update_rate(struct kmr_vm *vm, uint32_t *rate_mib_s);

/* Derives the VM's settings, and the memory that its QEMU needs. */
void kmr_node_load_set_memory(struct kmr_vm *vm, const struct kmr_domxml *dom);

/* Asks QEMU for the guest's memory if it is unknown, as after an adoption, or
 * if it has huge pages. */
void kmr_node_load_query_memory(struct kmr_vm *vm);

/* Tells the VM's state machine whether this host has idle CPUs. */
void kmr_node_load_measure_cpus(struct kmr_vm *vm);

#endif
