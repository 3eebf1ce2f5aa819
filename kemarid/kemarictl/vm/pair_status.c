/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Interprets the status that kemarid reports for a VM. */
#include "kemarictl/vm/pair_status.h"

#include <string.h>

#include "kemarictl/util/json.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/unfinished.h"

#define LONG_ROUND_MS 10000

const struct kmr_info_pair *kmr_ctl_pair_status_none(void)
{
    static struct kmr_info_pair none;

    if (!none.name) {
        none = kmr_info_pair_read(NULL, NULL);
    }
    return &none;
}

const char *kmr_ctl_pair_status_resource(const struct kmr_info_pair *pair)
{
    return *pair->resource ? pair->resource : pair->name;
}

bool kmr_ctl_pair_status_is(const struct kmr_info_pair *pair, const char *state)
{
    return g_str_equal(pair->state, state);
}

bool kmr_ctl_pair_status_is_fresh(const struct kmr_info_pair *pair,
                                  const char *state)
{
    return kmr_ctl_pair_status_is(pair, state) && !pair->stale;
}

const char *kmr_ctl_pair_status_state(const struct kmr_info_pair *pair)
{
    return pair->stale ? "unknown" : pair->state;
}

/* kemarid does not know that an adoption or a release has that domain. */
static bool is_being_transferred(const struct kmr_info_pair *pair)
{
    const json_t *operation;

    if (!*pair->unmanaged_on || *pair->primary.node) {
        return false;
    }
    operation =
        kmr_ctl_json_find(kmr_ctl_unfinished_cached(), "vm", pair->name);
    return kmr_ctl_json_is(operation, "operation", "adopt") ||
           kmr_ctl_json_is(operation, "operation", "release");
}

const char *kmr_ctl_pair_status_reason(const struct kmr_info_pair *pair)
{
    const char *reason = pair->reason;

    if (is_being_transferred(pair)) {
        return "plain libvirt has the guest until `kemarictl adopt` or "
               "`release` has finished";
    }
    if (!*reason && pair->stale) {
        return "kemarid does not report from one of this VM's nodes";
    }
    return reason;
}

const struct kmr_info_instance *kmr_ctl_pair_status_qemu(
    const struct kmr_info_pair *pair, enum kmr_ctl_role role)
{
    return role == KMR_CTL_PRIMARY   ? &pair->primary
           : role == KMR_CTL_STANDBY ? &pair->standby
                                     : &pair->spare;
}

const char *kmr_ctl_pair_status_role_text(enum kmr_ctl_role role)
{
    static const char *const texts[] = { "primary", "standby", "spare" };

    return texts[role];
}

bool kmr_ctl_pair_status_lacks_spare(const struct kmr_info_pair *pair)
{
    return pair->spare_plan.permanent &&
           !g_str_equal(pair->spare.state, "following");
}

bool kmr_ctl_pair_status_is_copying(const struct kmr_info_pair *pair)
{
    const struct kmr_info_instance *spare = &pair->spare;

    /* The rounds that follow the first one can be long, too. */
    return kmr_ctl_pair_status_is_fresh(pair, "syncing") ||
           g_str_equal(spare->state, "copying") ||
           (g_str_equal(spare->state, "following") &&
            spare->lag_ms > LONG_ROUND_MS);
}

bool kmr_ctl_pair_status_network_is(const struct kmr_info_pair *pair,
                                    const char *state)
{
    return g_str_equal(pair->network.state, state);
}

bool kmr_ctl_pair_status_network_is_pending(const struct kmr_info_pair *pair)
{
    return kmr_ctl_pair_status_network_is(pair, "probing") ||
           kmr_ctl_pair_status_network_is(pair, "blocked");
}

enum kmr_ctl_verdict kmr_ctl_pair_status_verdict(
    const struct kmr_info_pair *pair)
{
    enum kmr_ctl_target target = kmr_ctl_pacemaker_target(pair);

    /* Clients cannot reach a guest that is stopped, or has no network. */
    if (g_str_equal(pair->reason_code, "guest-fault") ||
        kmr_ctl_pair_status_network_is(pair, "primary-down")) {
        return KMR_CTL_CRITICAL;
    }
    if (g_str_equal(pair->reason_code, "storage")) {
        return KMR_CTL_CRITICAL;
    }
    if (g_str_equal(pair->reason_code, "guest-paused")) {
        return KMR_CTL_WARNING;
    }
    if (kmr_ctl_pair_status_is(pair, "protected")) {
        return *pair->network.reason || *pair->standby_storage_fault ||
                       *pair->unsafe_fencing || pair->stale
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
    if (pair->stale || *pair->unsafe_fencing) {
        return KMR_CTL_WARNING;
    }
    /* The guest runs without a standby, as a non-promotable VM always does. */
    return target == KMR_CTL_TARGET_NONPROMOTABLE ? KMR_CTL_OK
                                                  : KMR_CTL_WARNING;
}

bool kmr_ctl_pair_status_is_deleted(const struct kmr_info_pair *pair)
{
    /* To kemarid, the QEMU of a live release has ended unexpectedly. */
    return (kmr_ctl_pair_status_is(pair, "stopped") ||
            (kmr_ctl_pair_status_is(pair, "failed") && !*pair->primary.node)) &&
           kmr_ctl_pacemaker_target(pair) == KMR_CTL_TARGET_NONE;
}

bool kmr_ctl_pair_status_is_outdated(const struct kmr_info_pair *pair)
{
    return pair->primary.outdated || pair->standby.outdated ||
           pair->spare.outdated;
}

int kmr_ctl_pair_status_verify_percent(const struct kmr_info_pair *pair)
{
    long long done = pair->verify.done, total = pair->verify.total;

    return done < 0 || done >= total
               ? 100
               : (int)(100.0 * (double)done / (double)total);
}

long long kmr_ctl_pair_status_unreadable_bytes(const struct kmr_info_pair *pair)
{
    unsigned long long bytes = 0;

    KMR_INFO_EACH(disk, pair->replicated_disks.disks) {
        bytes += (unsigned long long)disk->unreadable;
    }
    return (long long)bytes;
}
