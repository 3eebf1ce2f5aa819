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

#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/operate/move_disk_node.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/consequences.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/protection.h"

#define ROUNDS_MAX 8 /* It takes four, unless the guest moves by itself. */

/* Runs a step on one host after the other. Gets the optional outputs by host. */
static kmr_err run_step(struct kmr_ctl_move_disk *move, const char **hosts,
                        const char *step, json_t *outputs)
{
    move->request.step = step;
    KMR_INFO_EACH(node, hosts) {
        struct move_disk_reply reply;

        TRY(kmr_ctl_error_prefix(KMR_CTL_CALL(move_disk, node, &move->request,
                                              &reply),
                                 "%s: ", node));
        if (*reply.out) {
            json_object_set_new(outputs, node, json_string(reply.out));
        }
    }
    return 0;
}

/* Checks or creates the empty images, and leaves the new path in the XML. */
static kmr_err provide_images(struct kmr_ctl_move_disk *move, bool apply)
{
    const char *new = move->request.new;
    g_autofree char *empty = g_strconcat(new, KMR_CTL_MOVE_DISK_EMPTY, NULL);
    int err;

    kmr_xml_set(move->source, "file", empty);
    err = kmr_ctl_device_change_provision(&move->change, apply);
    kmr_xml_set(move->source, "file", new);
    return err;
}

static kmr_err measure(struct kmr_ctl_device_change *change)
{
    struct kmr_ctl_provision all = { .xml = change->op->vm.definition->xml,
                                     .source = change->op->vm.primary };
    int err = kmr_ctl_provision_ask_sizes(&all);

    change->provision.sizes =
        json_pack("{s:O}", change->name,
                  json_object_get(all.sizes, change->name));
    change->provision.source = ""; /* The primary's host needs an image, too. */
    json_decref(all.sizes);
    return err;
}

static kmr_err check_vm(const struct kmr_ctl_vm *vm)
{
    const char *fault = vm->pair->network.reason;

    for (unsigned i = 0; i < vm->replica_count; i++) {
        fault = vm->replicas[i].kept ? vm->replicas[i].text : fault;
    }
    return vm->is_protected && !*fault
               ? 0
               : kmr_ctl_fail(-EBUSY,
                              "a move needs a resync and a handover of "
                              "%s, but %s; see: kemarictl status %s",
                              vm->name, *fault ? fault : "it is not protected",
                              vm->name);
}

static kmr_err select_disk(struct kmr_ctl_move_disk *move, const char *target)
{
    struct kmr_ctl_device_change *change = &move->change;
    const xmlNode *disk = kmr_ctl_device_change_find(change->defined, target);
    char name[KMR_CTL_CHANGE_NAME_MAX];

    move->source = kmr_xml_find(disk, "source[@file]");
    if (!change->provision.replicated || !kmr_domxml_is_writable(disk) ||
        !move->source) {
        return kmr_ctl_fail(-EINVAL,
                            "%s has no replicated disk %s in an image "
                            "file; see: kemarictl move-disk --help",
                            change->vm, target);
    }
    kmr_ctl_device_change_name(disk, name);
    return kmr_ctl_device_change_select(change, name);
}

/* The command line must mean the same when it is repeated elsewhere. */
static kmr_err parse(struct kmr_ctl_operation *op)
{
    const char *path = op->args->operands[2];

    return g_path_is_absolute(path) && g_utf8_validate(path, -1, NULL)
               ? 0
               : kmr_ctl_fail(-EINVAL, "%s is not an absolute path", path);
}

/* ---- The plan ---- */

static kmr_err begin(struct kmr_ctl_operation *op, const char *target,
                     const char *new)
{
    struct kmr_ctl_move_disk *move = op->state;
    char old[PATH_MAX];

    TRY(kmr_ctl_device_change_begin(op));
    TRY(select_disk(move, target));
    move->hosts = kmr_ctl_nodes_hosts(op->vm.cluster.config, op->vm.name);
    kmr_xml_prop(move->source, "file", old, sizeof(old));
    move->request =
        (struct move_disk_request){ .vm = op->vm.name,
                                    .old = kmr_ctl_text("%s", old),
                                    .new = kmr_ctl_text("%s", new) };
    return 0;
}

/* Sets the request's old path to the one to which all hosts can return. */
static kmr_err find_origin(struct kmr_ctl_move_disk *move)
{
    json_auto_t *origins = json_object();

    TRY(run_step(move, move->hosts, "origin", origins));

    const char *origin = kmr_ctl_json_str(origins, move->change.op->vm.primary);

    KMR_INFO_EACH(node, move->hosts) {
        if (!*origin || !kmr_ctl_json_is(origins, node, origin)) {
            return kmr_ctl_fail(-ENOENT, "%s does not know the old path", node);
        }
    }
    move->request.old = kmr_ctl_text("%s", origin);
    return 0;
}

static void announce_undo(struct kmr_ctl_move_disk *move)
{
    move->back = true;
    printf("Plan: disk %s of %s returns to %s on each host.\n"
           "Its new images are deleted. The guest may be handed over, and is "
           "unprotected during the resyncs.\n",
           move->change.name, move->change.vm, move->request.old);
}

void kmr_ctl_move_disk_plan_undo(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_operands *operands = &op->vm.unfinished.operands;
    g_autofree char *new = g_canonicalize_filename(operands->path, NULL);
    g_autofree char *error = NULL;

    if (CATCH(&error,
              kmr_ctl_vm_require(&op->vm, KMR_CTL_NEEDS_GUEST |
                                              KMR_CTL_NEEDS_DEFINITION)) == 0 &&
        CATCH(&error, begin(op, operands->device, new)) == 0 &&
        CATCH(&error, find_origin(op->state)) == 0) {
        announce_undo(op->state);
        return;
    }
    printf("The move cannot be undone now: %s\n"
           "Keep the old images: the new path may be a link to them. To go "
           "back later, give move-disk the old path.\n",
           error);
}

/* Returns true if the request reverses a move that was given up. */
static bool turn_around(struct kmr_ctl_move_disk *move)
{
    const struct move_disk_request forward = move->request;

    move->request.new = forward.old;
    if (QUIETLY(find_origin(move)) == 0 &&
        strcmp(move->request.old, forward.new) == 0) {
        return true;
    }
    move->request = forward;
    return false;
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    g_autofree char *new = g_canonicalize_filename(op->args->operands[2], NULL);
    struct kmr_ctl_move_disk *move = op->state;
    struct kmr_ctl_device_change *change = &move->change;

    KMR_CTL_OPERAND_SET(&op->record, path, new);
    TRY(begin(op, op->args->operands[1], new));
    if (turn_around(move)) {
        announce_undo(move);
        return 0;
    }
    printf("Plan: disk %s of %s moves to %s on each host.\n"
           "The guest is handed over, and is unprotected during two full "
           "resyncs.\n",
           change->name, change->vm, new);
    if ((change->done = strcmp(move->request.old, new) == 0)) {
        return run_step(move, move->hosts, "query", NULL);
    }
    TRY(check_vm(&op->vm));
    TRY(kmr_ctl_protection_check_memory(&op->vm, op->vm.primary));
    TRY(kmr_ctl_consequences_check_handover(change->vm));
    TRY(measure(change));
    TRY(provide_images(move, false));
    TRY(run_step(move, move->hosts, "check", NULL));
    return kmr_ctl_device_change_store(change, false);
}

/* ---- The rounds ---- */

static kmr_err define_old_path(struct kmr_ctl_move_disk *move)
{
    const char *old = move->request.old;

    if (kmr_xml_prop_is(move->source, "file", old)) {
        return 0;
    }
    kmr_xml_set(move->source, "file", old);
    return kmr_ctl_device_change_store(&move->change, true);
}

/*
 * `idle` maps hosts without the guest to the images that they give up. If they
 * are the `last` to go back, the next standby already gets the old path.
 */
static kmr_err swap_images(struct kmr_ctl_move_disk *move, json_t *idle,
                           bool last)
{
    const char *node;
    json_t *image;
    int err;

    move->request.standby = kmr_ctl_text("%s", move->change.op->vm.standby);
    if (!(err = kmr_ctl_device_change_suspend(&move->change)) &&
        !(err = run_step(move, kmr_info_read_keys(kmr_ctl_task_pool(), idle),
                         move->back ? "revert" : "replace", NULL))) {
        json_object_foreach(idle, node, image) {
            printf("  %s no longer uses %s\n", node, json_string_value(image));
        }
        err = move->back && last ? define_old_path(move) : 0;
    }
    return kmr_ctl_device_change_end(&move->change, err);
}

static kmr_err await_standby(struct kmr_ctl_vm *vm)
{
    int err = vm->suspended_s ? kmr_ctl_protection_resume(vm) : 0;

    return err ? err : kmr_ctl_protection_wait_replaced(vm, 0);
}

/* Does what the hosts' present state calls for. */
static kmr_err advance(struct kmr_ctl_move_disk *move, bool *ret_done)
{
    struct kmr_ctl_vm *vm = &move->change.op->vm;
    json_auto_t *left = json_object(), *idle = NULL;
    int err;

    TRY(run_step(move, move->hosts, move->back ? "moved" : "query", left));
    TRY(kmr_ctl_vm_refresh(vm));
    if ((*ret_done = json_object_size(left) == 0)) {
        return 0;
    }
    idle = json_copy(left);
    json_object_del(idle, vm->primary);
    if (json_object_size(idle) > 0) {
        return swap_images(move, idle, json_equal(idle, left));
    }
    if ((err = await_standby(vm)) || !json_object_get(left, vm->primary)) {
        return err;
    }
    printf("Handing %s over to %s\n", vm->name, vm->standby);
    return kmr_ctl_vm_move(vm, "handover");
}

static kmr_err swap_all(struct kmr_ctl_move_disk *move)
{
    const struct kmr_ctl_vm *vm = &move->change.op->vm;
    bool done = false;
    int err = 0;

    for (unsigned i = 0; !err && !done && i < ROUNDS_MAX; i++) {
        err = advance(move, &done);
    }
    return err || done ? err
                       : kmr_ctl_fail(-EAGAIN,
                                      "%s keeps returning to %s; remove "
                                      "its location constraint",
                                      vm->name, vm->primary);
}

/* Deletes the move's files, and names those that are still needed. */
static kmr_err clean(struct kmr_ctl_move_disk *move)
{
    json_auto_t *links = json_object();
    const char *node;
    json_t *link;
    int err;

    move->request.protected = move->change.op->vm.is_protected;
    err = run_step(move, move->hosts, "clean", links);
    json_object_foreach(links, node, link) {
        printf("Keep the link %s on %s until the VM has left that node.\n",
               json_string_value(link), node);
    }
    return err;
}

kmr_err kmr_ctl_move_disk_undo(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_move_disk *move = op->state;
    g_autofree char *obstacle = NULL;

    /* The definition has never had the new path. */
    if (!op->unfinished) {
        return clean(move);
    }
    move->back = true;
    TRY(find_origin(move));
    TRY(swap_all(move));
    TRY(define_old_path(move));
    /* Whatever prevents a standby now, it is not the move. */
    if (CATCH(&obstacle, await_standby(&op->vm)) != 0) {
        printf("Warning: %s\n", obstacle);
    }
    op->await_protection = false;
    printf("Disk %s is back in %s.\n", move->change.name, move->request.old);
    return clean(move);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_move_disk *move = op->state;
    struct kmr_ctl_vm *vm = &op->vm;
    int err;

    if (move->back) {
        op->unfinished = true;
        return kmr_ctl_move_disk_undo(op);
    }
    op->wants_undo = !op->resuming;
    if (!move->change.done &&
        ((err = provide_images(move, true)) ||
         (err = run_step(move, move->hosts, "unlink", NULL)) ||
         (err = run_step(move, move->hosts, "link", NULL)) ||
         (err = kmr_ctl_device_change_store(&move->change, true)))) {
        return err;
    }
    op->unfinished = op->await_protection = true;
    if ((err = swap_all(move)) || (err = await_standby(vm))) {
        /* With a standby, there is time to ask before a long copy is lost. */
        op->wants_undo = QUIETLY(kmr_ctl_vm_refresh(vm)) == 0 &&
                         vm->primary[0] && !vm->is_protected;
        return err;
    }
    /* A link that is left behind does no harm. */
    QUIETLY(run_step(move, move->hosts, "finish", NULL));
    printf(
        move->change.suspended || op->resuming
            ? "Disk %s has moved. You can delete its old image on each host.\n"
            : "Disk %s has that path already.\n",
        move->change.name);
    return 0;
}

void kmr_ctl_move_disk_clear(void *state)
{
    struct kmr_ctl_move_disk *move = state;

    json_decref(move->change.provision.sizes);
    kmr_ctl_device_change_clear(&move->change);
}

KMR_CTL_COMMAND(move_disk) = {
    .name = "move-disk",
    .operands = "VM DISK FILE",
    .group = KMR_CTL_GROUP_DEVICES,
    .summary = "Move a disk's replicas to other storage",
    .details = "FILE is the new path of the image on each host.\n"
               "To move a logical volume, use pvmove.",
    .needs = KMR_CTL_NEEDS_GUEST | KMR_CTL_NEEDS_DEFINITION,
    .leaves = KMR_CTL_UNFINISHED_DEVICE,
    .finishes = KMR_CTL_UNFINISHED_DEVICE,
    .moves_guests = true,
    .state_size = sizeof(struct kmr_ctl_move_disk),
    .parse = parse,
    .check = check,
    .run = run,
    .undo = kmr_ctl_move_disk_undo,
    .clear = kmr_ctl_move_disk_clear,
};
