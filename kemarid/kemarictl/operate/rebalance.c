/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl rebalance`. kemarid plans the moves (core/rebalance.h).
 * The command makes the first one, waits until that VM is protected again, and
 * asks for a new plan. So it can be interrupted at any time.
 */
#include "kemarictl/operate/rebalance.h"

#include <poll.h>
#include <stdio.h>

#include <glib.h>

#include "common/ipc.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/pair_wait.h"
#include "kemarictl/util/program.h"

#define REQUEST_WAIT_MS 25000 /* kemarid gives a handover up first. */
#define POLL_MS 200
#define BEGIN_MS 20000 /* The owner has this long to drop its standby. */

/* Replaces `*plan`. Returns an exit status, and prints any error. */
static int refresh_plan(json_t **plan)
{
    g_autofree char *out = NULL, *error = NULL;
    int code =
        kmr_ipc_call(1, KMR_ARGV("rebalance"), REQUEST_WAIT_MS, &out, &error);

    json_decref(*plan);
    *plan = code == 0 ? json_loads(out, 0, NULL) : NULL;
    if (code >= 0 && !*plan) {
        fprintf(stderr, "cannot rebalance: %s\n",
                code ? error : "invalid reply from kemarid");
        return KMR_CTL_FAILED;
    }
    return kmr_ctl_client_exit_status(code);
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
        printf(", with a resync of up to %lld MiB",
               kmr_ctl_json_int(move, "disk_mib"));
    }
    putchar('\n');
}

/* Returns true if the moving QEMU is on the node `end`: "from" or "to". */
static bool is_at(const json_t *pair, const json_t *move, const char *end)
{
    return kmr_ctl_json_is(
        move, end,
        kmr_ctl_pair_status_node(pair, kmr_ctl_json_str(move, "role")));
}

static bool request_move(const char *vm, const json_t *move)
{
    const char *to = kmr_ctl_json_str(move, "to");
    g_autofree char *out = NULL, *error = NULL;
    int code;

    if (kmr_ctl_json_is(move, "role", "primary")) {
        code = kmr_ipc_call(2, KMR_ARGV("handover", vm), REQUEST_WAIT_MS, &out,
                            &error);
    } else {
        code = kmr_ipc_call(3, KMR_ARGV("move-standby", vm, to),
                            REQUEST_WAIT_MS, &out, &error);
    }
    if (code != 0) {
        fprintf(stderr, "%s is not moved: %s\n", vm,
                code < 0 ? kmr_ctl_client_strerror(code) : error);
    }
    return code == 0;
}

/* Returns true once the VM is protected in its new place. */
static bool make_move(const char *vm, const json_t *move)
{
    json_auto_t *pair = NULL;
    long long generation;

    kmr_ctl_pair_wait_refresh(vm, &pair);
    /* A handover has no direction, and would move the guest back. */
    if (!is_at(pair, move, "from")) {
        fprintf(stderr, "%s is not moved: its status has changed; try again\n",
                vm);
        return false;
    }
    print_move("Moving", move);
    generation = kmr_ctl_json_int(pair, "generation");
    if (!request_move(vm, move)) {
        return false;
    }
    for (unsigned ms = 0; ms < BEGIN_MS && is_at(pair, move, "from");
         ms += POLL_MS) {
        poll(NULL, 0, POLL_MS);
        kmr_ctl_pair_wait_refresh(vm, &pair);
    }
    if (!is_at(pair, move, "from") &&
        !kmr_ctl_pair_wait_replaced(vm, generation, &pair)) {
        return false;
    }
    if (!is_at(pair, move, "to")) {
        fprintf(stderr,
                "%s has not moved as planned; see kemarid's log on %s\n", vm,
                kmr_ctl_pair_status_node(pair, "primary"));
        return false;
    }
    return true;
}

/*
 * Adds a move to the set `made`. A move that comes up again was undone, as by a
 * constraint in Pacemaker, and repeating it would never end.
 */
static bool note_move(GHashTable *made, const char *vm, const json_t *move)
{
    char *key = g_strjoin(" ", vm, kmr_ctl_json_str(move, "role"),
                          kmr_ctl_json_str(move, "to"), NULL);

    if (!g_hash_table_add(made, key)) {
        fprintf(stderr, "%s has moved back; see kemarictl events %s\n", vm, vm);
        return false;
    }
    return true;
}

static json_t *first_move(const json_t *plan)
{
    return json_array_get(json_object_get(plan, "moves"), 0);
}

static bool must_wait(const json_t *plan)
{
    return json_is_true(json_object_get(first_move(plan), "must_wait"));
}

/* The VM keeps its standby here. In kemarid's queue, it would have none. */
static int wait_for_syncs(json_t **plan)
{
    int status = KMR_CTL_SUCCESS;

    puts("Waiting for the synchronizations of other VMs");
    while (status == KMR_CTL_SUCCESS && must_wait(*plan)) {
        poll(NULL, 0, POLL_MS);
        status = refresh_plan(plan);
    }
    return status;
}

/* Makes the first move, if it is still planned once its VM is locked. */
static int make_first_move(GHashTable *made, json_t **plan)
{
    json_auto_t *move = json_incref(first_move(*plan));
    const char *vm = kmr_ctl_json_str(move, "vm");
    struct kmr_ctl_lock *lock = kmr_ctl_lock_acquire(vm, "rebalance");
    int status = lock ? refresh_plan(plan) : KMR_CTL_FAILED;

    if (status == KMR_CTL_SUCCESS && json_equal(move, first_move(*plan))) {
        status = note_move(made, vm, move) && make_move(vm, move)
                     ? refresh_plan(plan)
                     : KMR_CTL_FAILED;
    }
    kmr_ctl_lock_release(lock);
    return status;
}

static int make_moves(json_t **plan)
{
    g_autoptr(GHashTable) made =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);
    int status = KMR_CTL_SUCCESS;

    while (status == KMR_CTL_SUCCESS && first_move(*plan)) {
        status = must_wait(*plan) ? wait_for_syncs(plan)
                                  : make_first_move(made, plan);
    }
    return status;
}

int kmr_ctl_rebalance_run(const struct kmr_ctl_args *args)
{
    json_auto_t *plan = NULL;
    int status = refresh_plan(&plan);
    const json_t *move;
    size_t i;

    setvbuf(stdout, NULL, _IOLBF, 0);
    if (status == KMR_CTL_SUCCESS && !kmr_ctl_command_flag(args, "--dry-run")) {
        status = make_moves(&plan);
    }
    if (status != KMR_CTL_SUCCESS) {
        return status;
    }
    print_nodes(plan);
    json_array_foreach(json_object_get(plan, "moves"), i, move) {
        print_move("Would move", move);
    }
    if (i == 0) {
        puts("No further move would improve the balance");
    }
    return KMR_CTL_SUCCESS;
}
