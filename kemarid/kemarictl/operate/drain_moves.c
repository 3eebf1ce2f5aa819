/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Requests and follows the moves of a drain (vm/move.h). See drain.h.
 *
 * kemarid moves a VM by way of a spare: a third QEMU that is synchronized
 * before it replaces the one on the node, so that the guest stays protected.
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>

#include "common/clock.h"
#include "kemarictl/operate/drain.h"
#include "kemarictl/util/interrupt.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/drained.h"
#include "kemarictl/vm/move.h"

#define STALL_MS 300000u /* The drain fails after this time without progress. */
/* A spare's obstacle counts after this time. A restart causes a brief one. */
#define OBSTACLE_MS 5000u

/* A VM that has yet to leave the node. */
struct move {
    struct kmr_ctl_wait line; /* It only prints each new progress. */
    uint64_t unhindered_ms;   /* when its spare last had no obstacle */
};

/* Each VM gets the request, so that no spare starts or stays on the node. */
static void send_to_all(const struct kmr_ctl_operation *op,
                        struct kmr_move_request request)
{
    const struct kmr_ctl_drain *drain = op->state;

    g_strlcpy(request.from, drain->node, sizeof(request.from));
    KMR_INFO_EACH(pair, op->vm.cluster.status->pairs) {
        QUIETLY(kmr_ctl_move_request(pair->name, &request));
    }
}

void kmr_ctl_drain_renew_moves(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_drain *drain = op->state;

    if (kmr_now_ms() >= drain->renewed_ms + KMR_CTL_MOVE_RENEW_MS) {
        drain->renewed_ms = kmr_now_ms();
        send_to_all(op, (struct kmr_move_request){ .cancel = false });
    }
}

void kmr_ctl_drain_cancel_moves(struct kmr_ctl_operation *op)
{
    send_to_all(op, (struct kmr_move_request){ .cancel = true });
}

void kmr_ctl_drain_obey_cancel(void *op)
{
    const struct kmr_ctl_drain *drain = ((struct kmr_ctl_operation *)op)->state;

    if (kmr_ctl_drained_is_canceled(drain->node)) {
        printf("Canceled by: kemarictl drain %s --cancel\n", drain->node);
        raise(SIGTERM);
    }
}

/* Renews the requests, or cancels them before a signal ends the command. */
static void keep_moving(void *data)
{
    struct kmr_ctl_operation *op = data;
    const struct kmr_ctl_drain *drain = op->state;

    kmr_ctl_drain_obey_cancel(op);
    if (!kmr_ctl_interrupt_is_pending()) {
        kmr_ctl_drain_renew_moves(op);
        return;
    }
    kmr_ctl_drain_cancel_moves(op);
    printf("Interrupted: %s stays in service\n", drain->node);
    kmr_ctl_interrupt_hold(false); /* The pending signal acts here. */
}

/* If the VM's move has ended, this prints how, and returns true. */
static bool report_end(const struct kmr_info_pair *pair, const char *node)
{
    if (kmr_ctl_pair_status_is(pair, "stopped")) {
        printf("%s has stopped\n", pair->name);
        return true;
    }
    if (kmr_ctl_pair_status_is_fresh(pair, "protected") &&
        !kmr_ctl_drain_uses(pair, node)) {
        printf("%s is protected on %s and %s\n", pair->name, pair->primary.node,
               pair->standby.node);
        return true;
    }
    return false;
}

/* Returns true once a protected VM's spare has had an obstacle for a while. */
static bool is_stuck(const struct kmr_info_pair *pair, struct move *move)
{
    if (move->unhindered_ms == 0 ||
        g_str_equal(pair->spare_plan.obstacle, "none")) {
        move->unhindered_ms = kmr_now_ms();
    }
    return kmr_ctl_pair_status_is_fresh(pair, "protected") &&
           kmr_now_ms() >= move->unhindered_ms + OBSTACLE_MS;
}

/*
 * Keeps the VM in `moves` until it is protected elsewhere, or has stopped. If
 * its spare is stuck, it asks for the consent to move the VM without one, and
 * does not wait for that VM any longer.
 */
static kmr_err follow(struct kmr_ctl_operation *op,
                      const struct kmr_info_pair *pair, GHashTable *moves,
                      struct kmr_ctl_wait *wait)
{
    const struct kmr_ctl_drain *drain = op->state;
    struct move *move = g_hash_table_lookup(moves, pair->name);

    if (!move) {
        /* A RISK in the plan says that the VM leaves without a spare. */
        if (!kmr_ctl_drain_uses(pair, drain->node) ||
            kmr_ctl_plan_find(&op->plan, KMR_CTL_RISK, pair->name)) {
            return 0;
        }
        move = g_new0(struct move, 1);
        g_hash_table_insert(moves, g_strdup(pair->name), move);
    }
    if (!report_end(pair, drain->node)) {
        KMR_CTL_PLAN_AUTO struct kmr_ctl_plan risk = {};
        g_autofree char *progress = kmr_ctl_move_progress(pair);

        kmr_ctl_wait_progress(&move->line, "%s: %s", pair->name, progress);
        if (!is_stuck(pair, move)) {
            return 0;
        }
        kmr_ctl_drain_plan_exposure(pair, drain->node, &risk);
        TRY(kmr_ctl_operation_amend(op, &risk));
    }
    g_hash_table_remove(moves, pair->name);
    kmr_ctl_wait_restart(wait);
    return 0;
}

/* A terminal has one line of progress, which the first copying VM gets. */
static void show_copy(const struct kmr_info_status *status, GHashTable *moves)
{
    KMR_INFO_EACH(pair, status->pairs) {
        if (g_hash_table_contains(moves, pair->name) &&
            kmr_ctl_move_show_copy(pair)) {
            return;
        }
    }
}

kmr_err kmr_ctl_drain_move_vms(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_drain *drain = op->state;
    struct kmr_ctl_cluster *cluster = &op->vm.cluster;
    struct kmr_ctl_wait wait = { .timeout_ms = STALL_MS };
    g_autoptr(GHashTable) moves = /* a struct move for each VM's name */
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, g_free);

    /* The moves go on during a question, so a late answer costs no copy. */
    op->idle = keep_moving;
    while (kmr_ctl_wait_next(&wait)) {
        KMR_CTL_SCRATCH_SCOPE;

        QUIETLY(kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_STATUS));
        /* Only a quorate, settled status proves that no VM needs the node. */
        bool is_certain = cluster->status->quorate;
        bool is_moving = false; /* `moves` may also have an undefined VM. */

        KMR_INFO_EACH(pair, cluster->status->pairs) {
            if (kmr_ctl_pair_status_is_copying(pair)) {
                kmr_ctl_wait_restart(&wait);
            }
            TRY(follow(op, pair, moves, &wait));
            is_moving |= g_hash_table_contains(moves, pair->name);
            is_certain &= !kmr_ctl_drain_is_unsettled(pair);
        }
        show_copy(cluster->status, moves);
        keep_moving(op);
        if (is_certain && !is_moving) {
            return 0;
        }
    }
    return kmr_ctl_fail(-ETIMEDOUT,
                        "%s stays in service, because its VMs make no "
                        "progress; see kemarictl status",
                        drain->node);
}
