/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl rebalance`. kemarid proposes the moves
 * (core/rebalance.h). The command makes the first one, waits until that VM is
 * protected again, and asks again. So it can be interrupted at any time.
 *
 * kemarid knows no constraints. The VMs that one binds are left out of its
 * proposal, and their standbys go where Pacemaker could promote them.
 */
#include <errno.h>

#include "kemarictl/guard/judge.h"
#include "kemarictl/operate/standby_places.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/move.h"
#include "kemarictl/vm/protection.h"
#include "kemarictl/vm/task.h"

#define LOAD(X, OPTIONAL) \
    X(node, TEXT)         \
    X(room, TEXT)         \
    X(guests, INT)        \
    X(pairs, INT)         \
    X(used_mib, INT)      \
    X(memory_mib, INT)
KMR_INFO_TYPE(load, LOAD);

#define PROPOSAL(X, OPTIONAL) \
    X(nodes, LIST(load))      \
    X(moves, LIST(move))
KMR_INFO_TYPE(proposal, PROPOSAL);

/* ---- The proposal ---- */

/* The moves that the constraints call for come before kemarid's. */
static kmr_err propose(const struct kmr_ctl_standby_places *places,
                       struct kmr_info_proposal *ret_proposal)
{
    const char *bound = "bound=";
    struct kmr_info_move **moves = NULL;
    json_t *reply = NULL;

    KMR_INFO_EACH(vm, places->bound) {
        bound = kmr_ctl_text("%s %s", bound, vm);
    }
    int err = kmr_ctl_client_call(KMR_ARGV("rebalance", bound),
                                  KMR_CTL_CLIENT_WAIT_MS, &reply);

    TRY(kmr_ctl_error_prefix(err, "cannot rebalance: "));
    *ret_proposal =
        kmr_info_proposal_read(kmr_ctl_list_pool(), kmr_ctl_keep_json(reply));
    KMR_INFO_EACH(move, places->moves) {
        KMR_CTL_APPEND(moves, move);
    }
    KMR_INFO_EACH(move, ret_proposal->moves) {
        KMR_CTL_APPEND(moves, move);
    }
    ret_proposal->moves = moves;
    return 0;
}

static bool is_handover(const struct kmr_info_move *move)
{
    return g_str_equal(move->role, "primary");
}

/* Leaves out the first VM whose handover is refused. Returns false if none. */
static bool bind_refused(const struct kmr_ctl_cluster *cluster,
                         struct kmr_info_move **moves,
                         struct kmr_ctl_standby_places *places,
                         struct kmr_ctl_plan *notes)
{
    KMR_INFO_EACH(move, moves) {
        KMR_CTL_PLAN_AUTO struct kmr_ctl_plan handover = {};
        g_autofree char *refusal = NULL;

        KMR_CTL_PLAN(&handover, KMR_CTL_MOVE, .vm = move->vm);
        if (is_handover(move) && !kmr_info_contains(places->bound, move->vm) &&
            CATCH(&refusal,
                  kmr_ctl_judge_plan(cluster, &handover, false, NULL))) {
            kmr_ctl_plan_note(notes, "%s", refusal);
            KMR_CTL_APPEND(places->bound, move->vm);
            return true;
        }
    }
    return false;
}

/* Updates the `places`, and notes why the guard keeps a guest in its own. */
static kmr_err survey(struct kmr_ctl_standby_places *places,
                      struct kmr_ctl_plan *notes,
                      struct kmr_info_proposal *ret_proposal)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    QUIETLY(kmr_ctl_cluster_load(&cluster,
                                 KMR_CTL_CLUSTER_CIB | KMR_CTL_CLUSTER_STATUS));
    TRY(kmr_ctl_error_prefix(kmr_ctl_standby_places_find(&cluster, places),
                             "cannot rebalance: "));
    do {
        TRY(propose(places, ret_proposal));
    } while (bind_refused(&cluster, ret_proposal->moves, places, notes));
    return 0;
}

static const char *describe(const char *verb, const struct kmr_info_move *move)
{
    const char *text = kmr_ctl_text("%s the %s of %s from %s to %s", verb,
                                    move->role, move->vm, move->from, move->to);

    if (move->disk_mib == 0) {
        return text;
    }
    return kmr_ctl_text("%s, with a copy of up to %lld MiB", text,
                        move->disk_mib);
}

static void note_proposal(const struct kmr_info_proposal *proposal,
                          struct kmr_ctl_plan *notes)
{
    kmr_ctl_plan_note(notes, "%-16s %6s %8s %9s %9s  %s", "NODE", "GUESTS",
                      "STANDBYS", "USED/MiB", "LIMIT/MiB", "ROOM");
    KMR_INFO_EACH(load, proposal->nodes) {
        kmr_ctl_plan_note(notes, "%-16s %6lld %8lld %9lld %9lld  %s",
                          load->node, load->guests, load->pairs - load->guests,
                          load->used_mib, load->memory_mib,
                          *load->room ? load->room : "-");
    }
    KMR_INFO_EACH(move, proposal->moves) {
        kmr_ctl_plan_note(notes, "%s", describe("Would move", move));
    }
    if (!proposal->moves) {
        kmr_ctl_plan_note(notes, "No further move would improve the balance");
    }
}

/* A real run declares each move when its turn has come. */
static kmr_err check(struct kmr_ctl_operation *op)
{
    struct kmr_info_proposal proposal;

    TRY(survey(op->state, &op->plan, &proposal));
    if (op->dry_run) {
        note_proposal(&proposal, &op->plan);
    }
    return 0;
}

/* ---- The moves ---- */

/* Returns true if the moving QEMU is on `node`. */
static bool is_on(const struct kmr_ctl_vm *vm, const struct kmr_info_move *move,
                  const char *node)
{
    return g_str_equal(is_handover(move) ? vm->primary : vm->standby, node);
}

/* Returns once the VM is protected again. */
static kmr_err carry_out(struct kmr_ctl_vm *vm,
                         const struct kmr_info_move *move)
{
    long long generation = vm->generation;

    if (!is_handover(move)) {
        return kmr_ctl_move_replace(vm, KMR_CTL_STANDBY, move->to);
    }
    /* A handover only swaps the roles, so both nodes have the data already. */
    TRY(kmr_ctl_vm_move(vm, "handover"));
    return kmr_ctl_protection_wait_replaced(vm, generation);
}

/* `made` is the set of the moves so far. */
static kmr_err make_move(struct kmr_ctl_operation *op, GHashTable *made,
                         const struct kmr_info_move *move)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan step = {};
    struct kmr_ctl_vm *vm = &op->vm;

    /* It was undone, as by a constraint, and repeating it would never end. */
    if (!g_hash_table_add(made, g_strjoin(" ", move->vm, move->role, move->to,
                                          NULL))) {
        return kmr_ctl_fail(-ELOOP,
                            "%s has moved back; see kemarictl events %s",
                            vm->name, vm->name);
    }
    /* A handover has no direction, and would move the guest back. */
    if (!is_on(vm, move, move->from)) {
        return kmr_ctl_fail(
            -EAGAIN, "%s is not moved: its status has changed; try again",
            vm->name);
    }
    KMR_CTL_PLAN(&step, is_handover(move) ? KMR_CTL_MOVE : KMR_CTL_NOTE,
                 .vm = vm->name, .text = describe("Moving", move));
    TRY(kmr_ctl_operation_amend(op, &step));
    TRY(kmr_ctl_error_prefix(carry_out(vm, move),
                             "the move of %s has failed: ", vm->name));
    if (!is_on(vm, move, move->to)) {
        return kmr_ctl_fail(
            -EIO, "%s has not moved as planned; see kemarid's log on %s",
            vm->name, vm->primary);
    }
    return 0;
}

/* Locks `op->vm`, and makes the first move if that is still one of this VM. */
static kmr_err lock_and_move(struct kmr_ctl_operation *op, GHashTable *made)
{
    struct kmr_ctl_standby_places *places = op->state;
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan notes = {};
    struct kmr_info_proposal proposal;

    TRY(kmr_ctl_operation_lock(op));
    TRY(propose(places, &proposal));
    const struct kmr_info_move *move = proposal.moves ? *proposal.moves : NULL;

    if (!move || move->must_wait || !g_str_equal(move->vm, op->vm.name)) {
        return 0;
    }
    if (kmr_info_count(places->moves) == 0) {
        return make_move(op, made, move);
    }
    if (is_on(&op->vm, move, move->from)) {
        places->moves++;
        return make_move(op, made, move);
    }
    /* Pacemaker obeys a new constraint, too, and has moved the VM. */
    TRY(kmr_ctl_protection_wait(&op->vm));
    TRY(survey(places, &notes, &proposal));
    return kmr_ctl_operation_amend(op, &notes);
}

/* The VM keeps its standby here. In kemarid's queue, it would have none. */
static kmr_err await_turn(const struct kmr_ctl_standby_places *places)
{
    struct kmr_ctl_wait wait = {};

    while (kmr_ctl_wait_next(&wait)) {
        KMR_CTL_SCRATCH_SCOPE;
        struct kmr_info_proposal proposal;

        TRY(propose(places, &proposal));
        if (!proposal.moves || !proposal.moves[0]->must_wait) {
            break;
        }
        kmr_ctl_wait_progress(&wait,
                              "Waiting for the synchronizations of other VMs");
    }
    return 0;
}

static kmr_err rebalance(struct kmr_ctl_operation *op)
{
    g_autoptr(GHashTable) made =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan result = {};
    struct kmr_ctl_wait wait = {};
    struct kmr_info_proposal proposal = {};

    while (kmr_ctl_wait_next(&wait)) {
        TRY(await_turn(op->state));
        TRY(propose(op->state, &proposal));
        if (!proposal.moves) {
            break;
        }
        op->vm.name = proposal.moves[0]->vm;
        int err = lock_and_move(op, made);

        kmr_ctl_operation_unlock(op);
        op->vm.name = NULL;
        TRY(err);
    }
    note_proposal(&proposal, &result);
    return kmr_ctl_operation_amend(op, &result);
}

KMR_CTL_COMMAND(rebalance) = {
    .name = "rebalance",
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Spread the guests and standbys evenly over the nodes",
    .unprivileged = true,
    .moves_guests = true,
    .state_size = sizeof(struct kmr_ctl_standby_places),
    .check = check,
    .run = rebalance,
};
