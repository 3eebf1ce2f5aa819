/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Moves each VM off a node by way of a spare (vm/move.h), and then puts the
 * node in Pacemaker's standby mode. Pacemaker moves the VMs that can have no
 * spare, if the user accepts that. If one of these loses its standby meanwhile,
 * the resource agent keeps it running (resource-agents/drain.sh).
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>

#include <glib.h>

#include "common/clock.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/monitor/hosts.h"
#include "kemarictl/monitor/overview.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/consequences.h"
#include "kemarictl/vm/drained.h"
#include "kemarictl/vm/move.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/util/interrupt.h"

#define PACEMAKER_TIMEOUT_S 20u
#define STALL_MS 300000u /* The agent gives up after two minutes. */
#define POLL_MS 1000
#define OBSTACLE_MS 5000u /* A shorter one, as from a restart, is ignored. */
#define ACCEPT "--accept-unprotected"

struct drain {
    json_t *accepted; /* Its keys are the VMs that move without a spare. */
    json_t *moving;   /* for each other VM, the last line about its progress */
    json_t *stuck;    /* since when a VM has had an obstacle */
    json_t *stranded; /* the stopped VMs that the user has accepted */
    struct kmr_ctl_lock *announcement;
    uint64_t renewed_ms;
    json_t *checked; /* the overview on which the plan rests */
    /* An overview has the `pairs` of a status, so it is read as one. */
    struct kmr_info_status *status;
};

static const json_t *find_host(const json_t *overview, const char *node)
{
    return kmr_ctl_json_find(json_object_get(overview, "hosts"), "name", node);
}

static bool uses(const struct kmr_info_pair *pair, const char *node)
{
    return g_str_equal(pair->primary.node, node) ||
           g_str_equal(pair->standby.node, node);
}

static bool is_in_service(const json_t *overview, const char *node)
{
    return kmr_ctl_json_is(find_host(overview, node), "state", "online") &&
           !kmr_ctl_pacemaker_is_down_on(node);
}

/* Returns true if it is not certain which nodes the guest needs. */
static bool is_unsettled(const struct kmr_info_pair *pair)
{
    return kmr_ctl_pair_status_is(pair, "unknown") ||
           kmr_ctl_pair_status_is(pair, "holding") ||
           kmr_ctl_pair_status_is(pair, "migrating");
}

/* Returns why a VM forbids the drain of `node`, or NULL. */
static const char *find_obstacle(const json_t *overview,
                                 const struct kmr_info_pair *pair,
                                 const char *node)
{
    if (is_unsettled(pair)) {
        return "may still need this node; see kemarictl status";
    }
    if (g_str_equal(pair->standby.node, node) &&
        !is_in_service(overview, pair->primary.node)) {
        return "runs on a node that is out of service, and needs this one";
    }
    if (!g_str_equal(pair->primary.node, node)) {
        return NULL;
    }
    if (g_str_equal(pair->target, "non-promotable")) {
        return "is non-promotable, and might reboot; move its resource first";
    }
    if (!kmr_ctl_pair_status_is(pair, "protected")) {
        return "is not protected; wait for that with kemarictl protect";
    }
    if (kmr_ctl_pair_status_network_is(pair, "host-only")) {
        return "would lose its connections; to accept that, first run "
               "kemarictl handover";
    }
    if (*pair->network.reason) {
        return kmr_ctl_pair_status_network_is(pair, "unchecked")
                   ? "has a network that is not probed; see kemarictl status"
                   : "has a network fault; see kemarictl status";
    }
    if (*pair->standby_storage_fault) {
        return "has a standby that cannot reach its storage; see kemarictl "
               "status";
    }
    if (g_str_equal(pair->standby.health, "no-vote")) {
        return "has a standby whose node cannot vote; see kemarictl status";
    }
    return is_in_service(overview, pair->standby.node)
               ? NULL
               : "has its standby on a node that is out of service";
}

/* An unfinished operation may have to boot its VM on `node`. */
static kmr_err check_operations(const json_t *overview, const char *node)
{
    const json_t *all = json_object_get(overview, "operations");
    const json_t *found = kmr_ctl_json_find(all, "node", node);

    found = found ? found : kmr_ctl_json_find(all, "node", "");
    return found ? kmr_ctl_fail(-EBUSY, "%s cannot be drained now: %s", node,
                                kmr_ctl_json_str(found, "text"))
                 : 0;
}

/* The error has a line for each obstacle. */
static kmr_err check_guests(const json_t *overview, const char *node)
{
    KMR_INFO_AUTO struct kmr_info_status *status =
        kmr_info_status_new(overview);
    g_autoptr(GString) errors = g_string_new(NULL);

    if (kmr_ctl_json_is(find_host(overview, node), "state", "maintenance")) {
        return kmr_ctl_fail(
            -EBUSY,
            "Pacemaker moves nothing in maintenance mode; end that first");
    }
    KMR_INFO_EACH(pair, status->pairs) {
        const char *obstacle = find_obstacle(overview, pair, node);
        const char *vm = pair->name;

        if (obstacle) {
            g_string_append_printf(errors, "\n%s %s", vm, obstacle);
        }
    }
    if (errors->len > 0) {
        return kmr_ctl_fail(-EBUSY, "%s cannot be drained now:%s", node,
                            errors->str);
    }
    return 0;
}

/* ---- VMs without a spare ---- */

static bool has_obstacle(const struct kmr_info_pair *pair, const char *obstacle)
{
    return g_str_equal(pair->spare_plan.obstacle, obstacle);
}

static bool can_have_spare(const struct kmr_info_pair *pair)
{
    return !has_obstacle(pair, "no-node") && !has_obstacle(pair, "unsupported");
}

static void print_exposure(const struct kmr_info_pair *pair, const char *node)
{
    const char *reason = pair->spare_plan.reason;
    long long gap_s = (pair->spare_plan.gap_ms + 999) / 1000;

    printf("%s would be UNPROTECTED ", pair->name);
    if (has_obstacle(pair, "no-node") || has_obstacle(pair, "failed")) {
        printf("until %s is back or another node can take it, and then ", node);
    }
    if (gap_s == 0) {
        printf("during a full copy");
    } else {
        printf("for about %lld %s", gap_s > 120 ? gap_s / 60 : gap_s,
               gap_s > 120 ? "min" : "s");
    }
    printf(": %s\n", reason);
}

/* `drain --cancel`, on any node, has the effect of an interruption. */
static void obey_cancel(void *data)
{
    const struct kmr_ctl_operation *op = data;
    const char *node = op->args->operands[0];

    if (kmr_ctl_drained_is_canceled(node)) {
        printf("Canceled by: kemarictl drain %s --cancel\n", node);
        raise(SIGTERM);
    }
}

static kmr_err ask(struct kmr_ctl_operation *op, void (*idle)(void *op))
{
    const char *node = op->args->operands[0];

    if (kmr_ctl_command_flag(op->args, ACCEPT) ||
        (!op->dry_run &&
         kmr_ctl_command_confirm_busy("Drain", node, idle, op))) {
        return 0;
    }
    kmr_ctl_operation_asks_for(op->args, ACCEPT);
    return kmr_ctl_fail(
        -ECANCELED,
        "%s stays in service; to accept the time without protection, run: "
        "kemarictl drain %s " ACCEPT,
        node, node);
}

/* Returns true if the VM is stopped, and could boot only on `node`. */
static bool is_stranded(const struct kmr_info_pair *pair, const char *node)
{
    const struct kmr_info_replicated_disks *disks = &pair->replicated_disks;
    bool here = false, elsewhere = false;

    KMR_INFO_EACH(name, disks->current) {
        const struct kmr_info_replica *report =
            KMR_INFO_FIND(disks->replicas, node, name);

        if (strcmp(name, node) == 0) {
            here = true;
        } else {
            elsewhere |= report && report->intact;
        }
    }
    return here && !elsewhere && !*pair->primary.node;
}

/* Returns true if it has listed a VM that the user has yet to accept. */
static bool print_stranded(struct drain *drain, const json_t *overview,
                           const char *node)
{
    KMR_INFO_AUTO struct kmr_info_status *status =
        kmr_info_status_new(overview);
    size_t known = json_object_size(drain->stranded);

    KMR_INFO_EACH(pair, status->pairs) {
        const char *vm = pair->name;

        if (is_stranded(pair, node) && !json_object_get(drain->stranded, vm)) {
            printf("%s is stopped, and its ONLY CURRENT REPLICA is on %s: it "
                   "cannot boot without that node. To copy it, first run: "
                   "kemarictl start %s; kemarictl protect %s\n",
                   vm, node, vm, vm);
            json_object_set_new(drain->stranded, vm, json_true());
        }
    }
    return json_object_size(drain->stranded) > known;
}

static kmr_err print_plan(struct kmr_ctl_operation *op)
{
    const char *node = op->args->operands[0];
    struct drain *drain = op->state;

    KMR_INFO_EACH(pair, drain->status->pairs) {
        const char *vm = pair->name;

        if (g_str_equal(pair->primary.node, node)) {
            printf("%s moves to %s, and needs a new standby\n", vm,
                   pair->standby.node);
        } else if (g_str_equal(pair->standby.node, node)) {
            printf("%s needs a new standby\n", vm);
        }
        if (uses(pair, node) && !can_have_spare(pair)) {
            print_exposure(pair, node);
            json_object_set_new(drain->accepted, vm, json_true());
        }
    }
    kmr_ctl_hosts_warn_of_shutdown(node);
    if ((print_stranded(drain, drain->checked, node) ||
         json_object_size(drain->accepted) > 0) &&
        ask(op, obey_cancel) != 0) {
        return -ECANCELED;
    }
    printf("%s can be drained\n", node);
    return 0;
}

/* ---- The moves ---- */

/* Each VM gets the request, so that no spare starts or stays on the node. */
static void request_moves(struct drain *drain,
                          const struct kmr_info_status *status,
                          const char *node, bool cancel)
{
    struct kmr_move_request request = { .cancel = cancel };

    if (!cancel && kmr_now_ms() < drain->renewed_ms + KMR_CTL_MOVE_RENEW_MS) {
        return;
    }
    drain->renewed_ms = kmr_now_ms();
    g_strlcpy(request.from, node, sizeof(request.from));
    KMR_INFO_EACH(pair, status->pairs) {
        QUIETLY(kmr_ctl_move_request(pair->name, &request));
    }
}

/*
 * Renews the requests, or cancels them before a signal ends the command. This
 * goes on during a question, so that a late answer costs no copy of hours.
 */
static void keep_moving(void *data)
{
    const struct kmr_ctl_operation *op = data;
    const char *node = op->args->operands[0];
    struct drain *drain = op->state;
    bool interrupted;

    obey_cancel(data);
    interrupted = kmr_ctl_interrupt_is_pending();
    request_moves(drain, drain->status, node, interrupted);
    if (interrupted) {
        printf("Interrupted: %s stays in service\n", node);
        kmr_ctl_interrupt_hold(false);
    }
}

/* Returns true once the VM has had an obstacle for a while. */
static bool is_stuck(struct drain *drain, const struct kmr_info_pair *pair)
{
    const char *vm = pair->name;
    json_int_t now_ms = (json_int_t)kmr_now_ms();

    if (has_obstacle(pair, "none") || !json_object_get(drain->stuck, vm)) {
        json_object_set_new(drain->stuck, vm, json_integer(now_ms));
    }
    return now_ms >= kmr_ctl_json_int(drain->stuck, vm) + OBSTACLE_MS;
}

/* Keeps the VM in `moving` until it is protected elsewhere, or is given up. */
static kmr_err follow(struct kmr_ctl_operation *op,
                      const struct kmr_info_pair *pair,
                      struct kmr_ctl_wait *wait)
{
    const char *node = op->args->operands[0];
    const char *vm = pair->name;
    bool protected = kmr_ctl_pair_status_is_fresh(pair, "protected");
    g_autofree char *progress = kmr_ctl_move_progress(pair);
    struct drain *drain = op->state;
    int err = 0;

    if (kmr_ctl_pair_status_is_copying(pair)) {
        kmr_ctl_wait_restart(wait);
    }
    if (json_object_get(drain->accepted, vm) ||
        (!uses(pair, node) && !json_object_get(drain->moving, vm))) {
        return 0;
    }
    if (kmr_ctl_pair_status_is(pair, "stopped")) {
        printf("%s has stopped\n", vm);
    } else if (protected && !uses(pair, node)) {
        printf("%s is protected on %s and %s\n", vm, pair->primary.node,
               pair->standby.node);
    } else if (is_stuck(drain, pair) && protected) {
        print_exposure(pair, node);
        json_object_set_new(drain->accepted, vm, json_true());
        err = ask(op, keep_moving);
    } else {
        if (!kmr_ctl_json_is(drain->moving, vm, progress)) {
            printf("%s: %s\n", vm, progress);
        }
        json_object_set_new(drain->moving, vm, json_string(progress));
        return 0;
    }
    json_object_del(drain->moving, vm);
    kmr_ctl_wait_restart(wait);
    return err;
}

static kmr_err move_vms(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_wait wait = { .timeout_ms = STALL_MS };
    const char *node = op->args->operands[0];
    struct drain *drain = op->state;

    while (kmr_ctl_wait_next(&wait)) {
        KMR_INFO_AUTO struct kmr_info_status *status =
            kmr_ctl_client_status(KMR_CTL_CLIENT_WAIT_MS);
        bool certain = status->quorate, shown = false;

        KMR_INFO_EACH(pair, status->pairs) {
            TRY(follow(op, pair, &wait));
            certain &= !pair->stale && !is_unsettled(pair);
            /* The one line of progress is the first VM's. */
            shown = shown || (json_object_get(drain->moving, pair->name) &&
                              kmr_ctl_move_show_copy(pair));
        }
        request_moves(drain, status, node, false);
        keep_moving(op);
        if (certain && json_object_size(drain->moving) == 0) {
            return 0;
        }
    }
    return kmr_ctl_fail(
        -ETIMEDOUT,
        "%s stays in service, because its VMs make no progress; see "
        "kemarictl status",
        node);
}

/* ---- Pacemaker's standby mode ---- */

/* Returns what the drain still waits for, or "", to g_free(). */
static char *list_remaining(struct drain *drain, const char *node)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {
        .timeout_ms = PACEMAKER_TIMEOUT_S * 1000
    };
    json_auto_t *overview = kmr_ctl_overview_collect(&cluster);
    g_autofree char *idle = g_strdup_printf(
        "node[@name='%s'][@standby='true'][@resources_running=0]", node);
    KMR_INFO_AUTO struct kmr_info_status *status =
        kmr_info_status_new(overview);
    GString *text = g_string_new(NULL);

    KMR_INFO_EACH(pair, status->pairs) {
        const char *vm = pair->name;

        if (uses(pair, node) || g_str_equal(pair->spare.node, node) ||
            is_unsettled(pair)) {
            g_string_append_printf(text, "%s%s", text->len ? ", " : "", vm);
        }
    }
    request_moves(drain, status, node, false);
    if (*kmr_ctl_json_str(overview, "problem")) {
        g_string_printf(text, "the cluster (%s)",
                        kmr_ctl_json_str(overview, "summary"));
    } else if (text->len == 0 &&
               !kmr_xml_find(kmr_xml_child(cluster.mon, "nodes"), idle)) {
        g_string_assign(text, "Pacemaker");
    }
    return g_string_free(text, false);
}

static kmr_err wait_until_empty(struct kmr_ctl_operation *op)
{
    const char *node = op->args->operands[0];
    struct kmr_ctl_wait wait = { .timeout_ms = STALL_MS,
                                 .interval_ms = POLL_MS };

    while (kmr_ctl_wait_next(&wait)) {
        g_autofree char *remaining = list_remaining(op->state, node);

        obey_cancel(op);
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

/* Replaces `*overview`, and requires that it is complete and has `node`. */
static kmr_err collect(const char *node, json_t **overview)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {
        .timeout_ms = PACEMAKER_TIMEOUT_S * 1000
    };

    kmr_ctl_pacemaker_refresh(0, PACEMAKER_TIMEOUT_S);
    json_decref(*overview);
    *overview = kmr_ctl_overview_collect(&cluster);
    if (*kmr_ctl_json_str(*overview, "problem") ||
        !kmr_ctl_json_bool(*overview, "pacemaker")) {
        return kmr_ctl_fail(-EIO, "%s is unchanged: %s", node,
                            kmr_ctl_json_str(*overview, "summary"));
    }
    return find_host(*overview, node)
               ? 0
               : kmr_ctl_fail(-ENOENT,
                              "no such node: %s; see kemarictl overview", node);
}

static bool is_outside_standby_mode(const char *node)
{
    return kmr_text_is_name(node) &&
           kmr_xml_findf(kmr_ctl_pacemaker_section("nodes"),
                         "node[@name='%s'][@standby='false']", node);
}

/* The drain that is to be canceled may have the lock. */
static kmr_err parse(struct kmr_ctl_operation *op)
{
    if (kmr_ctl_command_flag(op->args, "--cancel")) {
        op->locking = KMR_CTL_LOCK_NONE;
    }
    return 0;
}

/* Replaces `*overview`, and fails unless the node can enter standby mode. */
static kmr_err check_node(const char *node, json_t **overview)
{
    /* Another node may fail or be drained during the simulation. */
    TRY(collect(node, overview));
    TRY(check_operations(*overview, node));
    TRY(check_guests(*overview, node));
    TRY(kmr_ctl_consequences_check_drain(node));
    TRY(collect(node, overview));
    return check_guests(*overview, node);
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    const char *node = op->args->operands[0];
    struct drain *drain = op->state;
    int err;

    if (kmr_ctl_command_flag(op->args, "--cancel")) {
        err = collect(node, &drain->checked);
        drain->status = kmr_info_status_new(drain->checked);
        if (!err && op->dry_run) {
            printf("Plan: %s may run VMs again. No guest moves back.\n", node);
        }
        return err;
    }
    drain->accepted = json_object();
    drain->moving = json_object();
    drain->stuck = json_object();
    drain->stranded = json_object();
    err = op->dry_run || !kmr_text_is_name(node)
              ? 0
              : kmr_ctl_drained_announce(node, &drain->announcement);
    err = err ? err : check_node(node, &drain->checked);
    drain->status = kmr_info_status_new(drain->checked);
    if (err) {
        return err;
    }
    return print_plan(op);
}

static kmr_err set_standby_mode(const char *node, bool on)
{
    return kmr_ctl_program_run(KMR_ARGV("crm_attribute", "--node", node,
                                        "--name=standby", "--lifetime=forever",
                                        on ? "--update=on" : "--delete"),
                               NULL, PACEMAKER_TIMEOUT_S * 1000, NULL);
}

static void print_return(const json_t *overview, const char *node)
{
    const json_t *host = find_host(overview, node);

    if (kmr_ctl_json_is(host, "state", "standby") ||
        kmr_ctl_json_is(host, "state", "online")) {
        printf("%s is back in service\n", node);
    } else {
        printf("%s has left standby mode, but is not in service (%s); see: "
               "kemarictl overview\n",
               node, kmr_ctl_json_str(host, "state"));
    }
}

/*
 * A drain that is stuck must not keep a node from returning. But one that still
 * moves VMs would go on, and set the standby mode afterwards.
 */
static kmr_err cancel(struct kmr_ctl_operation *op)
{
    const char *node = op->args->operands[0];
    struct drain *drain = op->state;
    bool must_end = is_outside_standby_mode(node);
    int err =
        kmr_ctl_drained_is_announced(node) ? kmr_ctl_drained_cancel(node) : 0;

    if (err && must_end) {
        return err;
    }
    request_moves(drain, drain->status, node, true);
    if (!(err = set_standby_mode(node, false))) {
        print_return(drain->checked, node);
    }
    /* The next drain needs this node's instances for its spares. */
    QUIETLY(kmr_ctl_cluster_settle(3 * PACEMAKER_TIMEOUT_S * 1000));
    return err;
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    const char *node = op->args->operands[0];
    struct drain *drain = op->state;
    json_auto_t *overview = NULL;
    int err;

    if (kmr_ctl_command_flag(op->args, "--cancel")) {
        return cancel(op);
    }
    /* The moves may take hours, so the checks are repeated. */
    kmr_ctl_interrupt_hold(true);
    if (!(err = move_vms(op)) && !(err = check_node(node, &overview)) &&
        !(print_stranded(drain, overview, node) &&
          (err = ask(op, keep_moving))) &&
        !(err = move_vms(op))) {
        kmr_ctl_interrupt_hold(false);
        if (!(err = set_standby_mode(node, true))) {
            printf("%s is in standby mode\n", node);
            err = wait_until_empty(op);
        }
    }
    request_moves(drain, drain->status, node, true);
    return err;
}

static void clear(void *state)
{
    struct drain *drain = state;

    kmr_info_status_clear(&drain->status);
    json_decref(drain->checked);
    json_decref(drain->accepted);
    json_decref(drain->moving);
    json_decref(drain->stuck);
    json_decref(drain->stranded);
    kmr_ctl_lock_release(drain->announcement);
}

static const struct kmr_ctl_option options[] = {
    { ACCEPT, NULL, "Accept a VM that can have no spare, or is stopped there",
      false },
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
    .state_size = sizeof(struct drain),
    .parse = parse,
    .check = check,
    .run = run,
    .clear = clear,
};
