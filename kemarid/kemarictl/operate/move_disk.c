/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Moves the replicas of a running VM's disk to another path.
 *
 * At first, the new path is a symbolic link to the old image on each host. So
 * the definition can change at once, and each replica stays as it is. A host
 * without the guest then replaces its link with an empty image, which a resync
 * fills. A handover frees the last host. The definition leads to the current
 * data at all times, and no old image is deleted.
 *
 * The undo takes the same rounds, in which the links replace the new images.
 * Then the definition gets the old path again.
 */
#include "kemarictl/operate/move_disk.h"

#include <errno.h>
#include <stdio.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/guard/judge.h"
#include "kemarictl/operate/move_disk_node.h"
#include "kemarictl/vm/protection.h"

#define ROUNDS_MAX 8 /* It takes four, unless the guest moves by itself. */

/* A path that a host has got from a step (move_disk_node.h). */
struct found {
    const char *node, *path;
};

/* Runs a step on one host after the other. Appends to the optional `found`. */
static kmr_err run_on(const struct kmr_ctl_move_disk *move, const char **hosts,
                      const char *step, struct found ***found)
{
    const struct kmr_ctl_vm *vm = &move->change.op->vm;
    const struct move_disk_request request = {
        .step = step,
        .vm = vm->name,
        .old = move->old,
        .new = move->new,
        .standby = move->standby,
        .protected = vm->is_protected,
    };

    KMR_INFO_EACH(node, hosts) {
        struct move_disk_reply reply = { 0 };

        TRY(kmr_ctl_error_prefix(KMR_CTL_CALL(move_disk, node, &request,
                                              &reply),
                                 "%s: ", node));
        struct found item = { node, reply.out };

        if (found && *item.path) {
            KMR_CTL_APPEND_COPY(*found, item);
        }
    }
    return 0;
}

static kmr_err run_step(const struct kmr_ctl_move_disk *move, const char *step,
                        struct found ***found)
{
    return run_on(move, move->change.provision.hosts, step, found);
}

/* Gives the disk another path in `change.defined`. */
static void set_path(const struct kmr_ctl_move_disk *move, const char *path)
{
    kmr_xml_set(kmr_xml_child(move->disk->element, "source"), "file", path);
}

/* Checks or creates the empty images, and leaves the new path in the XML. */
static kmr_err provide_images(const struct kmr_ctl_move_disk *move, bool apply)
{
    set_path(move, kmr_ctl_text("%s" KMR_CTL_MOVE_DISK_EMPTY, move->new));
    TRY(kmr_ctl_device_change_provision(&move->change, apply));
    set_path(move, move->new);
    return 0;
}

/* ---- The plan ---- */

/* The command line must mean the same when it is repeated elsewhere. */
static kmr_err parse(struct kmr_ctl_operation *op)
{
    const char *path = op->args->operands[2];

    if (!g_path_is_absolute(path) || !g_utf8_validate(path, -1, NULL)) {
        return kmr_ctl_fail(-EINVAL, "%s is not an absolute path", path);
    }
    return 0;
}

static kmr_err begin(struct kmr_ctl_operation *op, const char *target,
                     const char *new)
{
    struct kmr_ctl_move_disk *move = op->state;

    TRY(kmr_ctl_device_change_begin(op));
    move->disk = kmr_ctl_domain_disk(move->change.defined, target);
    if (!move->disk || !move->disk->replicated ||
        move->disk->kind != KMR_CTL_DISK_FILE) {
        return kmr_ctl_fail(-EINVAL,
                            "%s has no replicated disk %s in an image "
                            "file; see: kemarictl move-disk --help",
                            op->vm.name, target);
    }
    move->old = move->disk->path;
    move->new = kmr_ctl_keep(g_canonicalize_filename(new, NULL), g_free);
    return kmr_ctl_device_change_select(&move->change, target);
}

/* Sets the old path to the one to which all hosts can return. */
static kmr_err find_origin(struct kmr_ctl_move_disk *move)
{
    struct found **origins = NULL;

    TRY(run_step(move, "origin", &origins));
    auto origin = KMR_INFO_FIND(origins, node, move->change.op->vm.primary);

    KMR_INFO_EACH(node, move->change.provision.hosts) {
        auto own = KMR_INFO_FIND(origins, node, node);

        if (!origin || !own || !g_str_equal(own->path, origin->path)) {
            return kmr_ctl_fail(-ENOENT, "%s does not know the old path", node);
        }
    }
    move->old = origin->path;
    return 0;
}

static void plan_return(struct kmr_ctl_move_disk *move, const char *text,
                        struct kmr_ctl_plan *plan)
{
    set_path(move, move->old);
    KMR_CTL_PLAN(plan, KMR_CTL_DEFINE, .vm = move->change.vm, .text = text,
                 .xml = kmr_ctl_device_change_definition(&move->change).xml);
}

/*
 * Another VM may have taken the old path. The DEFINE itself is declared only
 * later, because it would keep all other definitions waiting for the resyncs.
 */
static kmr_err check_return(struct kmr_ctl_move_disk *move)
{
    const struct kmr_ctl_cluster *cluster = &move->change.op->vm.cluster;
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan plan = {};

    plan_return(move, NULL, &plan);
    return kmr_ctl_judge_plan(cluster, &plan, false, NULL);
}

static kmr_err plan_undo(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_move_disk *move = op->state;

    TRY(check_return(move));
    move->back = true;
    kmr_ctl_plan_summarize(&op->plan,
                           "disk %s of %s returns to %s on each host.",
                           move->change.name, op->vm.name, move->old);
    KMR_CTL_PLAN(&op->plan, KMR_CTL_GIVE_UP, .vm = op->vm.name,
                 .outdated = true,
                 .text = "Its new images are deleted. The guest may be handed "
                         "over, and is unprotected during the resyncs.");
    return 0;
}

static kmr_err plan_cancel(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_operands *operands = &op->vm.unfinished.operands;

    TRY(kmr_ctl_vm_require(&op->vm,
                           KMR_CTL_NEEDS_GUEST | KMR_CTL_NEEDS_DEFINITION));
    TRY(begin(op, operands->device, operands->path));
    TRY(find_origin(op->state));
    return plan_undo(op);
}

void kmr_ctl_move_disk_plan_undo(struct kmr_ctl_operation *op)
{
    if (plan_cancel(op) != 0) {
        kmr_ctl_plan_note(
            &op->plan,
            "The move cannot be undone now: %s\n"
            "Keep the old images: the new path may be a link to "
            "them. To go back later, give move-disk the old path.",
            kmr_ctl_last_error());
    }
}

/* Returns true if the command reverses a move that was given up. */
static bool turn_around(struct kmr_ctl_move_disk *move)
{
    struct kmr_ctl_move_disk reverse = *move;

    reverse.new = move->old;
    if (QUIETLY(find_origin(&reverse)) != 0 ||
        !g_str_equal(reverse.old, move->new)) {
        return false;
    }
    *move = reverse;
    return true;
}

static kmr_err check_vm(const struct kmr_ctl_vm *vm)
{
    const char *fault = vm->is_protected ? NULL : "it is not protected";

    for (unsigned i = 0; i < vm->replica_count; i++) {
        fault = vm->replicas[i].kept ? vm->replicas[i].text : fault;
    }
    /* The new path would be a link to an image that the guest does not use. */
    if (kmr_info_count(vm->pair->redefined_disks) > 0) {
        fault = "its definition does not name the images with its data";
    }
    if (fault) {
        return kmr_ctl_fail(-EBUSY,
                            "a move needs a resync and a handover of "
                            "%s, but %s; see: kemarictl status %s",
                            vm->name, fault, vm->name);
    }
    return kmr_ctl_protection_check_memory(vm, vm->primary);
}

static kmr_err measure(struct kmr_ctl_device_change *change)
{
    struct kmr_ctl_provision all = { .xml = change->op->vm.definition->xml,
                                     .source = change->op->vm.primary };

    TRY(kmr_ctl_provision_ask_sizes(&all));
    change->provision.sizes =
        kmr_ctl_keep_json(json_pack("{s:O}", change->name,
                                    json_object_get(all.sizes, change->name)));
    change->provision.source = ""; /* The primary's host needs an image, too. */
    return 0;
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_move_disk *move = op->state;
    struct kmr_ctl_device_change *change = &move->change;

    TRY(begin(op, op->args->operands[1], op->args->operands[2]));
    KMR_CTL_OPERAND_SET(&op->record, path, move->new);
    if (turn_around(move)) {
        return plan_undo(op);
    }
    change->done = g_str_equal(move->old, move->new);
    if (change->done) {
        /* The definition has the new path, but a host may have only a link. */
        struct found **links = NULL;

        TRY(run_step(move, "query", &links));
        if (!links && !op->resuming) {
            kmr_ctl_plan_summarize(&op->plan, "disk %s of %s stays at %s.",
                                   change->name, change->vm, move->new);
            return 0;
        }
    }
    kmr_ctl_plan_summarize(&op->plan, "disk %s of %s moves to %s on each host.",
                           change->name, change->vm, move->new);
    /* A host gives up only a replica that is stale by then. */
    KMR_CTL_PLAN(&op->plan, KMR_CTL_GIVE_UP, .vm = change->vm, .outdated = true,
                 .text = "The guest is handed over, and is unprotected during "
                         "two full resyncs.");
    if (change->done) {
        return 0;
    }
    TRY(check_vm(&op->vm));
    set_path(move, move->new);
    TRY(kmr_ctl_device_change_plan(change));
    KMR_CTL_PLAN(&op->plan, KMR_CTL_MOVE, .vm = change->vm);
    TRY(measure(change));
    TRY(provide_images(move, false));
    return run_step(move, "check", NULL);
}

/* ---- The rounds ---- */

static kmr_err define_old_path(struct kmr_ctl_move_disk *move)
{
    const struct kmr_ctl_vm *vm = &move->change.op->vm;
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *stored = NULL;
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan plan = {};

    TRY(kmr_ctl_definition_load(vm->cluster.config, vm->name, &stored));
    auto disk = kmr_ctl_domain_disk(stored->domain, move->change.name);

    if (disk && g_strcmp0(disk->path, move->old) == 0) {
        return 0;
    }
    plan_return(move, "The definition gets the old path again.", &plan);
    TRY(kmr_ctl_operation_amend(move->change.op, &plan));
    return kmr_ctl_device_change_store(&move->change);
}

/*
 * Has the hosts without the guest give up the images that are `left`. If they
 * are the last to go back, the next standby already gets the old path.
 */
static kmr_err swap_idle(struct kmr_ctl_move_disk *move, struct found **left)
{
    const struct kmr_ctl_vm *vm = &move->change.op->vm;
    const char *step = move->back ? "revert" : "replace";

    move->standby = kmr_ctl_text("%s", vm->standby);
    TRY(kmr_ctl_device_change_suspend(&move->change));
    KMR_INFO_EACH(image, left) {
        if (!g_str_equal(image->node, vm->primary)) {
            TRY(run_on(move, (const char *[]){ image->node, NULL }, step,
                       NULL));
            printf("  %s no longer uses %s\n", image->node, image->path);
        }
    }
    if (move->back && !KMR_INFO_FIND(left, node, vm->primary)) {
        TRY(define_old_path(move));
    }
    return 0;
}

static kmr_err await_standby(struct kmr_ctl_vm *vm)
{
    if (vm->suspended_s) {
        TRY(kmr_ctl_protection_resume(vm));
    }
    return kmr_ctl_protection_wait_replaced(vm, 0);
}

/* Only now is there a standby to judge, even in an undo or a repeated move. */
static kmr_err hand_over(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan plan = {};

    KMR_CTL_PLAN(&plan, KMR_CTL_MOVE, .vm = vm->name,
                 .text = kmr_ctl_text("Handing %s over to %s", vm->name,
                                      vm->standby));
    TRY(kmr_ctl_operation_amend(op, &plan));
    return kmr_ctl_vm_move(vm, "handover");
}

/* Does what the hosts' present state calls for. */
static kmr_err advance(struct kmr_ctl_move_disk *move, struct found **left)
{
    struct kmr_ctl_vm *vm = &move->change.op->vm;
    bool only_primary = !left[1] && g_str_equal(left[0]->node, vm->primary);

    if (!only_primary) {
        return kmr_ctl_device_change_end(&move->change, swap_idle(move, left));
    }
    TRY(await_standby(vm));
    /* The guest may have moved by itself meanwhile. */
    return g_str_equal(left[0]->node, vm->primary) ? hand_over(move->change.op)
                                                   : 0;
}

static kmr_err swap_all(struct kmr_ctl_move_disk *move)
{
    struct kmr_ctl_vm *vm = &move->change.op->vm;

    for (unsigned i = 0; i < ROUNDS_MAX; i++) {
        struct found **left = NULL;

        TRY(run_step(move, move->back ? "moved" : "query", &left));
        TRY(kmr_ctl_vm_refresh(vm));
        if (!left) {
            return 0;
        }
        TRY(advance(move, left));
    }
    return kmr_ctl_fail(
        -EAGAIN, "%s keeps returning to %s; remove its location constraint",
        vm->name, vm->primary);
}

/* Deletes the move's files, and names those that are still needed. */
static kmr_err clean(const struct kmr_ctl_move_disk *move)
{
    struct found **links = NULL;
    int err = run_step(move, "clean", &links);

    KMR_INFO_EACH(link, links) {
        printf("Keep the link %s on %s until the VM has left that node.\n",
               link->path, link->node);
    }
    return err;
}

kmr_err kmr_ctl_move_disk_undo(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_move_disk *move = op->state;

    /* The definition has never had the new path. */
    if (!op->unfinished) {
        return clean(move);
    }
    if (!move->back) {
        TRY(find_origin(move));
        TRY(kmr_ctl_cluster_load(&op->vm.cluster, KMR_CTL_CLUSTER_CIB));
        TRY(check_return(move));
        move->back = true;
    }
    TRY(swap_all(move));
    TRY(define_old_path(move));
    /* Whatever prevents a standby now, it is not the move. */
    if (await_standby(&op->vm) != 0) {
        printf("Warning: %s\n", kmr_ctl_last_error());
    }
    op->await_protection = false;
    printf("Disk %s is back in %s.\n", move->change.name, move->old);
    return clean(move);
}

static kmr_err fill_images(struct kmr_ctl_move_disk *move)
{
    TRY(swap_all(move));
    return await_standby(&move->change.op->vm);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_move_disk *move = op->state;
    struct kmr_ctl_vm *vm = &op->vm;

    if (move->back) {
        op->unfinished = true;
        return kmr_ctl_move_disk_undo(op);
    }
    op->wants_undo = !op->resuming;
    if (!move->change.done) {
        TRY(provide_images(move, true));
        TRY(run_step(move, "unlink", NULL));
        TRY(run_step(move, "link", NULL));
        TRY(kmr_ctl_device_change_store(&move->change));
    }
    op->unfinished = op->await_protection = true;
    int err = fill_images(move);

    if (err) {
        /* With a standby, there is time to ask before a long copy is lost. */
        op->wants_undo = QUIETLY(kmr_ctl_vm_refresh(vm)) == 0 &&
                         vm->primary[0] && !vm->is_protected;
        return err;
    }
    /* A link that is left behind does no harm. */
    QUIETLY(run_step(move, "finish", NULL));
    printf(
        move->change.suspended || op->resuming
            ? "Disk %s has moved. You can delete its old image on each host.\n"
            : "Disk %s has that path already.\n",
        move->change.name);
    return 0;
}

KMR_CTL_COMMAND(move_disk) = {
    .name = "move-disk",
    .operands = "VM DISK FILE",
    .summary = "Move a disk's replicas to other storage",
    .details = "FILE is the new path of the image on each host.\n"
               "To move a logical volume, use pvmove.",
    KMR_CTL_DEVICE_CHANGE(struct kmr_ctl_move_disk),
    .moves_guests = true,
    .parse = parse,
    .check = check,
    .run = run,
    .undo = kmr_ctl_move_disk_undo,
};
