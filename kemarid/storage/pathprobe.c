/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads from devices and files, and connects to servers. See pathprobe.h. */
#include "storage/pathprobe.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <glib.h>

#include "common/clock.h"
#include "common/file.h"
#include "common/job.h"
#include "storage/filepoll.h"
#include "storage/nbdprobe.h"

#define PATH_INTERVAL_MS 2000u
#define SERVER_INTERVAL_MS 5000u
#define RETRY_MS 1000u /* after a failure, while a result is awaited */
/* Tests get at most a fifth of the time of a slow disk. */
#define SLOW_MS 3000u
#define SLOW_FACTOR 5u
#define SLOW_INTERVAL_MAX_MS 30000u
#define COUNT_VALID_MS 2000u
#define CONNECT_TIMEOUT_S 5
#define GREETING_MS 1000
#define FAILURES_MAX 2u /* A server may restart between two tests. */
#define BLOCK_BYTES 4096
#define SECOND_BLOCK_DISTANCE (16 * BLOCK_BYTES)

struct test {
    bool reads_nbd;
    unsigned failures; /* consecutive ones */
    uint64_t took_ms, ended_ms;
    dev_t device;    /* that holds the path, or 0 */
    unsigned server; /* the index of the one that has answered last */
    int socket; /* a connection that its server has not served yet, or -1 */
    char target[];
};

struct write_counts {
    uint64_t requests, sectors, ticks;
};

struct kmr_pathprobe {
    struct kmr_job *job;
    uint64_t began_us;  /* of the last test */
    uint64_t passed_us; /* when the last test that has passed began */
    uint64_t progress_ms;
    dev_t device;
    struct write_counts counts;
    uint64_t counted_ms;
    bool may_hang;
    enum kmr_pathprobe_state state;
};

static bool is_path_error(int err)
{
    return err == EIO || err == ESTALE || err == ETIMEDOUT || err == ENOTCONN;
}

/* Returns the first block from `from` on that is no hole, or -1. */
static off_t find_data(int fd, off_t from, bool is_file)
{
    off_t at = is_file ? lseek(fd, from, SEEK_DATA) : from;

    return at < 0 ? -1 : at - at % BLOCK_BYTES;
}

/* Returns 0 or -errno. The read bypasses the cache, and avoids a hole. */
static int read_block(const char *path, bool is_file)
{
    _Alignas(BLOCK_BYTES) char block[BLOCK_BYTES];
    int fd =
        open(path, O_RDONLY | O_DIRECT | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    off_t at;
    int err;

    if (fd < 0) {
        return -errno;
    }
    at = find_data(fd, 0, is_file);
    at = at < 0 ? 0 : at;
    err = pread(fd, block, sizeof(block), at) < 0 ? -errno : 0;
    /* One bad sector is no failed path. */
    if (err != 0) {
        at = find_data(fd, at + SECOND_BLOCK_DISTANCE, is_file);
        err = at >= 0 && pread(fd, block, sizeof(block), at) > 0 ? 0 : err;
    }
    close(fd);
    return err;
}

static bool reach_path(struct test *test)
{
    const char *path = test->target;
    struct statfs fs;
    struct stat file;
    int err;

    /*
     * A network file system asks its server for this, but a local one answers
     * from memory. replica_watch.c notices a missing image.
     */
    if (statfs(path, &fs) != 0 || stat(path, &file) != 0) {
        return !is_path_error(errno) && !g_str_has_prefix(path, "/dev/");
    }
    test->device = S_ISBLK(file.st_mode) ? file.st_rdev : file.st_dev;
    if (!S_ISBLK(file.st_mode)) {
        /* root may lack the permission, and a file system O_DIRECT. */
        return !S_ISREG(file.st_mode) ||
               !is_path_error(-read_block(path, true));
    }
    /* A reservation conflict is an answer, too. */
    err = read_block(path, false);
    return err == 0 || err == -EBADE;
}

static void set_timeouts(int fd)
{
    const struct timeval timeout = { .tv_sec = CONNECT_TIMEOUT_S };
    const struct timeval reply = { .tv_sec = KMR_FILEPOLL_TIMEOUT_MS / 1000 };
    const int one = 1;

    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout));
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &reply, sizeof(reply));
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

static bool read_export(int fd, const char *uri)
{
    g_autofree char *path = NULL;

    g_uri_split(uri, G_URI_FLAGS_NONE, NULL, NULL, NULL, NULL, &path, NULL,
                NULL, NULL);
    return kmr_nbdprobe_read(fd, path && path[0] ? path + 1 : "");
}

static bool reach_server(struct test *test)
{
    g_auto(GStrv) uris = g_strsplit(test->target, " ", -1);
    unsigned count = g_strv_length(uris);
    int wait_ms = test->socket < 0 ? GREETING_MS : 0;
    char greeting[KMR_NBDPROBE_GREETING_BYTES + 1] = "";
    bool ok;

    /* A server that is down must not delay each test. */
    for (unsigned i = 0; i < count && test->socket < 0; i++) {
        test->socket = connect_to(uris[test->server]);
        test->server = (test->server + (test->socket < 0)) % count;
    }
    if (test->socket < 0) {
        return false;
    }
    /*
     * A server at its limit of clients does not greet. More connections would
     * fill its backlog, so this one stays, and its keepalives test the path.
     */
    if (!test->reads_nbd &&
        poll(&(struct pollfd){ test->socket, POLLIN, 0 }, 1, wait_ms) == 0) {
        return true;
    }
    ok = recv(test->socket, greeting, sizeof(greeting) - 1, 0) >= 0;
    if (test->reads_nbd) {
        ok = g_str_has_prefix(greeting, "NBDMAGICIHAVEOPT") &&
             read_export(test->socket, uris[test->server]);
    } else if (g_str_has_prefix(greeting, "NBDMAGIC")) {
        kmr_nbdprobe_abort(test->socket);
    }
    disconnect(test);
    return ok;
}

static void run_test(void *data)
{
    struct test *test = data;
    uint64_t began_ms = kmr_now_ms();
    bool ok = test->target[0] == '/' ? reach_path(test) : reach_server(test);

    test->ended_ms = kmr_now_ms();
    test->took_ms = test->ended_ms - began_ms;
    test->failures = ok ? 0 : test->failures + 1;
}

static void on_done(void *owner, void *unused)
{
    const struct kmr_pathprobe_listener *listener = owner;

    (void)unused;
    listener->done(listener->user);
}

struct kmr_pathprobe *kmr_pathprobe_new(const char *target, bool reads_nbd,
                                        struct kmr_pathprobe_listener *listener)
{
    static const struct kmr_job_ops ops = { .run = run_test,
                                            .clear = disconnect,
                                            .done = on_done };
    struct kmr_pathprobe *probe = g_new0(struct kmr_pathprobe, 1);
    struct test *test;

    probe->job =
        kmr_job_new(&ops, sizeof(*test) + strlen(target) + 1, listener);
    test = kmr_job_data(probe->job);
    test->reads_nbd = reads_nbd && g_str_has_prefix(target, "nbd:");
    test->socket = -1;
    strcpy(test->target, target);
    /* A list can take long, because each server has its timeout. */
    probe->may_hang = target[0] == '/' || !strchr(target, ' ');
    return probe;
}

void kmr_pathprobe_free(struct kmr_pathprobe *probe)
{
    kmr_job_free(probe->job);
    g_free(probe);
}

static uint64_t interval_ms(const struct test *test, bool awaited)
{
    if (awaited || test->failures >= FAILURES_MAX) {
        return test->failures != 0 ? RETRY_MS : 0;
    }
    if (test->failures == 0 && test->took_ms >= SLOW_MS) {
        return MIN(SLOW_FACTOR * test->took_ms, SLOW_INTERVAL_MAX_MS);
    }
    return test->target[0] == '/' ? PATH_INTERVAL_MS : SERVER_INTERVAL_MS;
}

bool kmr_pathprobe_poll(struct kmr_pathprobe *probe, uint64_t since_us)
{
    const struct test *test = kmr_job_data(probe->job);
    bool awaited;

    if (!test) {
        /* A multipath device without a path may queue the read forever. */
        if (probe->may_hang && probe->state == KMR_PATHPROBE_WORKS &&
            kmr_job_running_ms(probe->job) >= KMR_FILEPOLL_TIMEOUT_MS) {
            probe->state = KMR_PATHPROBE_HANGS;
        }
        return probe->passed_us > since_us;
    }
    if (test->failures == 0) {
        probe->state = KMR_PATHPROBE_WORKS;
        probe->passed_us = probe->began_us;
        probe->device = test->device;
        if (test->took_ms >= SLOW_MS) {
            probe->progress_ms = MAX(probe->progress_ms, test->ended_ms);
        }
    } else if (test->failures >= FAILURES_MAX) {
        probe->state = KMR_PATHPROBE_FAILS;
    }
    awaited = since_us != 0 && probe->passed_us <= since_us;
    if (probe->began_us == 0 ||
        kmr_now_us() >= probe->began_us + 1000 * interval_ms(test, awaited)) {
        probe->began_us = kmr_now_us();
        kmr_job_start(probe->job);
    }
    return probe->passed_us > since_us;
}

enum kmr_pathprobe_state kmr_pathprobe_state(const struct kmr_pathprobe *probe)
{
    return probe->state;
}

/* Linux's Documentation/block/stat.rst has the order of the fields. */
static struct write_counts count_writes(dev_t device)
{
    char text[512] = "";
    char *at = text;
    uint64_t fields[8];

    kmr_file_read(text, sizeof(text), "/sys/dev/block/%u:%u/stat",
                  major(device), minor(device));
    for (size_t i = 0; i < G_N_ELEMENTS(fields); i++) {
        fields[i] = g_ascii_strtoull(at, &at, 10);
    }
    return (struct write_counts){ .requests = fields[4],
                                  .sectors = fields[6],
                                  .ticks = fields[7] };
}

/*
 * The ticks grow only when a write completes. For the device mapper and MD,
 * Linux 6.1 counts requests and sectors as soon as they are submitted, so those
 * also grow while the disk below hangs. But if only the sectors grow, a disk
 * has written the data of a request that still waits for its flush.
 */
static bool has_written(struct write_counts before, struct write_counts now)
{
    return now.ticks != before.ticks ||
           (now.sectors != before.sectors && now.requests == before.requests);
}

uint64_t kmr_pathprobe_progress_ms(struct kmr_pathprobe *probe)
{
    struct write_counts counts =
        probe->device ? count_writes(probe->device) : (struct write_counts){};
    uint64_t now_ms = kmr_now_ms();

    if (has_written(probe->counts, counts) &&
        now_ms < probe->counted_ms + COUNT_VALID_MS) {
        probe->progress_ms = now_ms;
    }
    probe->counts = counts;
    probe->counted_ms = now_ms;
    return probe->progress_ms;
}
