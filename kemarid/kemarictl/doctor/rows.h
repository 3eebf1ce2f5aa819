/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_ROWS_H
#define KMR_KEMARICTL_DOCTOR_ROWS_H

/*
 * The lists of conditions for order.c, and what their checks share.
 *
 * Each file rows_*.c has checks, and below them a list of rows (condition.h).
 * KMR_CTL_UNMET() reports a case of the row whose check runs, or of the later
 * row that `.row` names. Its other arguments fill in the words in braces in
 * that row's texts, so each row decides what `.name`, `.value` and `.wanted`
 * mean.
 *
 * The comment above a row is its line in docs/preconditions.md, and may
 * continue that of the row before. For a precondition (order.c), it says what
 * has to hold. For any other row, it says what was found.
 *
 * A `pair` is kemarid's status of one VM, and kemarictl.schema.json explains
 * its members. A missing text is "". So `*pair->primary.node` is true if the
 * guest has a QEMU.
 */

#include "core/wait_kind.h"
#include "kemarictl/doctor/condition.h"

extern const struct kmr_ctl_condition kmr_ctl_rows_local[], kmr_ctl_rows_sbd[],
    kmr_ctl_rows_fencing[], kmr_ctl_rows_pacemaker[], kmr_ctl_rows_quorum[],
    kmr_ctl_rows_peers[], kmr_ctl_rows_nodes[], kmr_ctl_rows_hosts[],
    kmr_ctl_rows_next_host[], kmr_ctl_rows_operations[], kmr_ctl_rows_data[],
    kmr_ctl_rows_boot[], kmr_ctl_rows_waits[], kmr_ctl_rows_guest[],
    kmr_ctl_rows_protection[], kmr_ctl_rows_remarks[], kmr_ctl_rows_services[],
    kmr_ctl_rows_resources[], kmr_ctl_rows_system[], kmr_ctl_rows_mtu[],
    kmr_ctl_rows_hypervisor[], kmr_ctl_rows_storage[], kmr_ctl_rows_network[],
    kmr_ctl_rows_reports[];

/*
 * Returns true if Pacemaker relies on the watchdog of `node`, or any for NULL.
 */
bool kmr_ctl_rows_sbd_is_used(const struct kmr_ctl_facts *facts,
                              const char *node);

/* Returns the seconds after which Pacemaker takes this node for reset, or 0. */
long kmr_ctl_rows_sbd_watchdog_s(const struct kmr_ctl_facts *facts);

/* This check reports what a survey lacks of the kind `arg.text`. */
void kmr_ctl_rows_hosts_check_lacks(struct kmr_ctl_facts *facts,
                                    const struct kmr_ctl_node_facts *node);

/* This one reports a next host that the VM's nodes cannot reach. */
void kmr_ctl_rows_next_host_check_ports(struct kmr_ctl_facts *facts,
                                        const struct kmr_ctl_vm_facts *vm);

/* Returns the first finding that keeps `vm` off `node`, or NULL. */
const struct kmr_info_unmet *kmr_ctl_rows_next_host_obstacle(
    const struct kmr_ctl_facts *facts, const char *node, const char *vm);

/*
 * Reports a case that repeats the node, the cause and the action of `obstacle`,
 * as {name}, {value} and {wanted}. Does nothing for NULL.
 */
void kmr_ctl_rows_next_host_blame(struct kmr_ctl_facts *facts,
                                  const struct kmr_info_unmet *obstacle);

/*
 * This check reports a host that would have the memory for a standby, if guests
 * and programs outside Kemari did not use it.
 */
void kmr_ctl_rows_next_host_check_others(struct kmr_ctl_facts *facts,
                                         const struct kmr_ctl_vm_facts *vm);

/* Returns true if the pair's reason is a wait of this kind. */
bool kmr_ctl_rows_waits_for(const struct kmr_info_pair *pair,
                            enum kmr_wait_kind kind);

/* Returns true if a fault of its own node has stopped the guest. */
bool kmr_ctl_rows_guest_is_stalled(const struct kmr_info_pair *pair);

/* Returns true if an earlier finding for `vm` already quotes its `reason`. */
bool kmr_ctl_rows_guest_has_reason(const struct kmr_ctl_facts *facts,
                                   const struct kmr_ctl_vm_facts *vm);

#endif
