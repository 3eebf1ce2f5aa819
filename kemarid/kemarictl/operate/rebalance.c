/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl rebalance`. kemarid plans the moves (core/rebalance.h).
 * The command makes the first one, waits until that VM is protected again, and
 * asks for a new plan. So it can be interrupted at any time.
 *
 * kemarid knows no constraints. The VMs that one binds are left out of its
 * plan, and their standbys go where Pacemaker could promote them.
 */
#include <errno.h>
#include <stdio.h>

#include <glib.h>

#include "kemarictl/operate/standby_places.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/consequences.h"
#include "kemarictl/vm/move.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/protection.h"

struct rebalance {
    json_t *bound;   /* the names of the VMs that kemarid must not move */
    json_t *aligned; /* the remaining moves that the constraints call for */
};

/* Replaces `*plan`. */
static kmr_err refresh_plan(const struct rebalance *state, json_t **plan)
{
    g_autoptr(GString) bound = g_string_new("bound=");
    json_t *item;
    size_t i;
    int err;

    json_array_foreach(state->bound, i, item) {
        g_string_append_printf(bound, " %s", json_string_value(item));
    }
    g_clear_pointer(plan, json_decref);
    err = kmr_ctl_client_call(KMR_ARGV("rebalance", bound->str),
                              KMR_CTL_CLIENT_WAIT_MS, plan);
    json_array_foreach(state->aligned, i, item) {
        json_array_insert(json_object_get(*plan, "moves"), i, item);
    }
    return kmr_ctl_error_prefix(err, "cannot rebalance: ");
}

/* Leaves out the first VM whose handover is refused. Returns false if none. */
static bool bind_refused(struct rebalance *state, const json_t *plan)
{
    const json_t *move;
    size_t i;

    json_array_foreach(json_object_get(plan, "moves"), i, move) {
        json_t *vm = json_object_get(move, "vm");
        g_autofree char *refusal = NULL;

        if (kmr_ctl_json_is(move, "role", "primary") &&
            !kmr_ctl_json_contains(state->bound, vm) &&
            CATCH(&refusal, kmr_ctl_consequences_check_handover(
                                json_string_value(vm))) != 0) {
            puts(refusal);
            json_array_append(state->bound, vm);
            return true;
        }
    }
    return false;
}

static void clear(void *data)
{
    struct rebalance *state = data;

    g_clear_pointer(&state->bound, json_decref);
    g_clear_pointer(&state->aligned, json_decref);
}

/* Fills `state` from the constraints and the present places of the QEMUs. */
static kmr_err apply_constraints(struct rebalance *state, json_t **plan)
{
    int err;

    clear(state);
    state->bound = json_array();
    state->aligned = json_array();
    struct kmr_ctl_standby_places places;

    TRY(kmr_ctl_error_prefix(kmr_ctl_standby_places_find(&places),
                             "cannot rebalance: "));
    KMR_INFO_EACH(vm, places.bound) {
        json_array_append_new(state->bound, json_string(vm));
    }
    KMR_INFO_EACH(move, places.moves) {
        json_array_append_new(state->aligned,
                              json_pack("{s:s, s:s, s:s, s:s}", "vm", move->vm,
                                        "role", "standby", "from", move->from,
                                        "to", move->to));
    }
    do {
        err = refresh_plan(state, plan);
    } while (!err && bind_refused(state, *plan));
    return err;
}

static void print_nodes(const json_t *plan)
{
    const json_t *node;
    size_t i;

    printf("%-16s %6s %8s %9s %9s  %s\n", "NODE", "GUESTS", "STANDBYS",
           "USED/MiB", "LIMIT/MiB", "ROOM");
    json_array_foreach(json_object_get(plan, "nodes"), i, node) {
        long long guests = kmr_ctl_json_int(node, "guests");
        const char *room = kmr_ctl_json_str(node, "room");

        printf("%-16s %6lld %8lld %9lld %9lld  %s\n",
               kmr_ctl_json_str(node, "node"), guests,
               kmr_ctl_json_int(node, "pairs") - guests,
               kmr_ctl_json_int(node, "used_mib"),
               kmr_ctl_json_int(node, "memory_mib"), *room ? room : "-");
    }
}

static void print_move(const char *verb, const json_t *move)
{
    printf("%s the %s of %s from %s to %s", verb,
           kmr_ctl_json_str(move, "role"), kmr_ctl_json_str(move, "vm"),
           kmr_ctl_json_str(move, "from"), kmr_ctl_json_str(move, "to"));
    if (kmr_ctl_json_int(move, "disk_mib") > 0) {
        printf(", with a copy of up to %lld MiB",
               kmr_ctl_json_int(move, "disk_mib"));
    }
    putchar('\n');
}

/* Returns true if the moving QEMU is on the node `end`: "from" or "to". */
static bool is_at(const struct kmr_info_pair *pair, const json_t *move,
                  const char *end)
{
    return kmr_ctl_json_is(move, end,
                           kmr_ctl_json_is(move, "role", "primary")
                               ? pair->primary.node
                               : pair->standby.node);
}

/* Returns once the VM is protected in its new place. */
static kmr_err make_move(struct kmr_ctl_vm *vm, const json_t *move)
{
    long long generation = vm->generation;
    int err;

    /* A handover has no direction, and would move the guest back. */
    if (!is_at(vm->pair, move, "from")) {
        return kmr_ctl_fail(
            -EAGAIN, "%s is not moved: its status has changed; try again",
            vm->name);
    }
    print_move("Moving", move);
    /* A handover only swaps the roles, so both nodes have the data already. */
    if (!kmr_ctl_json_is(move, "role", "primary")) {
        err = kmr_ctl_move_replace(vm, KMR_CTL_STANDBY,
                                   kmr_ctl_json_str(move, "to"));
    } else if (!(err = kmr_ctl_vm_move(vm, "handover"))) {
        err = kmr_ctl_protection_wait_replaced(vm, generation);
    }
    err = kmr_ctl_error_prefix(err, "the move of %s has failed: ", vm->name);
    if (!err && !is_at(vm->pair, move, "to")) {
        return kmr_ctl_fail(
            -EIO, "%s has not moved as planned; see kemarid's log on %s",
            vm->name, vm->primary);
    }
    return err;
}

/*
 * Adds a move to the set `made`. A move that comes up again was undone, as by a
 * constraint in Pacemaker, and repeating it would never end.
 */
static kmr_err note_move(GHashTable *made, const char *vm, const json_t *move)
{
    char *key = g_strjoin(" ", vm, kmr_ctl_json_str(move, "role"),
                          kmr_ctl_json_str(move, "to"), NULL);

    return g_hash_table_add(made, key)
               ? 0
               : kmr_ctl_fail(-ELOOP,
                              "%s has moved back; see kemarictl events %s", vm,
                              vm);
}

static json_t *first_move(const json_t *plan)
{
    return json_array_get(json_object_get(plan, "moves"), 0);
}

/* Makes `move`, if it is still the first one once its VM is locked. */
static kmr_err lock_and_move(struct kmr_ctl_operation *op, GHashTable *made,
                             const json_t *move)
{
    struct rebalance *state = op->state;
    json_auto_t *plan = NULL;
    int err;

    op->vm.name = kmr_ctl_json_str(move, "vm");
    if (!(err = kmr_ctl_operation_lock(op)) &&
        !(err = refresh_plan(state, &plan)) &&
        json_equal(move, first_move(plan))) {
        if (json_array_size(state->aligned) > 0 &&
            !is_at(op->vm.pair, move, "from")) {
            /* Pacemaker obeys a new constraint, too, and has moved the VM. */
            err = kmr_ctl_protection_wait(&op->vm);
            err = err ? err : apply_constraints(state, &plan);
        } else if (!(err = note_move(made, op->vm.name, move))) {
            err = make_move(&op->vm, move);
            json_array_remove(state->aligned, 0);
        }
    }
    kmr_ctl_operation_unlock(op);
    op->vm.name = NULL;
    return err;
}

static void print_plan(const json_t *plan)
{
    const json_t *move;
    size_t i;

    print_nodes(plan);
    json_array_foreach(json_object_get(plan, "moves"), i, move) {
        print_move("Would move", move);
    }
    if (i == 0) {
        puts("No further move would improve the balance");
    }
}

/* A real run plans again after each move. */
static kmr_err check(struct kmr_ctl_operation *op)
{
    json_auto_t *plan = NULL;
    int err = apply_constraints(op->state, &plan);

    if (!err && op->dry_run) {
        print_plan(plan);
    }
    return err;
}

static kmr_err rebalance(struct kmr_ctl_operation *op)
{
    g_autoptr(GHashTable) made =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);
    struct kmr_ctl_wait wait = { 0 };
    json_auto_t *plan = NULL;
    int err = 0;

    while (!err && kmr_ctl_wait_next(&wait) &&
           !(err = refresh_plan(op->state, &plan)) && first_move(plan)) {
        /*
         * The VM keeps its standby here. In kemarid's queue, it would have
         * none.
         */
        if (kmr_ctl_json_bool(first_move(plan), "must_wait")) {
            kmr_ctl_wait_progress(
                &wait, "Waiting for the synchronizations of other VMs");
        } else {
            err = lock_and_move(op, made, first_move(plan));
        }
    }
    if (!err) {
        print_plan(plan);
    }
    return err;
}

KMR_CTL_COMMAND(rebalance) = {
    .name = "rebalance",
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Spread the guests and standbys evenly over the nodes",
    .unprivileged = true,
    .moves_guests = true,
    .state_size = sizeof(struct rebalance),
    .check = check,
    .run = rebalance,
    .clear = clear,
};
