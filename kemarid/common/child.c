/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs child processes with a deadline, and collects their output. */
#include "common/child.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <glib.h>

#include "common/clock.h"
#include "common/file.h"
#include "common/loop.h"

/* The captured stdout or stderr of a child. */
struct sink {
    struct kmr_watch pipe; /* the read end; open while `pipe.on` is set */
    GString *text;
    size_t max;
    bool truncated;
};

struct kmr_child {
    pid_t pid;
    struct kmr_watch pidfd; /* becomes readable when the child exits */
    struct sink out, err;
    bool timed_out;
    bool awaited; /* kmr_child_run() waits for this child. */
    uint64_t started_ms;
    struct kmr_timer deadline;
    kmr_child_cb cb; /* NULL after kmr_child_cancel() */
    void *user;
};

static unsigned child_count;

unsigned kmr_child_count(void)
{
    return child_count;
}

bool kmr_child_is(const struct kmr_child *child, int pid)
{
    return pid == child->pid || getpgid(pid) == child->pid;
}

static void sink_close(struct sink *sink)
{
    if (sink->pipe.on) {
        kmr_watch_stop(&sink->pipe);
        close(sink->pipe.fd);
    }
}

/* Reads only once, up to a pipe's capacity, so that a grandchild that keeps
 * writing cannot stall the loop. */
static void sink_read(void *data)
{
    static char buf[KMR_CHILD_OUTPUT_MAX];
    struct sink *sink = data;
    ssize_t room = (ssize_t)(sink->max - sink->text->len);
    ssize_t got = sink->pipe.on ? read(sink->pipe.fd, buf, sizeof(buf)) : 0;

    if (got > 0) {
        g_string_append_len(sink->text, buf, MIN(got, room));
        sink->truncated |= got > room;
    } else if (got == 0 || errno != EAGAIN) {
        sink_close(sink);
    }
}

/* Returns the child's end of the pipe, or -errno. */
static int sink_open(struct sink *sink, size_t max)
{
    int ends[2];

    sink->text = g_string_new("");
    sink->max = max;
    if (pipe2(ends, O_CLOEXEC) < 0) {
        return -errno;
    }
    fcntl(ends[0], F_SETFL, O_NONBLOCK);
    kmr_watch_start(&sink->pipe, ends[0], sink_read, sink);
    return ends[1];
}

static void child_free(struct kmr_child *child)
{
    sink_close(&child->out);
    sink_close(&child->err);
    kmr_timer_stop(&child->deadline);
    g_string_free(child->out.text, TRUE);
    g_string_free(child->err.text, TRUE);
    g_free(child);
}

/* The child is not reaped yet, so its process group ID cannot be reused. */
static void kill_group(struct kmr_child *child)
{
    kill(-child->pid, SIGKILL);
}

static void on_timeout(void *data)
{
    struct kmr_child *child = data;

    child->timed_out = true;
    kill_group(child);
}

static void report_result(struct kmr_child *child, const siginfo_t *info)
{
    struct kmr_child_result res = { .end = KMR_CHILD_TIMEOUT };

    sink_read(&child->out);
    sink_read(&child->err);
    if (!child->timed_out) {
        res.end =
            info->si_code == CLD_EXITED ? KMR_CHILD_EXITED : KMR_CHILD_SIGNALED;
        res.code = info->si_status;
    }
    res.out = child->out.text->str;
    res.out_len = child->out.text->len;
    res.err = g_strchomp(child->err.text->str);
    res.truncated = child->out.truncated || child->err.truncated;
    res.took_ms = (uint32_t)(kmr_now_ms() - child->started_ms);
    child->cb(&res, child->user);
}

static void on_child_exit(void *data)
{
    struct kmr_child *child = data;
    siginfo_t info = { 0 };

    kill_group(child); /* No grandchild may outlive the child. */
    if (waitid(P_PID, (id_t)child->pid, &info, WEXITED | WNOHANG) < 0) {
        info.si_code = CLD_KILLED; /* Other code has reaped the child. */
    } else if (info.si_pid == 0) {
        /* The child cannot be reaped yet. */
        kmr_watch_once(&child->pidfd, child->pidfd.fd, on_child_exit, child);
        return;
    }
    child_count--;
    close(child->pidfd.fd);
    if (child->cb) {
        report_result(child, &info);
    }
    if (child->awaited) {
        kmr_loop_stop();
    }
    child_free(child);
}

/*
 * Runs the program in its own process group, with default signal handling and
 * no descriptors but `fds` (stdin, stdout, stderr). Returns 0 or -errno.
 */
static int spawn(const struct kmr_child_spec *spec, const int fds[3],
                 pid_t *ret_pid)
{
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attr;
    sigset_t none, all;
    g_auto(GStrv) env = g_get_environ();
    int rc;

    for (const char *const *pair = spec->env; pair && *pair; pair += 2) {
        env = g_environ_setenv(env, pair[0], pair[1], TRUE);
    }
    sigemptyset(&none);
    sigfillset(&all);
    /* An ignored hangup may arrive before the child has left our group. */
    sigdelset(&all, SIGHUP);
    posix_spawn_file_actions_init(&actions);
    posix_spawnattr_init(&attr);
    posix_spawn_file_actions_adddup2(&actions, fds[0], 0);
    posix_spawn_file_actions_adddup2(&actions, fds[1], 1);
    posix_spawn_file_actions_adddup2(&actions, fds[2], 2);
    posix_spawn_file_actions_addclosefrom_np(&actions, 3);
    posix_spawnattr_setflags(&attr, POSIX_SPAWN_SETPGROUP |
                                        POSIX_SPAWN_SETSIGMASK |
                                        POSIX_SPAWN_SETSIGDEF);
    posix_spawnattr_setpgroup(&attr, 0);
    posix_spawnattr_setsigmask(&attr, &none);
    posix_spawnattr_setsigdefault(&attr, &all);
    rc = posix_spawnp(ret_pid, spec->argv[0], &actions, &attr,
                      (char *const *)spec->argv, env);
    posix_spawn_file_actions_destroy(&actions);
    posix_spawnattr_destroy(&attr);
    if (rc == 0) {
        /* Children must not compete with the daemon for the CPU. */
        setpriority(PRIO_PROCESS, (id_t)*ret_pid, KMR_CHILD_NICE);
    }
    return -rc;
}

/* Returns a descriptor that yields the input, or -errno. A memfd is used
 * because the text may exceed a pipe's capacity. */
static int make_stdin(const struct kmr_child_spec *spec)
{
    const char *input = spec->input_fd ? NULL : spec->input;
    int fd = spec->input_fd ? fcntl(*spec->input_fd, F_DUPFD_CLOEXEC, 0)
                            : memfd_create("stdin", MFD_CLOEXEC);

    if (fd < 0) {
        return -errno;
    }
    if (input &&
        pwrite(fd, input, strlen(input), 0) != (ssize_t)strlen(input)) {
        close(fd);
        return -ENOSPC;
    }
    return fd;
}

/* Starts the child. Returns its pidfd, or -errno. */
static int launch(struct kmr_child *child, const struct kmr_child_spec *spec)
{
    int fds[] = { make_stdin(spec), sink_open(&child->out, spec->out_max),
                  sink_open(&child->err, spec->out_max) };
    /* If any of the three is a negative errno, so is their minimum. */
    int err = MIN(fds[0], MIN(fds[1], fds[2])), pidfd;

    err = err < 0 ? err : spawn(spec, fds, &child->pid);
    for (size_t i = 0; i < G_N_ELEMENTS(fds); i++) {
        if (fds[i] >= 0) {
            close(fds[i]);
        }
    }
    if (err) {
        return err;
    }
    pidfd = (int)syscall(SYS_pidfd_open, child->pid, 0u);
    if (pidfd < 0) {
        pidfd = -errno;
        kill_group(child);
        waitpid(child->pid, NULL, 0); /* This is quick after SIGKILL. */
    }
    return pidfd;
}

int kmr_child_start(const struct kmr_child_spec *spec, kmr_child_cb cb,
                    void *user, struct kmr_child **ret_child)
{
    struct kmr_child *child;
    int pidfd;

    if (spec->timeout_ms == 0 || spec->timeout_ms > KMR_CHILD_JOB_MAX_MS) {
        return -EINVAL;
    }
    if (child_count >= KMR_CHILD_MAX) {
        return -EAGAIN;
    }
    child = g_new0(struct kmr_child, 1);
    child->cb = cb;
    child->user = user;
    child->started_ms = kmr_now_ms();
    pidfd = launch(child, spec);
    if (pidfd < 0) {
        child_free(child);
        return pidfd;
    }
    kmr_watch_once(&child->pidfd, pidfd, on_child_exit, child);
    kmr_timer_start(&child->deadline, spec->timeout_ms, on_timeout, child);
    child_count++;
    if (ret_child) {
        *ret_child = child;
    }
    return 0;
}

int kmr_child_run(const struct kmr_child_spec *spec, kmr_child_cb cb,
                  void *user)
{
    struct kmr_child *child;
    int err = kmr_child_start(spec, cb, user, &child);

    if (err == 0) {
        child->awaited = true;
        kmr_loop_run();
    }
    return err;
}

void kmr_child_cancel(struct kmr_child *child)
{
    if (child) {
        child->cb = NULL;
        kill_group(child);
    }
}

void kmr_child_kill(struct kmr_child *child)
{
    kill_group(child);
}

uint64_t kmr_child_read_bytes(const struct kmr_child *child)
{
    static const char key[] = "rchar:";
    char line[64];

    return kmr_file_line(line, sizeof(line), "/proc/%d/io", (int)child->pid) &&
                   g_str_has_prefix(line, key)
               ? g_ascii_strtoull(line + strlen(key), nullptr, 10)
               : 0;
}
