/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_PAIR_STATUS_H
#define KMR_KEMARICTL_VM_PAIR_STATUS_H

/*
 * Interprets kemarid's reply to `status`. A pair is the entry for one VM in
 * that reply (docs/interfaces.md). All functions accept a NULL pair, and
 * return pointers that the reply owns.
 *
 * A pair is named for the VM's two QEMUs: the primary runs the guest, and the
 * standby receives its checkpoints. The VM is "protected" if the standby can
 * take over, "degraded" while it lacks one, and "holding" while the guest's
 * output is held back after the loss of the standby. A replica is one node's
 * copy of the disks.
 */

#include <stdbool.h>

#include <jansson.h>

/* These are the exit codes of Nagios-compatible monitoring plugins. */
enum kmr_ctl_verdict {
    KMR_CTL_OK = 0,
    KMR_CTL_WARNING = 1,  /* The VM runs, but lacks a usable standby. */
    KMR_CTL_CRITICAL = 2, /* The VM should serve clients, but does not. */
    KMR_CTL_UNKNOWN = 3,  /* A daemon that would know does not answer. */
};

/* Returns the pair of `vm` in the reply `status`, or NULL. */
const json_t *kmr_ctl_pair_status_find(const json_t *status, const char *vm);

/* Returns true if the pair is in `state`, for example "protected". */
bool kmr_ctl_pair_status_is(const json_t *pair, const char *state);

/* Also requires that the VM's nodes still report. */
bool kmr_ctl_pair_status_is_fresh(const json_t *pair, const char *state);

/* These return the state to show, which is "unknown" if stale, and why. */
const char *kmr_ctl_pair_status_state(const json_t *pair);
const char *kmr_ctl_pair_status_reason(const json_t *pair);

/* Returns the node that has `role` ("primary", "standby" or "spare"), or "". */
const char *kmr_ctl_pair_status_node(const json_t *pair, const char *role);

/* Returns the QEMU version of `role`, or "". */
const char *kmr_ctl_pair_status_qemu(const json_t *pair, const char *role);

/* Returns what keeps the VM from a spare that is up to date, or "". */
const char *kmr_ctl_pair_status_spare_reason(const json_t *pair);

/* Returns true if a permanent spare is wanted, and none follows the guest. */
bool kmr_ctl_pair_status_lacks_spare(const json_t *pair);

/* Returns true during a copy to a standby or a spare, which may take hours. */
bool kmr_ctl_pair_status_is_copying(const json_t *pair);

/* Returns why the stream uses TCP instead of SMC-R, or "". */
const char *kmr_ctl_pair_status_fallback(const json_t *pair);

/* Returns the state of the replicated disks, or NULL for shared storage. */
const json_t *kmr_ctl_pair_status_disks(const json_t *pair);

/*
 * Compares the pair's state with the one that Pacemaker intends. Differences
 * between replicas are ignored, because they have their own metrics.
 */
enum kmr_ctl_verdict kmr_ctl_pair_status_verdict(const json_t *pair);

/*
 * Returns true if the VM is down and its resource was deleted. kemarid keeps
 * the ownership record of such a VM, in case it is configured again.
 */
bool kmr_ctl_pair_status_is_deleted(const json_t *pair);

/* Returns true if any QEMU of the VM runs an outdated emulator. */
bool kmr_ctl_pair_status_is_outdated(const json_t *pair);

/* Returns the message about a fault of the guest's network, or "". */
const char *kmr_ctl_pair_status_network_fault(const json_t *pair);

/* Returns why the standby cannot use its storage, or "". */
const char *kmr_ctl_pair_status_standby_storage_fault(const json_t *pair);

/* Returns true if the guest's network is in `state` (KMR_NETWORK_STATES). */
bool kmr_ctl_pair_status_network_is(const json_t *pair, const char *state);

/* Returns true during the first probes, or until a bridge port forwards. */
bool kmr_ctl_pair_status_network_is_pending(const json_t *pair);

/* Returns the message about mismatches between the replicas, or "". */
const char *kmr_ctl_pair_status_mismatch(const json_t *pair);

/* Returns the progress of the online verification, from 0 to 100. */
int kmr_ctl_pair_status_verify_percent(const json_t *pair);

/* Returns the bytes that a resync could not read, on all disks. */
long long kmr_ctl_pair_status_unreadable_bytes(const json_t *pair);

/* Returns true if the VM, running or not, has sectors that no replica has. */
static inline bool kmr_ctl_pair_status_has_lost(const json_t *pair)
{
    const json_t *verify = json_object_get(pair, "verify");

    return json_integer_value(json_object_get(verify, "lost_bytes")) > 0;
}

/* Returns why the guest could run twice, or wait forever for fencing, or "". */
const char *kmr_ctl_pair_status_fencing_fault(const json_t *pair);

#endif
