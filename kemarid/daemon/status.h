/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_STATUS_H
#define KMR_DAEMON_STATUS_H

/*
 * This module collects each VM's status on this node, broadcasts it, and keeps
 * the latest status from every other node. Any node can therefore describe the
 * whole pair.
 */

#include <stdbool.h>

#include "core/network.h"
#include "core/ocf.h"
#include "core/wire.h"
#include "core/vm_state.h"
#include "daemon/vm.h"
#include "hypervisor/qmp.h"

/* The status is broadcast at this interval if nothing changes. */
#define KMR_STATUS_INTERVAL_MS KMR_PROGRESS_MS

/*
 * A view merges all nodes' reports on a VM. It points into itself and into the
 * VM, so it must not be copied, or kept beyond the current work item.
 */
struct kmr_status_view {
    enum kmr_vm_state state;
    /* This is the owner's report, else the standby's, else this node's. */
    const struct kmr_pair_status *best;
    const char *node;                      /* the owner's node, or "" */
    const struct kmr_pair_status *standby; /* NULL if there is no standby */
    const char *standby_node;              /* "" if there is no standby */
    const struct kmr_pair_status *spare; /* NULL unless its node reports one */
    const char *spare_node;
    const struct kmr_pair_status *source; /* of a post-copy, or NULL */
    struct kmr_pair_status local;         /* this node's report */
};

/* These statistics are not broadcast, so only the primary's node has them. */
struct kmr_status_stream {
    struct kmr_quantiles hold_us;
    uint64_t bytes;
    uint64_t mono_ms; /* when the engine reported them */
};

/* These create and destroy `vm->status`; see struct kmr_vm. */
void kmr_status_attach(struct kmr_vm *vm);
void kmr_status_detach(struct kmr_vm *vm);

/*
 * Stores the engine's status, and the speed of its stream's link or 0. The
 * owner logs an event for changed disks.
 */
void kmr_status_set_engine(struct kmr_vm *vm,
                           const struct kmr_qmp_status *status,
                           uint32_t link_mbit);

/* Returns false unless this node runs the guest, and it is protected. */
bool kmr_status_get_stream(const struct kmr_vm *vm,
                           struct kmr_status_stream *ret);

/* Stores the state of the guest's network, toward the peer and the spare. */
void kmr_status_set_network(struct kmr_vm *vm,
                            const struct kmr_network_report *report,
                            const struct kmr_network_report *spare_report);

/* Stores where the local spare listens for its feed. */
void kmr_status_set_spare_address(struct kmr_vm *vm, const char *address);

/*
 * Updates the progress of a synchronization, from the last engine status and
 * `migration`. Returns true if the memory or a disk has advanced.
 */
bool kmr_status_update_progress(struct kmr_vm *vm,
                                const struct kmr_qmp_migration *migration);

/* Forgets the progress of a synchronization that has ended. */
void kmr_status_reset_progress(struct kmr_vm *vm);

/* Notes a new stream's checkpoint period, with an event if it is fixed. */
void kmr_status_report_period(struct kmr_vm *vm);

/* Stores a copy of the report of group.members[member]. NULL deletes it. */
void kmr_status_set_member(struct kmr_vm *vm, unsigned member,
                           const struct kmr_pair_status *status);

/* Returns the last report of group.members[member] on the VM, or NULL. */
const struct kmr_pair_status *kmr_status_of_member(const struct kmr_vm *vm,
                                                   unsigned member);

/*
 * Returns the ID of the VM's resource, or "". A node on which Pacemaker never
 * runs the agent, such as a vote-only one, learns it from its peers.
 */
const char *kmr_status_resource(const struct kmr_vm *vm);

/* Returns the last report from the node of the instance `id`, or NULL. */
const struct kmr_pair_status *kmr_status_of_instance(const struct kmr_vm *vm,
                                                     const char *id);

/* Returns the state of the spare in an owner's report, or NULL without one. */
const char *kmr_status_spare_state(const struct kmr_spare_status *spare);

/* Merges the reports of all nodes that are online into `ret`. */
void kmr_status_get_view(struct kmr_vm *vm, struct kmr_status_view *ret);

/* Returns true, and why, if the standby is too sick for a planned move. */
bool kmr_status_refuses_move(const struct kmr_status_view *view, char *ret_text,
                             size_t size);

/* Compares the guest's network on the owner's and the standby's node. */
void kmr_status_evaluate_network(const struct kmr_vm *vm,
                                 const struct kmr_status_view *view,
                                 struct kmr_network_verdict *ret_verdict);

/* Broadcasts the status of all VMs now, and periodically from then on. */
void kmr_status_send(struct kmr_daemon *daemon);

/* Broadcasts the status within 5 ms, so that close changes share a message. */
void kmr_status_schedule(struct kmr_daemon *daemon);

#endif
