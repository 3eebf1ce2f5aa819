/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Holds a guest's RAM in a detached process; see ram_holder.h. */
#include "kemarictl/adopt/ram_holder.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#include <glib.h>
#include <gnutls/gnutls.h>

#include "hypervisor/memory_use.h"
#include "kemarictl/util/program.h"

#define CLIENTS_MAX 64 /* Each further one replaces the oldest. */
#define POLL_MS 500
#define TIMEOUT_MS 30000
#define SCOPE_TIMEOUT_MS 2000u /* The guest is paused meanwhile. */

/* The holder has only these descriptors, and so no terminal and no lock. */
#define RAM_FD 0
#define LISTEN_FD 1

/* A descriptor is sent with one byte of data. */
struct reply {
    struct msghdr header;
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
    struct iovec data;
    char byte;
};

static void reply_init(struct reply *reply)
{
    *reply = (struct reply){
        .header = { .msg_iov = &reply->data,
                    .msg_iovlen = 1,
                    .msg_control = reply->control,
                    .msg_controllen = sizeof(reply->control) },
        .data = { &reply->byte, 1 },
    };
}

static struct sockaddr_un address_of(const struct kmr_ctl_ram_holder *holder)
{
    struct sockaddr_un address = { .sun_family = AF_UNIX };

    g_strlcpy(address.sun_path, holder->path, sizeof(address.sun_path));
    return address;
}

static void serve(int client, const char *secret)
{
    char received[64];
    struct cmsghdr *control;
    struct reply reply;
    int fd;

    if (read(client, received, sizeof(received)) != (ssize_t)strlen(secret) ||
        gnutls_memcmp(received, secret, strlen(secret)) != 0) {
        return;
    }
    /* QEMU locks the open file, so a duplicate would keep its lock alive. */
    fd = open("/proc/self/fd/" G_STRINGIFY(RAM_FD), O_RDWR);
    reply_init(&reply);
    control = (struct cmsghdr *)(void *)reply.control;
    *control = (struct cmsghdr){ .cmsg_len = CMSG_LEN(sizeof(fd)),
                                 .cmsg_level = SOL_SOCKET,
                                 .cmsg_type = SCM_RIGHTS };
    memcpy(CMSG_DATA(control), &fd, sizeof(fd));
    sendmsg(client, &reply.header, MSG_NOSIGNAL);
    close(fd);
}

/* Any user can connect, so a silent client must not delay the others. */
static void serve_while_exists(const char *state, const char *secret)
{
    struct pollfd fds[CLIENTS_MAX + 1], *listener = &fds[CLIENTS_MAX];
    unsigned accepted = 0;

    for (unsigned i = 0; i <= CLIENTS_MAX; i++) {
        fds[i] = (struct pollfd){ .fd = -1, .events = POLLIN };
    }
    listener->fd = LISTEN_FD;
    while (access(state, F_OK) == 0 || errno != ENOENT) {
        if (poll(fds, G_N_ELEMENTS(fds), POLL_MS) <= 0) {
            continue;
        }
        for (struct pollfd *client = fds; client < listener; client++) {
            if (client->revents) {
                serve(client->fd, secret);
                close(client->fd);
                client->fd = -1;
            }
        }
        if (listener->revents) {
            struct pollfd *oldest = &fds[accepted++ % CLIENTS_MAX];

            close(oldest->fd);
            oldest->fd = accept4(LISTEN_FD, NULL, NULL, SOCK_NONBLOCK);
        }
    }
}

/* The parent has threads, so only async-signal-safe calls are allowed. */
static _Noreturn void hold(const struct kmr_ctl_ram_holder *holder, int ram_fd,
                           int listener, const char *state)
{
    sigset_t all;

    /* A signal that is meant for kemarictl must not end the guest. */
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    setsid();
    prctl(PR_SET_NAME, "kemari-ram");
    dup2(ram_fd, RAM_FD);
    dup2(listener, LISTEN_FD);
    closefrom(LISTEN_FD + 1);
    serve_while_exists(state, holder->secret);
    unlink(holder->path);
    _exit(0);
}

/* systemd would kill the holder along with kemarictl's service or session. */
static void move_to_own_scope(pid_t pid)
{
    g_autofree char *number = g_strdup_printf("%d", (int)pid);
    g_autofree char *unit = g_strconcat("kemari-ram-", number, ".scope", NULL);

    if (access("/run/systemd/system", F_OK) == 0) {
        QUIETLY(kmr_ctl_program_run(
            KMR_ARGV("busctl", "call", "org.freedesktop.systemd1",
                     "/org/freedesktop/systemd1",
                     "org.freedesktop.systemd1.Manager", "StartTransientUnit",
                     "ssa(sv)a(sa(sv))", unit, "fail", "1", "PIDs", "au", "1",
                     number, "0"),
            NULL, SCOPE_TIMEOUT_MS, NULL));
    }
}

int kmr_ctl_ram_holder_start(const struct kmr_ctl_ram_holder *holder,
                             int ram_fd, const char *state,
                             const struct kmr_proc *qemu)
{
    struct sockaddr_un address = address_of(holder);
    int pidfd = kmr_proc_open(qemu), listener, err = 0;
    pid_t pid = -1;

    if (pidfd < 0) {
        return pidfd;
    }
    listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    /* libvirt has yet to choose the user of the new QEMU. */
    if (bind(listener, (struct sockaddr *)&address, sizeof(address)) != 0 ||
        chmod(holder->path, 0666) != 0 || listen(listener, SOMAXCONN) != 0 ||
        (pid = fork()) < 0) {
        err = -errno;
        unlink(holder->path);
    }
    if (pid == 0) {
        syscall(SYS_pidfd_send_signal, pidfd, SIGTERM, NULL, 0);
        hold(holder, ram_fd, listener, state);
    }
    if (!err) {
        kmr_memory_use_announce(pid);
        move_to_own_scope(pid);
    }
    close(listener);
    close(pidfd);
    return err;
}

int kmr_ctl_ram_holder_fetch(const struct kmr_ctl_ram_holder *holder)
{
    struct sockaddr_un address = address_of(holder);
    int client = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0), fd = -EACCES;
    const char *secret = holder->secret;
    const struct cmsghdr *control;
    struct reply reply;

    reply_init(&reply);
    errno = ETIMEDOUT;
    if (connect(client, (struct sockaddr *)&address, sizeof(address)) != 0 ||
        send(client, secret, strlen(secret), MSG_NOSIGNAL) < 0 ||
        poll(&(struct pollfd){ client, POLLIN, 0 }, 1, TIMEOUT_MS) != 1 ||
        recvmsg(client, &reply.header, MSG_CMSG_CLOEXEC) < 0) {
        fd = -errno;
    } else if ((control = CMSG_FIRSTHDR(&reply.header))) {
        memcpy(&fd, CMSG_DATA(control), sizeof(fd));
    }
    close(client);
    return fd;
}
