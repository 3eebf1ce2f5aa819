/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Interprets the status that kemarid reports for a VM. */
#include "kemarictl/vm/pair_status.h"

#include <string.h>

#include "kemarictl/util/json.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/unfinished.h"

#define LONG_ROUND_MS 10000

const json_t *kmr_ctl_pair_status_find(const json_t *status, const char *vm)
{
    return kmr_ctl_json_find(json_object_get(status, "pairs"), "name", vm);
}

bool kmr_ctl_pair_status_is(const json_t *pair, const char *state)
{
    return kmr_ctl_json_is(pair, "state", state);
}

bool kmr_ctl_pair_status_is_fresh(const json_t *pair, const char *state)
{
    return kmr_ctl_pair_status_is(pair, state) &&
           !kmr_ctl_json_bool(pair, "stale");
}

const char *kmr_ctl_pair_status_state(const json_t *pair)
{
    return kmr_ctl_json_bool(pair, "stale") ? "unknown"
                                            : kmr_ctl_json_str(pair, "state");
}

/* kemarid does not know that an adoption or a release has that domain. */
static bool is_being_transferred(const json_t *pair)
{
    const json_t *operation;

    if (!*kmr_ctl_json_str(pair, "unmanaged_on") ||
        *kmr_ctl_pair_status_node(pair, "primary")) {
        return false;
    }
    operation = kmr_ctl_json_find(kmr_ctl_unfinished_cached(), "vm",
                                  kmr_ctl_json_str(pair, "name"));
    return kmr_ctl_json_is(operation, "operation", "adopt") ||
           kmr_ctl_json_is(operation, "operation", "release");
}

const char *kmr_ctl_pair_status_reason(const json_t *pair)
{
    const char *reason = kmr_ctl_json_str(pair, "reason");

    if (is_being_transferred(pair)) {
        return "plain libvirt has the guest until `kemarictl adopt` or "
               "`release` has finished";
    }
    if (!*reason && kmr_ctl_json_bool(pair, "stale")) {
        return "kemarid does not report from one of this VM's nodes";
    }
    return reason;
}

const char *kmr_ctl_pair_status_node(const json_t *pair, const char *role)
{
    return kmr_ctl_json_str(json_object_get(pair, role), "node");
}

const char *kmr_ctl_pair_status_qemu(const json_t *pair, const char *role)
{
    return kmr_ctl_json_str(json_object_get(pair, role), "qemu");
}

const json_t *kmr_ctl_pair_status_disks(const json_t *pair)
{
    const json_t *disks = json_object_get(pair, "replicated_disks");

    return json_is_object(disks) ? disks : NULL;
}

const char *kmr_ctl_pair_status_network_fault(const json_t *pair)
{
    return kmr_ctl_json_str(json_object_get(pair, "network"), "reason");
}

const char *kmr_ctl_pair_status_standby_storage_fault(const json_t *pair)
{
    return kmr_ctl_json_str(pair, "standby_storage_fault");
}

const char *kmr_ctl_pair_status_spare_reason(const json_t *pair)
{
    return kmr_ctl_json_str(json_object_get(pair, "spare_plan"), "reason");
}

bool kmr_ctl_pair_status_lacks_spare(const json_t *pair)
{
    return kmr_ctl_json_bool(json_object_get(pair, "spare_plan"),
                             "permanent") &&
           !kmr_ctl_json_is(json_object_get(pair, "spare"), "state",
                            "following");
}

bool kmr_ctl_pair_status_is_copying(const json_t *pair)
{
    const json_t *spare = json_object_get(pair, "spare");

    /* The rounds that follow the first one can be long, too. */
    return kmr_ctl_pair_status_is_fresh(pair, "syncing") ||
           kmr_ctl_json_is(spare, "state", "copying") ||
           (kmr_ctl_json_is(spare, "state", "following") &&
            kmr_ctl_json_int(spare, "lag_ms") > LONG_ROUND_MS);
}

const char *kmr_ctl_pair_status_fallback(const json_t *pair)
{
    return kmr_ctl_json_str(json_object_get(pair, "transport"), "fallback");
}

bool kmr_ctl_pair_status_network_is(const json_t *pair, const char *state)
{
    return kmr_ctl_json_is(json_object_get(pair, "network"), "state", state);
}

bool kmr_ctl_pair_status_network_is_pending(const json_t *pair)
{
    return kmr_ctl_pair_status_network_is(pair, "probing") ||
           kmr_ctl_pair_status_network_is(pair, "blocked");
}

const char *kmr_ctl_pair_status_fencing_fault(const json_t *pair)
{
    return kmr_ctl_json_str(pair, "unsafe_fencing");
}

enum kmr_ctl_verdict kmr_ctl_pair_status_verdict(const json_t *pair)
{
    enum kmr_ctl_target target = kmr_ctl_pacemaker_target(pair);

    /* Clients cannot reach a guest that is stopped, or has no network. */
    if (kmr_ctl_json_is(pair, "reason_code", "guest-fault") ||
        kmr_ctl_pair_status_network_is(pair, "primary-down")) {
        return KMR_CTL_CRITICAL;
    }
    if (kmr_ctl_json_is(pair, "reason_code", "storage")) {
        return KMR_CTL_CRITICAL;
    }
    if (kmr_ctl_json_is(pair, "reason_code", "guest-paused")) {
        return KMR_CTL_WARNING;
    }
    if (kmr_ctl_pair_status_is(pair, "protected")) {
        return *kmr_ctl_pair_status_network_fault(pair) ||
                       *kmr_ctl_pair_status_standby_storage_fault(pair) ||
                       *kmr_ctl_pair_status_fencing_fault(pair) ||
                       kmr_ctl_json_bool(pair, "stale")
                   ? KMR_CTL_WARNING
                   : KMR_CTL_OK;
    }
    /* Nothing is expected of a disabled or deleted resource. */
    if (target == KMR_CTL_TARGET_STOPPED ||
        kmr_ctl_pair_status_is_deleted(pair)) {
        return KMR_CTL_OK;
    }
    if (kmr_ctl_pair_status_is(pair, "stopped")) {
        /* Only Pacemaker knows whether the VM should be running. */
        return target == KMR_CTL_TARGET_UNKNOWN ? KMR_CTL_UNKNOWN
                                                : KMR_CTL_CRITICAL;
    }
    /* A "holding" guest has lost its standby, and its output is blocked. */
    if (kmr_ctl_pair_status_is(pair, "holding") ||
        kmr_ctl_pair_status_is(pair, "failed")) {
        return KMR_CTL_CRITICAL;
    }
    if (kmr_ctl_json_bool(pair, "stale") ||
        *kmr_ctl_pair_status_fencing_fault(pair)) {
        return KMR_CTL_WARNING;
    }
    /* The guest runs without a standby, as a non-promotable VM always does. */
    return target == KMR_CTL_TARGET_NONPROMOTABLE ? KMR_CTL_OK
                                                  : KMR_CTL_WARNING;
}

bool kmr_ctl_pair_status_is_deleted(const json_t *pair)
{
    /* To kemarid, the QEMU of a live release has ended unexpectedly. */
    return (kmr_ctl_pair_status_is(pair, "stopped") ||
            (kmr_ctl_pair_status_is(pair, "failed") &&
             !*kmr_ctl_pair_status_node(pair, "primary"))) &&
           kmr_ctl_pacemaker_target(pair) == KMR_CTL_TARGET_NONE;
}

bool kmr_ctl_pair_status_is_outdated(const json_t *pair)
{
    return kmr_ctl_json_bool(json_object_get(pair, "primary"), "outdated") ||
           kmr_ctl_json_bool(json_object_get(pair, "standby"), "outdated") ||
           kmr_ctl_json_bool(json_object_get(pair, "spare"), "outdated");
}

const char *kmr_ctl_pair_status_mismatch(const json_t *pair)
{
    return kmr_ctl_json_str(json_object_get(pair, "verify"), "mismatch");
}

int kmr_ctl_pair_status_verify_percent(const json_t *pair)
{
    const json_t *verify = json_object_get(pair, "verify");
    long long done = kmr_ctl_json_int(verify, "done");
    long long total = kmr_ctl_json_int(verify, "total");

    return done < 0 || done >= total
               ? 100
               : (int)(100.0 * (double)done / (double)total);
}

long long kmr_ctl_pair_status_unreadable_bytes(const json_t *pair)
{
    const json_t *disks =
        json_object_get(kmr_ctl_pair_status_disks(pair), "disks");
    const json_t *disk;
    unsigned long long bytes = 0;
    size_t i;

    json_array_foreach(disks, i, disk) {
        bytes += (unsigned long long)kmr_ctl_json_int(disk, "unreadable");
    }
    return (long long)bytes;
}
