/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads from block devices, and connects to servers. See pathprobe.h. */
#include "storage/pathprobe.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include <glib.h>

#include "common/clock.h"
#include "common/job.h"
#include "storage/filepoll.h"

#define INTERVAL_MS 5000u
#define CONNECT_TIMEOUT_S 5
#define FAILURES_MAX 2u /* A server may restart between two tests. */
#define BLOCK_BYTES 4096

struct test {
    unsigned failures; /* consecutive ones */
    int socket; /* a connection that its server has not served yet, or -1 */
    char target[];
};

struct kmr_pathprobe {
    struct kmr_job *job;
    uint64_t due_ms;
    bool is_device, failed;
};

static bool read_device(const char *path)
{
    _Alignas(BLOCK_BYTES) char block[BLOCK_BYTES];
    int fd = open(path, O_RDONLY | O_DIRECT | O_NONBLOCK | O_CLOEXEC);
    bool ok;

    if (fd < 0) {
        return false;
    }
    /* A reservation conflict is an answer, too. */
    ok = read(fd, block, sizeof(block)) >= 0 || errno == EBADE;
    close(fd);
    return ok;
}

static void set_timeouts(int fd)
{
    const struct timeval timeout = { .tv_sec = CONNECT_TIMEOUT_S };
    const int one = 1;

    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout));
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout));
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof(one));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &one, sizeof(one));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &one, sizeof(one));
}

/* Returns a socket, or -1. */
static int connect_to(const char *uri)
{
    struct addrinfo hints = { .ai_socktype = SOCK_STREAM }, *addresses;
    g_autofree char *host = NULL;
    char service[16];
    int fd = -1, port;

    if (!g_uri_split_network(uri, G_URI_FLAGS_NONE, NULL, &host, &port, NULL)) {
        return -1;
    }
    snprintf(service, sizeof(service), "%d", port);
    if (getaddrinfo(host, service, &hints, &addresses) != 0) {
        return -1;
    }
    for (struct addrinfo *at = addresses; at && fd < 0; at = at->ai_next) {
        fd = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
        if (fd < 0) {
            continue;
        }
        set_timeouts(fd);
        if (connect(fd, at->ai_addr, at->ai_addrlen) != 0) {
            close(fd);
            fd = -1;
        }
    }
    freeaddrinfo(addresses);
    return fd;
}

static void disconnect(void *data)
{
    struct test *test = data;

    if (test->socket >= 0) {
        close(test->socket);
        test->socket = -1;
    }
}

static bool reach_server(struct test *test)
{
    /* Client flags and NBD_OPT_ABORT keep errors out of a server's log. */
    static const char nbd_abort[] = "\0\0\0\1IHAVEOPT\0\0\0\2\0\0\0\0";
    g_auto(GStrv) uris = g_strsplit(test->target, " ", -1);
    char reply[64] = "";
    ssize_t len;

    for (char **uri = uris; *uri && test->socket < 0; uri++) {
        test->socket = connect_to(*uri);
    }
    if (test->socket < 0) {
        return false;
    }
    len = recv(test->socket, reply, sizeof(reply) - 1, 0);
    /*
     * A server at its limit of clients does not greet. More connections would
     * fill its backlog, so this one stays, and its keepalives test the path.
     */
    if (len < 0 && errno == EAGAIN) {
        return true;
    }
    if (g_str_has_prefix(reply, "NBDMAGIC")) {
        send(test->socket, nbd_abort, sizeof(nbd_abort) - 1, MSG_NOSIGNAL);
        recv(test->socket, reply, sizeof(reply), MSG_WAITALL);
    }
    disconnect(test);
    return len >= 0;
}

static void run_test(void *data)
{
    struct test *test = data;
    bool ok =
        test->target[0] == '/' ? read_device(test->target) : reach_server(test);

    test->failures = ok ? 0 : test->failures + 1;
}

struct kmr_pathprobe *kmr_pathprobe_new(const char *target)
{
    static const struct kmr_job_ops ops = { .run = run_test,
                                            .clear = disconnect };
    struct kmr_pathprobe *probe = g_new0(struct kmr_pathprobe, 1);
    struct test *test;

    probe->is_device = target[0] == '/';
    probe->job = kmr_job_new(&ops, sizeof(*test) + strlen(target) + 1, NULL);
    test = kmr_job_data(probe->job);
    test->socket = -1;
    strcpy(test->target, target);
    return probe;
}

void kmr_pathprobe_free(struct kmr_pathprobe *probe)
{
    kmr_job_free(probe->job);
    g_free(probe);
}

bool kmr_pathprobe_poll(struct kmr_pathprobe *probe)
{
    const struct test *test = kmr_job_data(probe->job);

    if (test) {
        probe->failed = test->failures >= FAILURES_MAX;
        if (probe->failed || kmr_now_ms() >= probe->due_ms) {
            probe->due_ms = kmr_now_ms() + INTERVAL_MS;
            kmr_job_start(probe->job);
        }
    } else if (probe->is_device) {
        /* A multipath device without a path may queue the read forever. */
        probe->failed |=
            kmr_job_running_ms(probe->job) >= KMR_FILEPOLL_TIMEOUT_MS;
    }
    return !probe->failed;
}
