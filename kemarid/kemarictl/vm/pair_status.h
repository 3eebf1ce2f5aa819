/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_PAIR_STATUS_H
#define KMR_KEMARICTL_VM_PAIR_STATUS_H

/*
 * Interprets kemarid's reply to `status`. A pair is the entry for one VM in
 * that reply (common/info_fields.h). The functions return pointers that the
 * reply owns.
 *
 * A pair is named for the VM's two QEMUs: the primary runs the guest, and the
 * standby receives its checkpoints. The VM is "protected" if the standby can
 * take over, "degraded" while it lacks one, and "holding" while the guest's
 * output is held back after the loss of the standby. A replica is one node's
 * copy of the disks.
 */

#include <libxml/tree.h>

#include "common/info.h"

/* These are the exit codes of Nagios-compatible monitoring plugins. */
enum kmr_ctl_verdict {
    KMR_CTL_OK = 0,
    KMR_CTL_WARNING = 1,  /* The VM runs, but lacks a usable standby. */
    KMR_CTL_CRITICAL = 2, /* The VM should serve clients, but does not. */
    KMR_CTL_UNKNOWN = 3,  /* A daemon that would know does not answer. */
};

/* These are the QEMUs that a VM can have. */
enum kmr_ctl_role { KMR_CTL_PRIMARY, KMR_CTL_STANDBY, KMR_CTL_SPARE };

/* Returns the pair of an unknown VM. It is empty, and not `present`. */
const struct kmr_info_pair *kmr_ctl_pair_status_none(void);

/* Returns the ID of the VM's resource, or else the VM's name as a guess. */
const char *kmr_ctl_pair_status_resource(const struct kmr_info_pair *pair);

/* Returns true if the pair is in `state`, for example "protected". */
bool kmr_ctl_pair_status_is(const struct kmr_info_pair *pair,
                            const char *state);

/* Also requires that the VM's nodes still report. */
bool kmr_ctl_pair_status_is_fresh(const struct kmr_info_pair *pair,
                                  const char *state);

/* These return the state to show, which is "unknown" if stale, and why. */
const char *kmr_ctl_pair_status_state(const struct kmr_info_pair *pair);
const char *kmr_ctl_pair_status_reason(const struct kmr_info_pair *pair);

/* Returns that reason, unless `config` knows that the VM is in a transfer. */
const char *kmr_ctl_pair_status_explain(const xmlNode *config,
                                        const struct kmr_info_pair *pair);

/* Returns the QEMU that has `role`, which need not be `present`. */
const struct kmr_info_instance *kmr_ctl_pair_status_qemu(
    const struct kmr_info_pair *pair, enum kmr_ctl_role role);

/* Returns "primary", "standby" or "spare". */
const char *kmr_ctl_pair_status_role_text(enum kmr_ctl_role role);

/* Returns true if the guest is off, but a killed QEMU cannot exit. */
bool kmr_ctl_pair_status_has_stuck_qemu(const struct kmr_info_pair *pair);

/* Returns true if a permanent spare is wanted, and none follows the guest. */
bool kmr_ctl_pair_status_lacks_spare(const struct kmr_info_pair *pair);

/* Returns true during a copy to a standby or a spare, which may take hours. */
bool kmr_ctl_pair_status_is_copying(const struct kmr_info_pair *pair);

/* These convert to and from "ok", "warning", "critical" and "unknown". */
const char *kmr_ctl_pair_status_verdict_text(enum kmr_ctl_verdict verdict);
enum kmr_ctl_verdict kmr_ctl_pair_status_verdict_parse(const char *text);

/*
 * Returns true if a takeover waits for fencing: nothing else keeps an old
 * primary from writing (R6), or the only other voter is lost with it.
 */
bool kmr_ctl_pair_status_needs_fencing(const struct kmr_info_pair *pair);

/* Returns true if any QEMU of the VM runs an outdated emulator. */
bool kmr_ctl_pair_status_is_outdated(const struct kmr_info_pair *pair);

/* Returns true if the guest's network is in `state` (KMR_NETWORK_STATES). */
bool kmr_ctl_pair_status_network_is(const struct kmr_info_pair *pair,
                                    const char *state);

/* Returns true during the first probes, or until a bridge port forwards. */
bool kmr_ctl_pair_status_network_is_pending(const struct kmr_info_pair *pair);

/* Returns the progress of the online verification, from 0 to 100. */
int kmr_ctl_pair_status_verify_percent(const struct kmr_info_pair *pair);

/* Returns the bytes that a resync could not read, on all disks. */
long long kmr_ctl_pair_status_unreadable_bytes(
    const struct kmr_info_pair *pair);

#include "kemarictl/vm/pacemaker.h"

struct kmr_ctl_domain;

/*
 * Returns a scratch text if the guest's data is in an image that the optional
 * `domain` does not name, and otherwise NULL.
 */
const char *kmr_ctl_pair_status_stray_disk(const struct kmr_info_pair *pair,
                                           const struct kmr_ctl_domain *domain);

#endif
