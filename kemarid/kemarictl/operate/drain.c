/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Moves each VM off a node by way of a spare (vm/move.h), and then puts the
 * node in Pacemaker's standby mode. Pacemaker moves the VMs that can have no
 * spare, if the user accepts that. If one of these loses its standby meanwhile,
 * the resource agent keeps it running (resource-agents/drain.sh).
 */
#include "kemarictl/operate/drain.h"

#include <errno.h>
#include <stdio.h>

#include "core/text.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/monitor/hosts.h"
#include "kemarictl/util/interrupt.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/drained.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pacemaker.h"

#define STALL_MS 300000u /* The agent gives up after two minutes. */
#define POLL_MS 1000u
#define SETTLE_MS 60000u
#define TRANSIENT_STANDBY \
    "status/node_state[@uname='%s']//nvpair[@name='standby']"

static kmr_err load(struct kmr_ctl_cluster *cluster, const char *node)
{
    TRY(kmr_ctl_error_prefix(kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_ALL),
                             "%s is unchanged: ", node));
    if (!cluster->status->quorate) {
        return kmr_ctl_fail(-ENOLINK,
                            "%s is unchanged: this node has no quorum; start "
                            "more nodes, and try again",
                            node);
    }
    if (!kmr_info_contains(kmr_ctl_nodes_all(cluster->config), node)) {
        return kmr_ctl_fail(-ENOENT, "no such node: %s; see kemarictl overview",
                            node);
    }
    return 0;
}

static kmr_err leave_standby_mode(xmlNode *config, const void *node)
{
    kmr_xml_drop_all(config,
                     kmr_ctl_text("nodes/node[@uname='%s']/instance_attributes/"
                                  "nvpair[@name='standby']",
                                  (const char *)node));
    return 0;
}

/* The IDs are those that crm_attribute would choose. */
static kmr_err enter_standby_mode(xmlNode *config, const char *node)
{
    xmlNode *element = kmr_xml_findf(config, "nodes/node[@uname='%s']", node);
    const char *id = kmr_ctl_xml_str(element, "@id");
    xmlNode *set = kmr_xml_find(element, "instance_attributes[not(rule)]");

    if (!element) {
        return kmr_ctl_fail(-ENOENT, "%s has left the cluster", node);
    }
    if (!set) {
        set = kmr_ctl_cib_put(element, "<instance_attributes id='nodes-%s'/>",
                              id);
    }
    TRY(leave_standby_mode(config, node));
    kmr_ctl_cib_put(set,
                    "<nvpair id='nodes-%s-standby' name='standby' value='on'/>",
                    id);
    return 0;
}

/* ---- Draining ---- */

static kmr_err check_drain(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_drain *drain = op->state;

    if (!op->dry_run && kmr_text_is_name(drain->node)) {
        TRY(kmr_ctl_drained_announce(drain->node, &drain->announcement));
    }
    TRY(load(&op->vm.cluster, drain->node));
    TRY(kmr_ctl_drain_check(&op->vm.cluster, drain->node));
    kmr_ctl_drain_plan(&op->vm.cluster, drain->node, &op->plan);
    kmr_ctl_hosts_warn_of_shutdown(&op->vm.cluster, drain->node, &op->plan);
    if (!kmr_ctl_plan_find(&op->plan, KMR_CTL_RISK, NULL)) {
        kmr_ctl_plan_note(&op->plan, "%s can be drained", drain->node);
    }
    /* A dry run fails without the consent, as a script's real run would. */
    op->question = op->dry_run ? NULL : "Drain";
    op->idle = kmr_ctl_drain_obey_cancel;
    return 0;
}

/* Returns what the drain still waits for, or "". */
static const char *list_remaining(struct kmr_ctl_cluster *cluster,
                                  const char *node)
{
    g_autofree char *error = NULL;
    const char *vms = "";

    if (CATCH(&error,
              kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_MON |
                                                KMR_CTL_CLUSTER_STATUS))) {
        return kmr_ctl_text("the cluster (%s)", error);
    }
    if (!cluster->status->quorate) {
        return "the cluster (this node has no quorum)";
    }
    KMR_INFO_EACH(pair, cluster->status->pairs) {
        if (kmr_ctl_drain_uses(pair, node) ||
            g_str_equal(pair->spare.node, node) ||
            kmr_ctl_drain_is_unsettled(pair)) {
            vms = kmr_ctl_text("%s%s%s", vms, *vms ? ", " : "", pair->name);
        }
    }
    if (*vms ||
        kmr_xml_find(kmr_ctl_pacemaker_node(cluster, node),
                     "self::*[@standby='true'][@resources_running=0]")) {
        return vms;
    }
    return "Pacemaker";
}

static kmr_err wait_until_empty(struct kmr_ctl_operation *op, const char *node)
{
    struct kmr_ctl_wait wait = { .timeout_ms = STALL_MS,
                                 .interval_ms = POLL_MS };

    while (kmr_ctl_wait_next(&wait)) {
        KMR_CTL_SCRATCH_SCOPE;
        const char *remaining = list_remaining(&op->vm.cluster, node);

        kmr_ctl_drain_renew_moves(op);
        kmr_ctl_drain_obey_cancel(op);
        if (!*remaining) {
            printf("%s is drained; to undo this, run: kemarictl drain %s "
                   "--cancel\n",
                   node, node);
            return 0;
        }
        if (kmr_ctl_wait_progress(&wait, "waiting for %s", remaining)) {
            kmr_ctl_wait_restart(&wait);
        }
    }
    return kmr_ctl_fail(
        -ETIMEDOUT,
        "%s is not empty yet, and stays in standby mode; see crm_mon -1", node);
}

static kmr_err empty_node(struct kmr_ctl_operation *op, const char *node)
{
    struct kmr_ctl_cluster *cluster = &op->vm.cluster;
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan stranded = {};

    /* The requests ignore their errors, and so would hide a refusal. */
    TRY(kmr_ctl_effect_prepare(KMR_CTL_DRAIN, node));
    kmr_ctl_interrupt_hold(true);
    TRY(kmr_ctl_drain_move_vms(op));

    /* The moves may have taken hours, and so may an answer. */
    TRY(load(cluster, node));
    TRY(kmr_ctl_drain_check(cluster, node));
    kmr_ctl_drain_plan_stranded(cluster->status, node, &op->plan, &stranded);
    TRY(kmr_ctl_operation_amend(op, &stranded));
    TRY(kmr_ctl_drain_move_vms(op));

    kmr_ctl_interrupt_hold(false);
    TRY(KMR_CTL_CLUSTER_CHANGE(cluster, enter_standby_mode, node));
    printf("%s is in standby mode\n", node);
    return wait_until_empty(op, node);
}

static kmr_err run_drain(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_drain *drain = op->state;
    int err = empty_node(op, drain->node);

    kmr_ctl_drain_cancel_moves(op);
    return err;
}

/* ---- Canceling ---- */

static bool is_in_standby_mode(const struct kmr_ctl_cluster *cluster,
                               const char *node)
{
    return !kmr_xml_prop_is(kmr_ctl_pacemaker_node(cluster, node), "standby",
                            "false");
}

static kmr_err check_cancel(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_drain *drain = op->state;

    TRY(load(&op->vm.cluster, drain->node));
    bool returns = is_in_standby_mode(&op->vm.cluster, drain->node);

    kmr_ctl_plan_summarize(&op->plan,
                           "%s may run VMs again. No guest moves back.",
                           drain->node);
    KMR_CTL_PLAN(&op->plan, KMR_CTL_CONFIGURE,
                 .edit = returns ? leave_standby_mode : NULL,
                 .data = drain->node);
    return 0;
}

static kmr_err run_cancel(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_drain *drain = op->state;
    struct kmr_ctl_cluster *cluster = &op->vm.cluster;
    const char *node = drain->node;
    const char *state = kmr_ctl_pacemaker_node_state(cluster, node);

    /*
     * A drain that is stuck must not keep a node from returning. But one that
     * still moves VMs would go on, and set the standby mode afterwards.
     */
    if (kmr_ctl_drained_is_announced(node)) {
        int err = kmr_ctl_drained_cancel(node);

        if (err && !is_in_standby_mode(cluster, node)) {
            return err;
        }
    }
    kmr_ctl_drain_cancel_moves(op);
    if (kmr_xml_findf(cluster->cib, TRANSIENT_STANDBY, node)) {
        TRY(kmr_ctl_cluster_end_transient_standby(node));
    }
    TRY(KMR_CTL_CLUSTER_CHANGE(cluster, leave_standby_mode, node));
    if (g_str_equal(state, "standby") || g_str_equal(state, "online")) {
        printf("%s is back in service\n", node);
    } else {
        printf("%s has left standby mode, but is not in service (%s); see: "
               "kemarictl overview\n",
               node, state);
    }
    /* The next drain needs this node's instances for its spares. */
    QUIETLY(kmr_ctl_cluster_settle(SETTLE_MS));
    return 0;
}

/* ---- The command ---- */

static bool cancels(const struct kmr_ctl_operation *op)
{
    return kmr_ctl_command_flag(op->args, "--cancel");
}

static kmr_err parse(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_drain *drain = op->state;

    drain->node = op->args->operands[0];
    /* The drain that is to be canceled may have the lock. */
    if (cancels(op)) {
        op->locking = KMR_CTL_LOCK_NONE;
    }
    return 0;
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    return cancels(op) ? check_cancel(op) : check_drain(op);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    return cancels(op) ? run_cancel(op) : run_drain(op);
}

static void clear(void *state)
{
    struct kmr_ctl_drain *drain = state;

    kmr_ctl_lock_release(drain->announcement);
}

static const struct kmr_ctl_option options[] = {
    { KMR_CTL_DRAIN_ACCEPT, NULL,
      "Accept a VM that can have no spare, or is stopped there", false },
    { "--cancel", NULL, "End a drain, and return the node to service", false },
    { 0 },
};

KMR_CTL_COMMAND(drain) = {
    .name = "drain",
    .operands = "NODE",
    .options = options,
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Move all VMs off a node, and keep them off",
    .unprivileged = true,
    /* Two drains could each count on the node that the other one empties. */
    .lock = KMR_CTL_LOCK_CLUSTER,
    .moves_guests = true,
    .state_size = sizeof(struct kmr_ctl_drain),
    .parse = parse,
    .check = check,
    .run = run,
    .clear = clear,
};
