/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Passes the readers' connections to child processes. See reader_socket.h. */
#include "daemon/reader_socket.h"

#include <errno.h>
#include <grp.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <qb/qblog.h>

#include "common/child.h"
#include "common/loop.h"
#include "common/readers.h"

#define CHILDREN_MAX 3
#define PAUSE_MS 100u /* between two children */
#define BACKLOG 64

static struct {
    int fd;
    struct kmr_watch watch;
    struct kmr_timer pause;
    struct kmr_child *children[CHILDREN_MAX];
} readers = { .fd = -1 };

static void await_reader(void *data);

static struct kmr_child **find_free_slot(void)
{
    for (size_t i = 0; i < CHILDREN_MAX; i++) {
        if (!readers.children[i]) {
            return &readers.children[i];
        }
    }
    return NULL;
}

static void on_served(const struct kmr_child_result *result, void *user)
{
    struct kmr_child **slot = user;

    (void)result; /* A reader must not be able to fill the log. */
    *slot = NULL;
}

static void on_reader(void *data)
{
    static const char *const argv[] = { "kemarictl", "serve-reader", NULL };
    struct kmr_child **slot = find_free_slot();
    int fd = slot ? accept4(readers.fd, NULL, NULL, SOCK_CLOEXEC) : -1;

    if (fd >= 0) {
        const struct kmr_child_spec spec = {
            .argv = argv,
            .input_fd = &fd,
            .timeout_ms = KMR_READERS_TIMEOUT_MS,
        };

        /* After a failure, the reader finds its connection closed. */
        kmr_child_start(&spec, on_served, slot, slot);
        close(fd);
    }
    kmr_timer_start(&readers.pause, PAUSE_MS, await_reader, data);
}

static void await_reader(void *data)
{
    kmr_watch_once(&readers.watch, readers.fd, on_reader, data);
}

/* Nobody can connect before listen(), when the permissions are in place. */
static int listen_for(gid_t gid)
{
    const struct sockaddr_un address = { AF_UNIX, KMR_READERS_SOCKET };

    readers.fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (readers.fd < 0 ||
        bind(readers.fd, (const void *)&address, sizeof(address)) != 0 ||
        chown(KMR_READERS_SOCKET, 0, gid) != 0 ||
        chmod(KMR_READERS_SOCKET, 0660) != 0 ||
        listen(readers.fd, BACKLOG) != 0) {
        return -errno;
    }
    await_reader(NULL);
    return 0;
}

void kmr_reader_socket_start(void)
{
    const struct group *group = getgrnam(KMR_READERS_GROUP);
    int err;

    unlink(KMR_READERS_SOCKET);
    err = group ? listen_for(group->gr_gid) : 0;
    if (err) {
        qb_log(LOG_WARNING,
               "cannot create %s, so the group %s cannot see the status: %s",
               KMR_READERS_SOCKET, KMR_READERS_GROUP, strerror(-err));
    }
}

void kmr_reader_socket_stop(void)
{
    kmr_timer_stop(&readers.pause);
    kmr_watch_stop(&readers.watch);
    if (readers.fd >= 0) {
        close(readers.fd);
        readers.fd = -1;
    }
    for (size_t i = 0; i < CHILDREN_MAX; i++) {
        kmr_child_cancel(g_steal_pointer(&readers.children[i]));
    }
}

bool kmr_reader_socket_serves(int pid)
{
    for (size_t i = 0; i < CHILDREN_MAX; i++) {
        if (readers.children[i] && kmr_child_is(readers.children[i], pid)) {
            return true;
        }
    }
    return false;
}
