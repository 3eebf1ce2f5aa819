/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Moves the replicas of a running VM's disk to another path.
 *
 * At first, the new path is a symbolic link to the old image on each host. So
 * the definition can change at once, and each replica stays as it is. A host
 * without the guest then replaces its link with an empty image, which a resync
 * fills. A handover frees the last host. The definition leads to the current
 * data at all times, and no image is deleted.
 */
#include "kemarictl/operate/move_disk.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "common/safepath.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/operate/device_change.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/protection.h"

#define EMPTY_SUFFIX ".kemari-move" /* the image that awaits the new path */
#define CLOSE_TIMEOUT_MS 30000u
#define ROUNDS_MAX 8 /* It takes four, unless the guest moves by itself. */

struct move {
    struct kmr_ctl_device_change change; /* This comes first, as the state. */
    xmlNode *source;                     /* of the defined disk */
    json_t *hosts, *request;
};

/* ---- On each host ---- */

/* Waits until kemarid has closed this node's replica, and may overwrite it. */
static int await_stale(const char *name, char **ret_error)
{
    struct kmr_ctl_wait wait = { .timeout_ms = CLOSE_TIMEOUT_MS };
    KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = { .name = name };
    int err = 0;

    while (kmr_ctl_wait_next(&wait) &&
           !(err = kmr_ctl_vm_refresh(&vm, ret_error))) {
        const struct kmr_ctl_replica *own = kmr_ctl_vm_replica(&vm, vm.node);

        if (vm.suspended_s && !vm.runs_here &&
            !(own && (own->open || own->current || own->kept))) {
            return 0;
        }
    }
    return err ? err
               : kmr_ctl_error_set(ret_error, -EBUSY,
                                   "its replica is in use or kept; see: "
                                   "kemarictl status %s",
                                   name);
}

static int change_entry(const json_t *request, int directory, char **ret_error)
{
    const char *new = kmr_ctl_json_str(request, "new");
    const char *old = kmr_ctl_json_str(request, "old");
    const char *vm = kmr_ctl_json_str(request, "vm");
    g_autofree char *name = g_path_get_basename(new);
    g_autofree char *empty = g_strconcat(name, EMPTY_SUFFIX, NULL);
    g_autofree char *link = g_file_read_link(new, NULL);
    int err = 0;

    if (kmr_ctl_json_is(request, "step", "replace")) {
        if ((err = await_stale(vm, ret_error))) {
            return err;
        }
        err = renameat(directory, empty, directory, name) ? -errno : 0;
        /* kemarid may still watch the old path. */
        kmr_ctl_client_call(KMR_ARGV("check-replica", vm),
                            KMR_CTL_CLIENT_WAIT_MS, NULL, NULL);
    } else if (kmr_ctl_json_is(request, "step", "link")) {
        err = symlinkat(old, directory, name) ? -errno : 0;
    } else if (g_strcmp0(link, old) != 0) {
        err = link || access(new, F_OK) == 0 ? -EEXIST : 0;
    } else if (kmr_ctl_json_is(request, "step", "unlink")) {
        err = unlinkat(directory, name, 0) ? -errno : 0;
    }
    if (err == -EEXIST) {
        return kmr_ctl_error_set(ret_error, err,
                                 "%s exists; choose an unused path, on storage "
                                 "that the hosts do not share",
                                 new);
    }
    return err || fsync(directory) != 0
               ? kmr_ctl_error_file("create", new, err ? err : -errno,
                                    ret_error)
               : 0;
}

/*
 *   check    The new path is unused, or has the link of an interrupted run.
 *   unlink   Likewise, and deletes that link.
 *   link     Creates the link. Of two hosts that share the path, one fails.
 *   query    Gets the link's target, if it has yet to be replaced.
 *   replace  Replaces the link with the empty image.
 */
int kmr_ctl_move_disk_node(const json_t *request, char **ret_out,
                           char **ret_error)
{
    const char *new = kmr_ctl_json_str(request, "new");
    g_autofree char *parent = g_path_get_dirname(new);
    KMR_CTL_FD_AUTO int directory =
        kmr_safepath_open(parent, O_RDONLY | O_DIRECTORY);

    if (directory < 0) {
        return kmr_ctl_error_file("open the directory", parent, directory,
                                  ret_error);
    }
    if (kmr_ctl_json_is(request, "step", "query")) {
        g_autofree char *empty = g_strconcat(new, EMPTY_SUFFIX, NULL);

        /* Such a link may be the administrator's own. */
        if (g_file_test(new, G_FILE_TEST_IS_SYMLINK) &&
            access(empty, F_OK) != 0) {
            return kmr_ctl_error_set(
                ret_error, -EEXIST,
                "%s is a symbolic link, and there is no %s to replace it; "
                "choose an unused path",
                new, empty);
        }
        *ret_out = g_file_read_link(new, NULL);
        return 0;
    }
    return change_entry(request, directory, ret_error);
}

/* ---- In the command ---- */

/* Runs a step on `hosts`, and adds each output to the optional `outputs`. */
static int run_step(const struct move *move, json_t *hosts, const char *step,
                    json_t *outputs, char **ret_error)
{
    const char *node;
    json_t *unused;

    json_object_set_new(move->request, "step", json_string(step));
    json_object_foreach(hosts, node, unused) {
        g_autofree char *out = NULL;
        int err = kmr_ctl_nodes_run_on(node, "move-disk", move->request, &out,
                                       ret_error);

        if (err) {
            return kmr_ctl_error_prefix(ret_error, err, "%s: ", node);
        }
        if (*out) {
            json_object_set_new(outputs, node, json_string(out));
        }
    }
    return 0;
}

/* Checks or creates the empty images, and leaves the new path in the XML. */
static int provide_images(struct move *move, bool apply, char **ret_error)
{
    const char *new = kmr_ctl_json_str(move->request, "new");
    g_autofree char *empty = g_strconcat(new, EMPTY_SUFFIX, NULL);
    int err;

    kmr_xml_set(move->source, "file", empty);
    err = kmr_ctl_device_change_provision(&move->change, apply, ret_error);
    kmr_xml_set(move->source, "file", new);
    return err;
}

static int measure(struct kmr_ctl_device_change *change, char **ret_error)
{
    struct kmr_ctl_provision all = { .xml = change->op->vm.definition->xml,
                                     .source = change->op->vm.primary };
    int err = kmr_ctl_provision_ask_sizes(&all, ret_error);

    change->provision.sizes =
        json_pack("{s:O}", change->name,
                  json_object_get(all.sizes, change->name));
    change->provision.source = ""; /* The primary's host needs an image, too. */
    json_decref(all.sizes);
    return err;
}

static int check_vm(const struct kmr_ctl_vm *vm, char **ret_error)
{
    const char *fault = kmr_ctl_pair_status_network_fault(vm->pair);

    for (unsigned i = 0; i < vm->replica_count; i++) {
        fault = vm->replicas[i].kept ? vm->replicas[i].text : fault;
    }
    return vm->is_protected && !*fault
               ? 0
               : kmr_ctl_error_set(ret_error, -EBUSY,
                                   "a move needs a resync and a handover of "
                                   "%s, but %s; see: kemarictl status %s",
                                   vm->name,
                                   *fault ? fault : "it is not protected",
                                   vm->name);
}

static int select_disk(struct move *move, const char *target, char **ret_error)
{
    struct kmr_ctl_device_change *change = &move->change;
    const xmlNode *disk = kmr_ctl_device_change_find(change->defined, target);
    char name[KMR_CTL_CHANGE_NAME_MAX];

    move->source = kmr_xml_find(disk, "source[@file]");
    if (!change->provision.replicated || !kmr_domxml_is_writable(disk) ||
        !move->source) {
        return kmr_ctl_error_set(ret_error, -EINVAL,
                                 "%s has no replicated disk %s in an image "
                                 "file; see: kemarictl move-disk --help",
                                 change->vm, target);
    }
    kmr_ctl_device_change_name(disk, name);
    return kmr_ctl_device_change_select(change, name, ret_error);
}

/* The command line must mean the same when it is repeated elsewhere. */
static int parse(struct kmr_ctl_operation *op, char **ret_error)
{
    const char *path = op->args->operands[2];

    return g_path_is_absolute(path) && g_utf8_validate(path, -1, NULL)
               ? 0
               : kmr_ctl_error_set(ret_error, -EINVAL,
                                   "%s is not an absolute path", path);
}

static int check(struct kmr_ctl_operation *op, char **ret_error)
{
    g_autofree char *new = g_canonicalize_filename(op->args->operands[2], NULL);
    struct move *move = op->state;
    struct kmr_ctl_device_change *change = &move->change;
    char old[PATH_MAX];
    int err;

    if ((err = kmr_ctl_device_change_begin(op, ret_error)) ||
        (err = select_disk(move, op->args->operands[1], ret_error)) ||
        (err = kmr_ctl_nodes_hosts(change->vm, &move->hosts, ret_error))) {
        return err;
    }
    kmr_xml_prop(move->source, "file", old, sizeof(old));
    move->request =
        json_pack("{s:s, s:s, s:s}", "vm", change->vm, "old", old, "new", new);
    printf("Plan: disk %s of %s moves to %s on each host.\n"
           "The guest is handed over, and is unprotected during two full "
           "resyncs.\n",
           change->name, change->vm, new);
    if ((change->done = strcmp(old, new) == 0)) {
        return run_step(move, move->hosts, "query", NULL, ret_error);
    }
    if ((err = check_vm(&op->vm, ret_error)) ||
        (err = measure(change, ret_error)) ||
        (err = provide_images(move, false, ret_error)) ||
        (err = run_step(move, move->hosts, "check", NULL, ret_error))) {
        return err;
    }
    return kmr_ctl_device_change_store(change, false, ret_error);
}

/* `links` maps hosts without the guest to their old images. */
static int replace_links(struct move *move, json_t *links, char **ret_error)
{
    int err = kmr_ctl_device_change_suspend(&move->change, ret_error);
    const char *node;
    json_t *old;

    if (!err && !(err = run_step(move, links, "replace", NULL, ret_error))) {
        json_object_foreach(links, node, old) {
            printf("  %s no longer uses %s\n", node, json_string_value(old));
        }
    }
    return kmr_ctl_device_change_end(&move->change, err, ret_error);
}

/* Does what the hosts' present state calls for. */
static int advance(struct move *move, bool *ret_done, char **ret_error)
{
    struct kmr_ctl_vm *vm = &move->change.op->vm;
    json_auto_t *links = json_object(), *idle = NULL;
    int err;

    if ((err = run_step(move, move->hosts, "query", links, ret_error)) ||
        (err = kmr_ctl_vm_refresh(vm, ret_error))) {
        return err;
    }
    idle = json_copy(links);
    json_object_del(idle, vm->primary);
    if (json_object_size(idle) > 0) {
        return replace_links(move, idle, ret_error);
    }
    if ((vm->suspended_s && (err = kmr_ctl_protection_resume(vm, ret_error))) ||
        (err = kmr_ctl_protection_wait_replaced(vm, 0, ret_error))) {
        return err;
    }
    *ret_done = json_object_size(links) == 0;
    if (!json_object_get(links, vm->primary)) {
        return 0;
    }
    printf("Handing %s over to %s\n", vm->name, vm->standby);
    return kmr_ctl_vm_move(vm, "handover", ret_error);
}

static int run(struct kmr_ctl_operation *op, char **ret_error)
{
    struct move *move = op->state;
    bool done = false;
    int err = 0;

    if (!move->change.done &&
        ((err = provide_images(move, true, ret_error)) ||
         (err = run_step(move, move->hosts, "unlink", NULL, ret_error)) ||
         (err = run_step(move, move->hosts, "link", NULL, ret_error)) ||
         (err = kmr_ctl_device_change_store(&move->change, true, ret_error)))) {
        return err;
    }
    op->unfinished = op->await_protection = true;
    for (unsigned i = 0; !err && !done && i < ROUNDS_MAX; i++) {
        err = advance(move, &done, ret_error);
    }
    if (!done) {
        return err ? err
                   : kmr_ctl_error_set(ret_error, -EAGAIN,
                                       "%s keeps returning to %s; remove its "
                                       "location constraint",
                                       op->vm.name, op->vm.primary);
    }
    printf(
        move->change.suspended || op->resuming
            ? "Disk %s has moved. You can delete its old image on each host.\n"
            : "Disk %s has that path already.\n",
        move->change.name);
    return 0;
}

static void clear(void *state)
{
    struct move *move = state;

    json_decref(move->hosts);
    json_decref(move->request);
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
    .state_size = sizeof(struct move),
    .parse = parse,
    .check = check,
    .run = run,
    .clear = clear,
};
