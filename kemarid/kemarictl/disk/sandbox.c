/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Starts and supervises an unprivileged image tool; see sandbox.h. */
#include "kemarictl/disk/sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>

#include <glib.h>

#include "kemarictl/util/fd.h"
#include "kemarictl/util/scratch.h"

#define FAILED 126 /* the exit status of a tool that did not run to its end */

#define NOTIFY_OF(call)                              \
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1), \
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF)

struct supervisor {
    pid_t tool;
    int count;    /* the number of the tool's descriptors */
    int notifier; /* delivers the tool's system calls */
    bool tainted; /* The tool may have read an image. */
};

/* strerror() might open a file, for which the supervisor would ask itself. */
static int require(long result, const char *call)
{
    if (result < 0) {
        dprintf(STDERR_FILENO, "%s: %s\n", call, strerrordesc_np(errno));
        _exit(FAILED);
    }
    return (int)result;
}

static int exit_status(pid_t pid)
{
    int status;

    if (TEMP_FAILURE_RETRY(waitpid(pid, &status, 0)) == pid &&
        WIFEXITED(status)) {
        return WEXITSTATUS(status);
    }
    return FAILED;
}

/* Without its supervisor, the tool cannot even load its libraries. */
static void exec_tool(const char *const *argv, const char *program)
{
    GStrvBuilder *words = g_strv_builder_new();
    const char *id = kmr_ctl_text("%d", KMR_CTL_SANDBOX_FIRST_ID + getpid());
    const char *listener = kmr_ctl_text("LISTEN_PID=%d", getpid());

    g_strv_builder_add_many(words, "setpriv", "--reuid", id, "--regid", id,
                            "--clear-groups", "--pdeathsig", "KILL", "--",
                            "env", "-i", "LISTEN_FDS=1", listener, program,
                            NULL);
    g_strv_builder_addv(words, (const char **)argv + 1);
    require(execvp("setpriv", g_strv_builder_end(words)), "setpriv");
}

/* Returns the descriptor of the image that a system call is about, or -1. */
static int image_of(const struct supervisor *self,
                    const struct seccomp_notif *call)
{
    char path[32] = "";
    struct iovec local = { path, sizeof(path) - 1 };
    struct iovec remote = { (void *)(uintptr_t)call->data.args[1],
                            local.iov_len };

    if ((pid_t)call->pid != self->tool) {
        return -1;
    }
    if (call->data.nr == SYS_openat) {
        process_vm_readv(self->tool, &local, 1, &remote, 1, 0);
    }
    for (int fd = KMR_CTL_SANDBOX_IMAGES; fd < self->count; fd++) {
        /* QEMU asks for a socket's type before it uses the socket. */
        if (call->data.nr == SYS_getsockopt
                ? (int)call->data.args[0] == fd
                : strcmp(path, KMR_CTL_FD_PATH(fd)) == 0) {
            return fd;
        }
    }
    return -1;
}

static void answer(struct supervisor *self)
{
    struct seccomp_notif call = { 0 };
    struct seccomp_notif_resp reply = { 0 };
    int image;

    if (ioctl(self->notifier, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) {
        return; /* A signal has interrupted the call. */
    }
    reply.id = call.id;
    image = image_of(self, &call);
    self->tainted |= image >= 0;
    if (!self->tainted || call.data.nr == SYS_getsockopt) {
        reply.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
    } else if (image >= 0) {
        struct seccomp_notif_addfd copy = { .id = call.id,
                                            .srcfd = (unsigned)image };

        reply.val = ioctl(self->notifier, SECCOMP_IOCTL_NOTIF_ADDFD, &copy);
        reply.error = reply.val < 0 ? -errno : 0;
    } else {
        reply.error = -EACCES;
    }
    ioctl(self->notifier, SECCOMP_IOCTL_NOTIF_SEND, &reply);
}

/* The filter also binds the supervisor, which makes none of these calls. */
static int supervise(const char *const *argv, const char *program, int count)
{
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        NOTIFY_OF(SYS_openat),
        NOTIFY_OF(SYS_socket),
        NOTIFY_OF(SYS_getsockopt),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = { G_N_ELEMENTS(rules), rules };
    struct supervisor self = { .count = count };
    struct pollfd events[] = { { .events = POLLIN }, { .events = POLLIN } };

    require(prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L), "prctl");
    self.notifier = require(syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
                                    SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter),
                            "seccomp");
    self.tool = require(fork(), "fork");
    if (self.tool == 0) {
        exec_tool(argv, program);
    }
    events[0].fd = require(syscall(SYS_pidfd_open, self.tool, 0u), "pidfd");
    events[1].fd = self.notifier;
    while (require(TEMP_FAILURE_RETRY(poll(events, 2, -1)), "poll") &&
           !events[0].revents) {
        answer(&self);
    }
    return exit_status(self.tool);
}

/* Makes `fds` the descriptors 0 to `count` - 1, and closes all others. */
static void renumber(const int *fds, int count)
{
    g_autofree int *copies = g_new(int, (size_t)count);

    for (int i = 0; i < count; i++) {
        copies[i] = require(fcntl(fds[i], F_DUPFD, count), "dup");
    }
    for (int i = 0; i < count; i++) {
        require(dup2(copies[i], i), "dup");
    }
    closefrom(count);
}

pid_t kmr_ctl_sandbox_start(const char *const *argv, const int *fds, int count)
{
    g_autofree char *program = g_find_program_in_path(argv[0]);
    pid_t parent = getpid();

    if (!program) {
        return -ENOENT;
    }
    pid_t pid = fork();

    if (pid != 0) {
        return pid < 0 ? -errno : pid;
    }
    renumber(fds, count);
    require(setsid(), "setsid");
    require(chdir("/"), "chdir");
    require(prctl(PR_SET_PDEATHSIG, (long)SIGKILL), "prctl");
    _exit(getppid() == parent ? supervise(argv, program, count) : FAILED);
}

int kmr_ctl_sandbox_wait(pid_t pid, uint32_t timeout_ms)
{
    KMR_CTL_FD_AUTO int fd = (int)syscall(SYS_pidfd_open, pid, 0u);
    int err = fd < 0 ? -errno : -ETIMEDOUT;
    struct pollfd end = { .fd = fd, .events = POLLIN };
    bool ended =
        fd >= 0 && TEMP_FAILURE_RETRY(poll(&end, 1, (int)timeout_ms)) > 0;
    int status;

    kill(pid, SIGKILL);
    status = exit_status(pid);
    return ended ? status : err;
}
