/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_NEEDS_GUEST_H
#define KMR_KEMARICTL_DOCTOR_NEEDS_GUEST_H

/* The checks of one VM's state. Their rows are in condition_table.c. */

#include "core/wait_kind.h"
#include "kemarictl/doctor/facts.h"

/* Returns true if the guest should run in the cluster, but does not. */
bool kmr_ctl_needs_guest_is_down(const struct kmr_ctl_facts *facts,
                                 const struct kmr_info_pair *pair);

/* Returns true if the guest runs, and kemarid is trying to protect it. */
bool kmr_ctl_needs_guest_seeks_standby(const struct kmr_info_pair *pair);

/* Returns true if the pair's reason is a wait of this kind. */
bool kmr_ctl_needs_guest_waits_for(const struct kmr_info_pair *pair,
                                   enum kmr_wait_kind kind);

/* Returns true if an unfinished adoption or release has the VM. */
bool kmr_ctl_needs_guest_is_in_transfer(const struct kmr_info_pair *pair);

/* Returns the unfinished operation of the VM (unfinished.h), or NULL. */
const json_t *kmr_ctl_needs_guest_operation(const struct kmr_info_pair *pair);

kmr_ctl_facts_vm_check kmr_ctl_needs_guest_majority;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_no_kept_replica;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_unique;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_inside;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_up;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_started;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_not_held;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_storage;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_no_fault;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_network;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_judged;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_qemu_exited;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_reported;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_awake;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_not_suspended;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_standby;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_standby_emulator;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_in_sync;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_standby_storage;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_standby_network;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_lan;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_probed_network;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_equal_replicas;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_no_critical_node;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_enabled;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_not_stopping;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_unthrottled;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_new_emulator;
kmr_ctl_facts_vm_check kmr_ctl_needs_guest_no_remark;

#endif
