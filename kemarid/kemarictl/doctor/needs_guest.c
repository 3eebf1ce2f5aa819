/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Compares the state of a VM with the one that Pacemaker intends. */
#include "kemarictl/doctor/needs_guest.h"

#include "kemarictl/util/json.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/unfinished.h"

static bool has_code(const struct kmr_info_pair *pair, const char *code)
{
    return g_str_equal(pair->reason_code, code);
}

static bool is_booting(const struct kmr_info_pair *pair)
{
    return !pair->stale && g_str_equal(pair->primary.run_state, "prelaunch");
}

static bool has_no_guest(const struct kmr_info_pair *pair)
{
    return is_booting(pair) || kmr_ctl_pair_status_is(pair, "stopped") ||
           kmr_ctl_pair_status_is(pair, "failed");
}

/* Nothing is expected of a disabled or deleted resource. */
static bool is_wanted(const struct kmr_info_pair *pair)
{
    return kmr_ctl_pacemaker_target(pair) != KMR_CTL_TARGET_STOPPED &&
           !kmr_ctl_pair_status_is_deleted(pair);
}

/* kemarid's reasons have the form "CAUSE" or "CAUSE; ADVICE". */
static void relay(struct kmr_ctl_facts *facts, const char *reason,
                  const char *otherwise)
{
    g_auto(GStrv) parts = g_strsplit(*reason ? reason : otherwise, "; ", 2);

    KMR_CTL_UNMET(facts, .value = parts[0], .wanted = parts[1]);
}

/* Returns true if an earlier row for this VM has kemarid's reason. */
static bool has_shown_reason(const struct kmr_ctl_facts *facts,
                             const struct kmr_info_pair *pair)
{
    KMR_INFO_EACH(unmet, facts->unmet) {
        if (g_str_equal(unmet->vm, pair->name) && *unmet->cause &&
            g_str_has_prefix(pair->reason, unmet->cause)) {
            return true;
        }
    }
    return false;
}

bool kmr_ctl_needs_guest_waits_for(const struct kmr_info_pair *pair,
                                   enum kmr_wait_kind kind)
{
    return g_str_equal(pair->waits_for, kmr_wait_kind_text(kind));
}

static char *join(const char **nodes)
{
    return nodes ? g_strjoinv(" or ", (char **)nodes) : g_strdup("");
}

const json_t *kmr_ctl_needs_guest_operation(const struct kmr_info_pair *pair)
{
    return kmr_ctl_json_find(kmr_ctl_unfinished_cached(), "vm", pair->name);
}

bool kmr_ctl_needs_guest_is_in_transfer(const struct kmr_info_pair *pair)
{
    const json_t *operation = kmr_ctl_needs_guest_operation(pair);

    return kmr_ctl_json_is(operation, "operation", "adopt") ||
           kmr_ctl_json_is(operation, "operation", "release");
}

/* ---- A guest that does not serve its clients ---- */

/*
 * kemarid waits for a proof that the primary is dead. But the clients have lost
 * a guest whose node has left a cluster with quorum, and that has no standby.
 */
static bool has_lost_its_node(const struct kmr_ctl_facts *facts,
                              const struct kmr_info_pair *pair)
{
    const struct kmr_info_member *member =
        kmr_ctl_facts_member(facts, pair->owner);

    return pair->stale && facts->status->quorate && *pair->owner &&
           !pair->primary.present &&
           !kmr_ctl_pair_status_is(pair, "protected") &&
           (!member || !member->corosync);
}

bool kmr_ctl_needs_guest_is_down(const struct kmr_ctl_facts *facts,
                                 const struct kmr_info_pair *pair)
{
    const json_t *operation = kmr_ctl_needs_guest_operation(pair);

    if (*pair->primary.node && !is_booting(pair)) {
        return false;
    }
    /* The operation may have disabled the resource. */
    if (operation && !kmr_ctl_json_bool(operation, "running") &&
        has_no_guest(pair)) {
        return true;
    }
    if (kmr_ctl_pair_status_is(pair, "stopped") &&
        kmr_ctl_pacemaker_target(pair) == KMR_CTL_TARGET_UNKNOWN) {
        return false;
    }
    return (has_no_guest(pair) || has_lost_its_node(facts, pair)) &&
           is_wanted(pair);
}

void kmr_ctl_needs_guest_unique(struct kmr_ctl_facts *facts,
                                const struct kmr_info_pair *pair)
{
    if (*pair->unmanaged_on && *pair->primary.node &&
        !kmr_ctl_needs_guest_is_in_transfer(pair)) {
        KMR_CTL_UNMET(facts, .name = pair->unmanaged_on);
    }
}

void kmr_ctl_needs_guest_inside(struct kmr_ctl_facts *facts,
                                const struct kmr_info_pair *pair)
{
    if (kmr_ctl_needs_guest_is_down(facts, pair) &&
        kmr_ctl_needs_guest_is_in_transfer(pair)) {
        KMR_CTL_UNMET(facts, .name = pair->unmanaged_on);
    }
}

static bool is_new(const struct kmr_info_pair *pair)
{
    return !pair->present && !kmr_ctl_needs_guest_operation(pair);
}

void kmr_ctl_needs_guest_started(struct kmr_ctl_facts *facts,
                                 const struct kmr_info_pair *pair)
{
    if (is_new(pair) && kmr_ctl_needs_guest_is_down(facts, pair)) {
        KMR_CTL_UNMET(facts, .name = pair->name);
    }
}

/* Any other reason only names the last action of Pacemaker on this node. */
void kmr_ctl_needs_guest_up(struct kmr_ctl_facts *facts,
                            const struct kmr_info_pair *pair)
{
    if (kmr_ctl_needs_guest_is_down(facts, pair) && !is_new(pair) &&
        !kmr_ctl_needs_guest_is_in_transfer(pair)) {
        bool waits = is_booting(pair) || has_code(pair, "blocked");

        relay(facts,
              waits && !has_shown_reason(facts, pair) ? pair->reason : "",
              waits ? "its boot waits" : "Pacemaker has not booted it");
    }
}

static bool has_disk_fault(const struct kmr_info_pair *pair)
{
    return has_code(pair, "storage") ||
           (has_code(pair, "guest-fault") &&
            g_str_equal(pair->primary.run_state, "io-error"));
}

static bool is_stalled(const struct kmr_info_pair *pair)
{
    return has_code(pair, "storage") || has_code(pair, "guest-fault");
}

void kmr_ctl_needs_guest_not_held(struct kmr_ctl_facts *facts,
                                  const struct kmr_info_pair *pair)
{
    if (kmr_ctl_pair_status_is(pair, "holding") && is_wanted(pair)) {
        relay(facts,
              is_stalled(pair) || has_shown_reason(facts, pair) ? ""
                                                                : pair->reason,
              "the roles are changing");
    }
}

/* Of two voters, one may decide alone once the other is fenced. */
void kmr_ctl_needs_guest_majority(struct kmr_ctl_facts *facts,
                                  const struct kmr_info_pair *pair)
{
    size_t voters = kmr_info_count(pair->voters);
    g_autofree char *missing = join(pair->missing_voters);

    if (kmr_ctl_pair_status_is(pair, "holding") && voters > 2 &&
        !kmr_ctl_needs_guest_waits_for(pair, KMR_WAIT_VOTES) &&
        2 * kmr_info_count(pair->missing_voters) >= voters) {
        KMR_CTL_UNMET(facts, .name = missing,
                      .at = pair->primary.present ? pair->primary.node
                                                  : pair->standby.node);
    }
}

void kmr_ctl_needs_guest_storage(struct kmr_ctl_facts *facts,
                                 const struct kmr_info_pair *pair)
{
    if (has_disk_fault(pair)) {
        relay(facts, pair->reason, "its storage fails");
    }
}

void kmr_ctl_needs_guest_no_fault(struct kmr_ctl_facts *facts,
                                  const struct kmr_info_pair *pair)
{
    if (is_stalled(pair) && !has_disk_fault(pair)) {
        relay(facts, pair->reason, "a fault has stopped it");
    }
}

void kmr_ctl_needs_guest_network(struct kmr_ctl_facts *facts,
                                 const struct kmr_info_pair *pair)
{
    if (kmr_ctl_pair_status_network_is(pair, "primary-down")) {
        relay(facts, pair->network.reason, "the guest has no network");
    }
}

void kmr_ctl_needs_guest_judged(struct kmr_ctl_facts *facts,
                                const struct kmr_info_pair *pair)
{
    if (kmr_ctl_pair_status_is(pair, "stopped") &&
        kmr_ctl_pacemaker_target(pair) == KMR_CTL_TARGET_UNKNOWN) {
        KMR_CTL_UNMET(facts, .name = pair->name);
    }
}

void kmr_ctl_needs_guest_qemu_exited(struct kmr_ctl_facts *facts,
                                     const struct kmr_info_pair *pair)
{
    if (kmr_ctl_pair_status_has_stuck_qemu(pair)) {
        relay(facts, pair->reason, "");
    }
}

/* ---- A guest that lacks protection ---- */

static bool is_responsive(const struct kmr_ctl_facts *facts, const char *node)
{
    const struct kmr_info_member *member = kmr_ctl_facts_member(facts, node);

    return member && member->responsive;
}

void kmr_ctl_needs_guest_reported(struct kmr_ctl_facts *facts,
                                  const struct kmr_info_pair *pair)
{
    if (pair->stale && !kmr_ctl_needs_guest_is_down(facts, pair) &&
        (is_wanted(pair) || kmr_ctl_pair_status_is(pair, "protected"))) {
        KMR_CTL_UNMET(facts,
                      .name = *pair->owner && !is_responsive(facts, pair->owner)
                                  ? pair->owner
                                  : "one of this VM's nodes");
    }
}

void kmr_ctl_needs_guest_awake(struct kmr_ctl_facts *facts,
                               const struct kmr_info_pair *pair)
{
    bool sleeps = g_str_equal(pair->primary.run_state, "suspended");

    if (has_code(pair, "guest-paused")) {
        KMR_CTL_UNMET(facts, .name = pair->primary.node,
                      .value = sleeps ? "sleeps (suspend to RAM)" : "is paused",
                      .wanted = sleeps ? "dompmwakeup" : "resume");
    }
}

/* A non-promotable VM always runs without a standby. */
static bool lacks_standby(const struct kmr_info_pair *pair)
{
    enum kmr_ctl_target target;

    if (pair->stale || has_no_guest(pair) ||
        kmr_ctl_pair_status_is(pair, "protected") ||
        kmr_ctl_pair_status_is(pair, "holding")) {
        return false;
    }
    target = kmr_ctl_pacemaker_target(pair);
    return target != KMR_CTL_TARGET_STOPPED &&
           target != KMR_CTL_TARGET_NONPROMOTABLE;
}

bool kmr_ctl_needs_guest_seeks_standby(const struct kmr_info_pair *pair)
{
    return lacks_standby(pair) && pair->suspended_s == 0;
}

void kmr_ctl_needs_guest_not_suspended(struct kmr_ctl_facts *facts,
                                       const struct kmr_info_pair *pair)
{
    g_autofree char *minutes =
        g_strdup_printf("%lld", (pair->suspended_s + 59) / 60);

    if (lacks_standby(pair) && pair->suspended_s != 0) {
        KMR_CTL_UNMET(facts, .value = minutes);
    }
}

/* Another row has the reason of a guest that does not run. */
static const char *standby_reason(const struct kmr_ctl_facts *facts,
                                  const struct kmr_info_pair *pair)
{
    return is_stalled(pair) || has_code(pair, "guest-paused") ||
                   *pair->unmanaged_on || has_shown_reason(facts, pair)
               ? ""
               : pair->reason;
}

void kmr_ctl_needs_guest_standby(struct kmr_ctl_facts *facts,
                                 const struct kmr_info_pair *pair)
{
    if (kmr_ctl_needs_guest_seeks_standby(pair) &&
        !kmr_ctl_pair_status_is(pair, "syncing")) {
        relay(facts, standby_reason(facts, pair), "it has no standby");
    }
}

/* The reason is that of either QEMU, whichever has reported first. */
void kmr_ctl_needs_guest_standby_emulator(struct kmr_ctl_facts *facts,
                                          const struct kmr_info_pair *pair)
{
    g_auto(GStrv) parts = NULL;

    if (!kmr_ctl_needs_guest_seeks_standby(pair)) {
        return;
    }
    parts = g_regex_split_simple(
        "^standby on ([^:]+): .*(?:has an old emulator|the peer speaks "
        "versions .* not 26)",
        pair->reason, 0, 0);
    if (g_strv_length(parts) > 1) {
        KMR_CTL_UNMET(facts, .name = parts[1]);
    }
}

void kmr_ctl_needs_guest_in_sync(struct kmr_ctl_facts *facts,
                                 const struct kmr_info_pair *pair)
{
    if (kmr_ctl_needs_guest_seeks_standby(pair) &&
        kmr_ctl_pair_status_is(pair, "syncing")) {
        relay(facts, standby_reason(facts, pair),
              "the standby is not in sync yet");
    }
}

void kmr_ctl_needs_guest_standby_storage(struct kmr_ctl_facts *facts,
                                         const struct kmr_info_pair *pair)
{
    if (kmr_ctl_pair_status_is(pair, "protected") &&
        *pair->standby_storage_fault) {
        relay(facts, pair->standby_storage_fault, "");
    }
}

static bool has_network_fault(const struct kmr_info_pair *pair)
{
    return *pair->network.reason &&
           !kmr_ctl_pair_status_network_is(pair, "primary-down") &&
           !kmr_ctl_pair_status_network_is(pair, "unchecked") &&
           (kmr_ctl_pair_status_is(pair, "protected") || lacks_standby(pair));
}

void kmr_ctl_needs_guest_standby_network(struct kmr_ctl_facts *facts,
                                         const struct kmr_info_pair *pair)
{
    if (has_network_fault(pair) &&
        !kmr_ctl_pair_status_network_is(pair, "host-only")) {
        relay(facts, pair->network.reason, "");
    }
}

void kmr_ctl_needs_guest_lan(struct kmr_ctl_facts *facts,
                             const struct kmr_info_pair *pair)
{
    if (has_network_fault(pair) &&
        kmr_ctl_pair_status_network_is(pair, "host-only")) {
        relay(facts, pair->network.reason, "");
    }
}

void kmr_ctl_needs_guest_probed_network(struct kmr_ctl_facts *facts,
                                        const struct kmr_info_pair *pair)
{
    if (kmr_ctl_pair_status_is(pair, "protected") && *pair->network.reason &&
        kmr_ctl_pair_status_network_is(pair, "unchecked")) {
        relay(facts, pair->network.reason, "");
    }
}

/* ---- Risks ---- */

void kmr_ctl_needs_guest_no_kept_replica(struct kmr_ctl_facts *facts,
                                         const struct kmr_info_pair *pair)
{
    KMR_INFO_EACH(replica, pair->replicated_disks.replicas) {
        if (replica->kept) {
            KMR_CTL_UNMET(facts, .name = replica->node);
        }
    }
}

void kmr_ctl_needs_guest_equal_replicas(struct kmr_ctl_facts *facts,
                                        const struct kmr_info_pair *pair)
{
    if (*pair->verify.mismatch ||
        kmr_ctl_pair_status_unreadable_bytes(pair) > 0) {
        relay(facts, pair->verify.mismatch, "some sectors are UNREADABLE");
    }
}

void kmr_ctl_needs_guest_no_critical_node(struct kmr_ctl_facts *facts,
                                          const struct kmr_info_pair *pair)
{
    g_autofree char *critical = join(pair->critical_nodes);
    g_autofree char *missing = join(pair->missing_voters);
    g_autofree char *why = g_strconcat("; no vote from ", missing, NULL);

    if (*critical) {
        KMR_CTL_UNMET(facts, .name = critical, .value = *missing ? why : "");
    }
}

/* ---- Remarks ---- */

void kmr_ctl_needs_guest_enabled(struct kmr_ctl_facts *facts,
                                 const struct kmr_info_pair *pair)
{
    if (has_no_guest(pair) && !kmr_ctl_needs_guest_operation(pair) &&
        kmr_ctl_pacemaker_target(pair) == KMR_CTL_TARGET_STOPPED) {
        KMR_CTL_UNMET(facts, .name = pair->name);
    }
}

void kmr_ctl_needs_guest_not_stopping(struct kmr_ctl_facts *facts,
                                      const struct kmr_info_pair *pair)
{
    if (*pair->primary.node && !has_no_guest(pair) &&
        !kmr_ctl_needs_guest_operation(pair) &&
        kmr_ctl_pacemaker_target(pair) == KMR_CTL_TARGET_STOPPED) {
        KMR_CTL_UNMET(facts, .name = pair->name);
    }
}

static char *overload_cause(const struct kmr_info_pair *pair)
{
    const struct kmr_info_bottleneck *limit = &pair->bottleneck;
    GString *text = g_string_new(NULL);

    if (pair->shadows_exceeded) {
        g_string_printf(text,
                        "it writes more new memory than its %lld MiB of "
                        "shadows hold, so whole pages are sent",
                        pair->shadows_mib);
    } else {
        g_string_assign(text, "it writes faster than it can be replicated");
    }
    if (limit->present) {
        g_string_append_printf(text, ", and the limit is %s", limit->text);
    }
    return g_string_free(text, false);
}

static const char *overload_action(const struct kmr_info_pair *pair)
{
    if (g_strcmp0(pair->bottleneck.cause, "disk") == 0) {
        return "give the standby a faster disk";
    }
    return g_strcmp0(pair->bottleneck.cause, "memory") == 0
               ? "leave more CPU time free on both hosts"
               : "use a faster replication link";
}

void kmr_ctl_needs_guest_unthrottled(struct kmr_ctl_facts *facts,
                                     const struct kmr_info_pair *pair)
{
    g_autofree char *percent = g_strdup_printf("%lld", pair->throttle);
    g_autofree char *cause = overload_cause(pair);

    if (pair->throttle > 0) {
        KMR_CTL_UNMET(facts, .value = percent, .name = cause,
                      .wanted = overload_action(pair));
    }
}

void kmr_ctl_needs_guest_new_emulator(struct kmr_ctl_facts *facts,
                                      const struct kmr_info_pair *pair)
{
    if (kmr_ctl_pair_status_is_outdated(pair)) {
        KMR_CTL_UNMET(facts, .name = pair->name);
    }
}

/* Returns true if a row for this VM has the reason, or replaces it. */
static bool is_explained(const struct kmr_ctl_facts *facts,
                         const struct kmr_info_pair *pair)
{
    return has_shown_reason(facts, pair) || *pair->unmanaged_on ||
           pair->suspended_s != 0 || has_code(pair, "guest-paused") ||
           kmr_ctl_needs_guest_is_down(facts, pair);
}

void kmr_ctl_needs_guest_no_remark(struct kmr_ctl_facts *facts,
                                   const struct kmr_info_pair *pair)
{
    if (*pair->reason && (pair->primary.present || has_code(pair, "blocked")) &&
        !is_explained(facts, pair)) {
        relay(facts, pair->reason, "");
    }
}
