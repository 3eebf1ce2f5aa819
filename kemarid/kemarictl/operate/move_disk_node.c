/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Changes one host's files for `kemarictl move-disk`. The header describes the
 * steps, and run_step() has the function of each.
 *
 * "The link" is the symbolic link to the old image at the new path. "The way
 * back" is a second one beside it, which exists until the move is complete.
 * Going back only renames, so it works on a full file system.
 */
#include "kemarictl/operate/move_disk_node.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/safepath.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/vm.h"

#define BACK_SUFFIX ".kemari-old"
#define UNDONE_SUFFIX ".kemari-undone"
/* kemarid ends a task after 60 s, so a replica gets half of that to close. */
#define CLOSE_TIMEOUT_MS 30000u
#define INSPECT_TIMEOUT_MS 15000

struct task {
    const struct move_disk_request *request;
    const char *old, *new; /* paths */
    int directory;      /* of the new path, which has the next four entries */
    const char *name;   /* the new path itself: the link, or the new image */
    const char *empty;  /* the image that will replace the link */
    const char *back;   /* the way back */
    const char *undone; /* the new image, if an undo has kept it */
    struct kmr_ctl_vm *vm;
    const char *out; /* for the reply, or NULL */
};

static bool has_entry(const struct task *task, const char *name)
{
    return faccessat(task->directory, name, F_OK, AT_SYMLINK_NOFOLLOW) == 0;
}

/* Returns the target of a link as a scratch value, or NULL. */
static const char *read_link(const struct task *task, const char *name)
{
    char target[PATH_MAX];
    ssize_t length = readlinkat(task->directory, name, target, sizeof(target));

    return length < 0 ? NULL : kmr_ctl_text("%.*s", (int)length, target);
}

static bool links_to_old(const struct task *task, const char *name)
{
    return g_strcmp0(read_link(task, name), task->old) == 0;
}

static kmr_err refuse_used(const struct task *task)
{
    return kmr_ctl_fail(-EEXIST,
                        "%s exists; choose an unused path, on storage "
                        "that the hosts do not share",
                        task->new);
}

static kmr_err fail_to_create(const struct task *task)
{
    return errno == EEXIST ? refuse_used(task)
                           : kmr_ctl_error_file("create", task->new, -errno);
}

/* Makes a change durable. `result` is that of its system call. */
static kmr_err commit(const struct task *task, int result)
{
    return result || fsync(task->directory) ? fail_to_create(task) : 0;
}

/* ---- The replica ---- */

static struct kmr_ctl_replica own_replica(const struct kmr_ctl_vm *vm)
{
    const struct kmr_ctl_replica *own = kmr_ctl_vm_replica(vm, vm->node);

    return own ? *own : (struct kmr_ctl_replica){ 0 };
}

/* Waits until kemarid has closed this node's replica, and may overwrite it. */
static kmr_err await_stale(struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = CLOSE_TIMEOUT_MS };

    while (kmr_ctl_wait_next(&wait)) {
        TRY(kmr_ctl_vm_refresh(vm));

        struct kmr_ctl_replica own = own_replica(vm);

        if (vm->suspended_s && !vm->runs_here &&
            !(own.open || own.current || own.kept)) {
            return 0;
        }
    }
    return kmr_ctl_fail(-EBUSY,
                        "its replica is in use or kept; see: "
                        "kemarictl status %s",
                        vm->name);
}

/* Has kemarid inspect the images again, as it may still watch the old path. */
static kmr_err reinspect_replica(struct kmr_ctl_vm *vm)
{
    QUIETLY(kmr_ctl_client_call(KMR_ARGV("check-replica", vm->name),
                                INSPECT_TIMEOUT_MS, NULL));
    return kmr_ctl_vm_refresh(vm);
}

/*
 * Returns true if a QEMU may have the image open by the new path. The link must
 * then stay: kemarid takes an open image that has left its path for damaged.
 */
static bool needs_link(struct task *task)
{
    struct kmr_ctl_domain *live = NULL;

    if (QUIETLY(reinspect_replica(task->vm)) != 0) {
        return true;
    }
    if (!own_replica(task->vm).open) {
        return false;
    }
    if (QUIETLY(kmr_ctl_local_domain_read(task->vm->name, KMR_CTL_VIEW_FULL,
                                          &live)) != 0) {
        return true;
    }
    KMR_CTL_EACH_DISK(disk, live) {
        if (g_strcmp0(disk->path, task->new) == 0) {
            return true;
        }
    }
    return false;
}

/* An undo leaves the link in place while a QEMU has the image open by it. */
static bool has_used_link(struct task *task)
{
    return links_to_old(task, task->name) && needs_link(task);
}

/* ---- Forward ---- */

static kmr_err check_unused(struct task *task)
{
    bool is_taken =
        has_entry(task, task->name) && !links_to_old(task, task->name);

    return is_taken ? refuse_used(task) : 0;
}

static kmr_err remove_link(struct task *task)
{
    if (links_to_old(task, task->name) && !needs_link(task)) {
        return commit(task, unlinkat(task->directory, task->name, 0));
    }
    return check_unused(task);
}

static kmr_err create_link(struct task *task)
{
    if (!has_used_link(task) &&
        symlinkat(task->old, task->directory, task->name) != 0) {
        return fail_to_create(task);
    }
    unlinkat(task->directory, task->back, 0);
    return commit(task, symlinkat(task->old, task->directory, task->back));
}

static kmr_err query(struct task *task)
{
    task->out = read_link(task, task->name);
    if (!task->out || has_entry(task, task->empty)) {
        return 0;
    }
    if (has_entry(task, task->back)) {
        return kmr_ctl_fail(
            -EALREADY,
            "the move is being undone; to finish that, "
            "run `kemarictl cancel %s`, or else move the disk to %s",
            task->vm->name, task->out);
    }
    /* Such a link may be the administrator's own. */
    return kmr_ctl_fail(
        -EEXIST,
        "%s is a symbolic link, and there is no %s to replace it; "
        "choose an unused path",
        task->new, task->empty);
}

static kmr_err replace(struct task *task)
{
    int directory = task->directory;
    struct stat image;

    TRY(await_stale(task->vm));
    /*
     * kemarid forgets the old image's stamp, by which it notices a change. So
     * the way back stores the image's mtime, for old_is_unchanged().
     */
    if (fstatat(directory, task->back, &image, 0) == 0) {
        utimensat(directory, task->back,
                  (struct timespec[]){ image.st_atim, image.st_mtim },
                  AT_SYMLINK_NOFOLLOW);
    }

    int err =
        commit(task, renameat(directory, task->empty, directory, task->name));

    QUIETLY(reinspect_replica(task->vm));
    return err;
}

static kmr_err finish(struct task *task)
{
    unlinkat(task->directory, task->back, 0);
    return commit(task, 0);
}

/* ---- Back ---- */

static kmr_err get_origin(struct task *task)
{
    task->out = read_link(task, task->back);
    if (!task->out) {
        return kmr_ctl_fail(-ENOENT, "there is no link %s%s", task->new,
                            BACK_SUFFIX);
    }
    if (access(task->out, F_OK) != 0) {
        return kmr_ctl_error_file("find", task->out, -errno);
    }
    return 0;
}

static kmr_err get_moved(struct task *task)
{
    task->out = links_to_old(task, task->name) ? NULL : task->new;
    return 0;
}

static bool old_is_unchanged(const struct task *task)
{
    struct stat image, link;

    return fstatat(task->directory, task->back, &image, 0) == 0 &&
           fstatat(task->directory, task->back, &link, AT_SYMLINK_NOFOLLOW) ==
               0 &&
           image.st_mtim.tv_sec == link.st_mtim.tv_sec &&
           image.st_mtim.tv_nsec == link.st_mtim.tv_nsec;
}

static kmr_err revert(struct task *task)
{
    struct kmr_ctl_vm *vm = task->vm;
    int directory = task->directory;

    TRY(await_stale(vm));
    /* Until the next standby is in sync, this is the second newest data. */
    if (strcmp(task->request->standby, vm->node) == 0) {
        unlinkat(directory, task->undone, 0);
        if (linkat(directory, task->name, directory, task->undone, 0) != 0 &&
            errno != ENOENT && errno != ENOSPC) {
            return kmr_ctl_error_file("keep", task->new, -errno);
        }
    }
    /* A hard link to the way back needs no inode, and replaces the image. */
    unlinkat(directory, task->empty, 0);
    if (linkat(directory, task->back, directory, task->empty, 0) != 0) {
        return fail_to_create(task);
    }
    TRY(commit(task, renameat(directory, task->empty, directory, task->name)));
    TRY(reinspect_replica(vm));

    /*
     * The old image was stale when replace() gave it up, so a resync may
     * overwrite it. If it has changed since, it is kept for the administrator.
     */
    struct kmr_ctl_replica own = own_replica(vm);

    if (own.intact || own.empty || !old_is_unchanged(task)) {
        return 0;
    }
    return kmr_ctl_client_call(KMR_ARGV("discard", vm->name,
                                        "--accept-data-loss"),
                               INSPECT_TIMEOUT_MS, NULL);
}

static kmr_err clean(struct task *task)
{
    if (has_used_link(task)) {
        task->out = task->new;
    } else if (links_to_old(task, task->name)) {
        unlinkat(task->directory, task->name, 0);
    }
    if (task->request->protected) {
        unlinkat(task->directory, task->undone, 0);
    }
    unlinkat(task->directory, task->empty, 0);
    return finish(task);
}

static kmr_err run_step(struct task *task)
{
    static const struct {
        const char *name;
        kmr_err (*run)(struct task *task);
    } steps[] = {
        { "check", check_unused }, { "unlink", remove_link },
        { "link", create_link },   { "query", query },
        { "replace", replace },    { "finish", finish },
        { "origin", get_origin },  { "moved", get_moved },
        { "revert", revert },      { "clean", clean },
    };

    for (size_t i = 0; i < G_N_ELEMENTS(steps); i++) {
        if (strcmp(task->request->step, steps[i].name) == 0) {
            return steps[i].run(task);
        }
    }
    return kmr_ctl_fail(-ENOTSUP, "its kemarictl is too old for this move");
}

static bool gives_up_an_image(const json_t *request)
{
    return g_strv_contains(KMR_ARGV("replace", "revert", "clean"),
                           move_disk_request_read(NULL, request).step);
}

KMR_CTL_TASK_DEFINE(move_disk, .name = "move-disk", .destroys = true,
                    .is_harmful = gives_up_an_image);

static kmr_err move_disk_run(const struct move_disk_request *request,
                             struct move_disk_reply *reply)
{
    g_autofree char *parent = g_path_get_dirname(request->new);
    g_autofree char *name = g_path_get_basename(request->new);
    KMR_CTL_FD_AUTO int directory =
        kmr_safepath_open(parent, O_RDONLY | O_DIRECTORY);
    KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = { .name = request->vm };
    struct task task = {
        .request = request,
        .old = request->old,
        .new = request->new,
        .directory = directory,
        .name = name,
        .empty = kmr_ctl_text("%s" KMR_CTL_MOVE_DISK_EMPTY, name),
        .back = kmr_ctl_text("%s" BACK_SUFFIX, name),
        .undone = kmr_ctl_text("%s" UNDONE_SUFFIX, name),
        .vm = &vm,
    };

    if (directory < 0) {
        return kmr_ctl_error_file("open the directory", parent, directory);
    }
    TRY(run_step(&task));
    reply->out = task.out;
    return 0;
}
