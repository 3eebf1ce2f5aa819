/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Decides whether a node can be drained, and at what risk. The guard (judge.h)
 * checks the standbys that the guests move to, and the other resources. See
 * drain.h.
 *
 * A VM stays protected during its move only if it can have a spare, a third
 * QEMU that becomes its next standby. `spare_plan` is kemarid's forecast for
 * that, with the obstacles of core/spare_state.h.
 */
#include <errno.h>

#include "kemarictl/operate/drain.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"

bool kmr_ctl_drain_uses(const struct kmr_info_pair *pair, const char *node)
{
    return g_str_equal(pair->primary.node, node) ||
           g_str_equal(pair->standby.node, node);
}

bool kmr_ctl_drain_is_unsettled(const struct kmr_info_pair *pair)
{
    return pair->stale || kmr_ctl_pair_status_is(pair, "holding") ||
           kmr_ctl_pair_status_is(pair, "migrating");
}

/* ---- Obstacles ---- */

static bool is_in_service(const struct kmr_ctl_cluster *cluster,
                          const char *node)
{
    return g_str_equal(kmr_ctl_pacemaker_node_state(cluster, node), "online") &&
           !kmr_ctl_pacemaker_is_down(cluster, node);
}

/* Returns why a VM forbids the drain of `node`, or NULL. */
static const char *find_obstacle(const struct kmr_ctl_cluster *cluster,
                                 const struct kmr_info_pair *pair,
                                 const char *node)
{
    if (kmr_ctl_drain_is_unsettled(pair)) {
        return "may still need this node; see kemarictl status";
    }
    if (g_str_equal(pair->standby.node, node) &&
        !is_in_service(cluster, pair->primary.node)) {
        return "runs on a node that is out of service, and needs this one";
    }
    if (!g_str_equal(pair->primary.node, node)) {
        return NULL;
    }
    if (kmr_ctl_pacemaker_target_of(cluster, pair) ==
        KMR_CTL_TARGET_NONPROMOTABLE) {
        return "is non-promotable, and might reboot; move its resource first";
    }
    if (!kmr_ctl_pair_status_is(pair, "protected")) {
        return "is not protected; wait for that with kemarictl protect";
    }
    if (!is_in_service(cluster, pair->standby.node)) {
        return "has its standby on a node that is out of service";
    }
    return NULL;
}

kmr_err kmr_ctl_drain_check(const struct kmr_ctl_cluster *cluster,
                            const char *node)
{
    struct kmr_ctl_unfinished unfinished = kmr_ctl_unfinished_on(cluster, node);
    const char *lines = "";

    /* An unfinished operation may have to boot its VM on `node`. */
    if (unfinished.kind) {
        g_autofree char *text = kmr_ctl_unfinished_describe(&unfinished);

        return kmr_ctl_fail(-EBUSY, "%s cannot be drained now: %s", node, text);
    }
    if (g_str_equal(kmr_ctl_pacemaker_node_state(cluster, node),
                    "maintenance")) {
        auto why = kmr_ctl_pacemaker_explain_maintenance(cluster, node);

        return kmr_ctl_fail(-EBUSY,
                            "Pacemaker moves nothing while %s; first run: %s",
                            why.cause, why.command);
    }
    KMR_INFO_EACH(pair, cluster->status->pairs) {
        const char *obstacle = find_obstacle(cluster, pair, node);

        if (obstacle) {
            lines = kmr_ctl_text("%s\n%s %s", lines, pair->name, obstacle);
        }
    }
    if (*lines) {
        return kmr_ctl_fail(-EBUSY, "%s cannot be drained now:%s", node, lines);
    }
    return 0;
}

/* ---- Risks ---- */

static void add_risk(struct kmr_ctl_plan *plan, const char *node,
                     const char *vm, const char *text)
{
    KMR_CTL_PLAN(plan, KMR_CTL_RISK, .vm = vm, .text = text,
                 .option = KMR_CTL_DRAIN_ACCEPT,
                 .refusal = kmr_ctl_text(
                     "%s stays in service; to accept the time without "
                     "protection, run: kemarictl drain %s %s",
                     node, node, KMR_CTL_DRAIN_ACCEPT));
}

static bool has_spare_obstacle(const struct kmr_info_pair *pair,
                               const char *obstacle)
{
    return g_str_equal(pair->spare_plan.obstacle, obstacle);
}

/* `gap_ms` is the expected time without a standby, or 0 if it is unknown. */
static const char *describe_gap(long long gap_ms)
{
    long long gap_s = (gap_ms + 999) / 1000;

    if (gap_s == 0) {
        return "during a full copy";
    }
    return gap_s > 120 ? kmr_ctl_text("for about %lld min", gap_s / 60)
                       : kmr_ctl_text("for about %lld s", gap_s);
}

void kmr_ctl_drain_plan_exposure(const struct kmr_info_pair *pair,
                                 const char *node, struct kmr_ctl_plan *plan)
{
    const char *span = describe_gap(pair->spare_plan.gap_ms);

    if (has_spare_obstacle(pair, "no-node") ||
        has_spare_obstacle(pair, "failed")) {
        span = kmr_ctl_text(
            "until %s is back or another node can take it, and then %s", node,
            span);
    }
    add_risk(plan, node, pair->name,
             kmr_ctl_text("%s would be UNPROTECTED %s: %s", pair->name, span,
                          pair->spare_plan.reason));
}

/* Returns true if the VM is stopped, and only `node` could boot it. */
static bool is_stranded(const struct kmr_info_pair *pair, const char *node)
{
    const struct kmr_info_replicated_disks *disks = &pair->replicated_disks;

    KMR_INFO_EACH(other, disks->current) {
        auto replica = KMR_INFO_FIND(disks->replicas, node, other);

        if (!g_str_equal(other, node) && replica && replica->intact) {
            return false;
        }
    }
    return !*pair->primary.node && kmr_info_contains(disks->current, node);
}

static bool has_line(const struct kmr_ctl_plan *plan, const char *text)
{
    KMR_INFO_EACH(effect, plan->effects) {
        if (g_strcmp0(effect->text, text) == 0) {
            return true;
        }
    }
    return false;
}

void kmr_ctl_drain_plan_stranded(const struct kmr_info_status *status,
                                 const char *node,
                                 const struct kmr_ctl_plan *accepted,
                                 struct kmr_ctl_plan *plan)
{
    KMR_INFO_EACH(pair, status->pairs) {
        const char *text = kmr_ctl_text(
            "%s is stopped, and its ONLY CURRENT REPLICA is on %s: it cannot "
            "boot without that node. To copy it, first run: kemarictl start "
            "%s; kemarictl protect %s",
            pair->name, node, pair->name, pair->name);

        /*
         * A risk with the VM's name would let it move without a spare
         * (drain.h), if it boots meanwhile. So this one is recognized by its
         * text.
         */
        if (is_stranded(pair, node) && !has_line(accepted, text)) {
            add_risk(plan, node, NULL, text);
        }
    }
}

/* ---- The plan ---- */

void kmr_ctl_drain_plan(const struct kmr_ctl_cluster *cluster, const char *node,
                        struct kmr_ctl_plan *plan)
{
    kmr_ctl_plan_summarize(plan, "%s is emptied, and enters standby mode.",
                           node);
    KMR_INFO_EACH(pair, cluster->status->pairs) {
        const char *vm = pair->name;

        if (g_str_equal(pair->primary.node, node)) {
            KMR_CTL_PLAN(
                plan, KMR_CTL_MOVE, .vm = vm,
                .text = kmr_ctl_text("%s moves to %s, and needs a new standby",
                                     vm, pair->standby.node));
        } else if (g_str_equal(pair->standby.node, node)) {
            kmr_ctl_plan_note(plan, "%s needs a new standby", vm);
        }
        if (kmr_ctl_drain_uses(pair, node) &&
            (has_spare_obstacle(pair, "no-node") ||
             has_spare_obstacle(pair, "unsupported"))) {
            kmr_ctl_drain_plan_exposure(pair, node, plan);
        }
    }
    kmr_ctl_drain_plan_stranded(cluster->status, node, plan, plan);
    KMR_CTL_PLAN(plan, KMR_CTL_DRAIN, .node = node);
}
