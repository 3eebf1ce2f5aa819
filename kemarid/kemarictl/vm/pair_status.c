/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Interprets the status that kemarid reports for a VM. */
#include "kemarictl/vm/pair_status.h"

#include "kemarictl/disk/domain.h"
#include "kemarictl/util/scratch.h"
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
const char *kmr_ctl_pair_status_explain(const xmlNode *config,
                                        const struct kmr_info_pair *pair)
{
    if (*pair->unmanaged_on && !*pair->primary.node &&
        kmr_ctl_unfinished_kind_of(config, pair->name) ==
            KMR_CTL_UNFINISHED_TRANSFER) {
        return "plain libvirt has the guest until `kemarictl adopt` or "
               "`release` has finished";
    }
    return kmr_ctl_pair_status_reason(pair);
}

const char *kmr_ctl_pair_status_reason(const struct kmr_info_pair *pair)
{
    const char *reason = pair->reason;

    if (!*reason && pair->stale) {
        return "kemarid does not report from one of this VM's nodes";
    }
    return reason;
}

const struct kmr_info_instance *kmr_ctl_pair_status_qemu(
    const struct kmr_info_pair *pair, enum kmr_ctl_role role)
{
    if (role == KMR_CTL_PRIMARY) {
        return &pair->primary;
    }
    return role == KMR_CTL_STANDBY ? &pair->standby : &pair->spare;
}

const char *kmr_ctl_pair_status_role_text(enum kmr_ctl_role role)
{
    static const char *const texts[] = { "primary", "standby", "spare" };

    return texts[role];
}

bool kmr_ctl_pair_status_has_stuck_qemu(const struct kmr_info_pair *pair)
{
    return kmr_ctl_pair_status_is(pair, "stopped") &&
           g_str_equal(pair->reason_code, "standby-storage");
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

static const char *const verdicts[] = { "ok", "warning", "critical",
                                        "unknown" };

const char *kmr_ctl_pair_status_verdict_text(enum kmr_ctl_verdict verdict)
{
    return verdicts[verdict];
}

enum kmr_ctl_verdict kmr_ctl_pair_status_verdict_parse(const char *text)
{
    unsigned verdict = KMR_CTL_OK;

    while (verdict < KMR_CTL_UNKNOWN && !g_str_equal(text, verdicts[verdict])) {
        verdict++;
    }
    return (enum kmr_ctl_verdict)verdict;
}

bool kmr_ctl_pair_status_needs_fencing(const struct kmr_info_pair *pair)
{
    return (!pair->replicated_disks.present && !pair->reserved) ||
           kmr_info_count(pair->voters) == 2;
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

const char *kmr_ctl_pair_status_stray_disk(const struct kmr_info_pair *pair,
                                           const struct kmr_ctl_domain *domain)
{
    KMR_INFO_EACH(stray, pair->redefined_disks) {
        auto disk = domain ? kmr_ctl_domain_disk(domain, stray->disk) : NULL;

        /* The status may be seconds older than the definition. */
        if (!disk || g_strcmp0(disk->path, stray->current) != 0) {
            return kmr_ctl_text("the data of its disk %s is in %s, which its "
                                "definition does not name; put that back "
                                "with: kemarictl edit %s",
                                stray->disk, stray->current, pair->name);
        }
    }
    return NULL;
}
