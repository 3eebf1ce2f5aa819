/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Holds a file in a shell that waits for its input. See file_holder.h. */
#include "common/file_holder.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <glib.h>

#include "common/proc.h"

#define HELD_FD 3

/* The name is for ps(1) and for the kernel's report of an OOM kill. */
#define SCRIPT "printf kemari-keeper >/proc/self/comm; read -r line"

struct kmr_file_holder {
    struct kmr_proc proc;
    struct kmr_proc_watch *watch;
    int lifeline; /* The child reads this pipe until its end. */
    off_t size;
    kmr_file_holder_cb cb; /* NULL after kmr_file_holder_stop() */
    void *user;
};

static int spawn(int input, int held, pid_t *ret_pid)
{
    const char *const argv[] = { "sh", "-c", SCRIPT, nullptr };
    posix_spawn_file_actions_t actions;
    int rc;

    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO);
    posix_spawn_file_actions_adddup2(&actions, held, HELD_FD);
    posix_spawn_file_actions_addclosefrom_np(&actions, HELD_FD + 1);
    rc = posix_spawn(ret_pid, "/bin/sh", &actions, nullptr, (char *const *)argv,
                     environ);
    posix_spawn_file_actions_destroy(&actions);
    return -rc;
}

static void on_child_exit(const struct kmr_proc *proc, void *user)
{
    struct kmr_file_holder *holder = user;

    if (holder->cb) {
        holder->cb(holder->user); /* It may stop the holder, so reap later. */
    }
    waitpid(proc->pid, nullptr, WNOHANG);
    close(holder->lifeline);
    g_free(holder);
}

static int supervise(struct kmr_file_holder *holder, pid_t pid)
{
    int err = kmr_proc_read(pid, &holder->proc);

    if (!err) {
        err = kmr_proc_set_oom_score(&holder->proc, KMR_PROC_OOM_FIRST);
    }
    if (!err) {
        err = kmr_proc_watch_start(&holder->proc, on_child_exit, holder,
                                   &holder->watch);
    }
    if (err) {
        /* This is quick, because the caller still has the file. */
        kill(pid, SIGKILL);
        waitpid(pid, nullptr, 0);
    }
    return err;
}

int kmr_file_holder_start(int fd, kmr_file_holder_cb cb, void *user,
                          struct kmr_file_holder **ret_holder)
{
    g_autofree struct kmr_file_holder *holder =
        g_new0(struct kmr_file_holder, 1);
    struct stat file;
    int ends[2], err;
    pid_t pid;

    if (fstat(fd, &file) != 0 || pipe2(ends, O_CLOEXEC) != 0) {
        return -errno;
    }
    *holder = (struct kmr_file_holder){
        .lifeline = ends[1],
        .size = file.st_size,
        .cb = cb,
        .user = user,
    };
    err = spawn(ends[0], fd, &pid);
    close(ends[0]);
    if (!err) {
        err = supervise(holder, pid);
    }
    if (err) {
        close(ends[1]);
        return err;
    }
    *ret_holder = g_steal_pointer(&holder);
    return 0;
}

void kmr_file_holder_stop(struct kmr_file_holder *holder)
{
    if (holder) {
        holder->cb = nullptr;
        kill(holder->proc.pid, SIGKILL); /* It has not been reaped yet. */
    }
}

pid_t kmr_file_holder_pid(const struct kmr_file_holder *holder)
{
    return holder->proc.pid;
}

off_t kmr_file_holder_size(const struct kmr_file_holder *holder)
{
    return holder->size;
}

int kmr_file_holder_open(const struct kmr_file_holder *holder)
{
    g_autofree char *path =
        g_strdup_printf("/proc/%d/fd/%d", (int)holder->proc.pid, HELD_FD);
    /* Without O_NONBLOCK, a lease could stall the event loop. */
    int fd = open(path, O_RDWR | O_NONBLOCK | O_CLOEXEC);

    return fd < 0 ? -errno : fd;
}
