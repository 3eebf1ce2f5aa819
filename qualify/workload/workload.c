/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The test workload is a TCP server that stores each request on disk and in
 * memory, so that its client can detect what a failover has lost. This file has
 * the server and main(). See ../README.md.
 *
 * In the test guest the program runs as init, and takes its parameters from the
 * kernel command line. Its own tests run it as a normal process, with the
 * parameters as arguments.
 */
#include "workload.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define IDLE_TIMEOUT_S 600 /* An idle connection is closed after this time. */

/* A slot holds the state of one client connection, and outlives the socket. */
struct slot {
    uint64_t client;
    uint32_t connection;
    bool in_use; /* A thread is serving the connection. */
    uint64_t last_seq;
    uint64_t applied;
    uint64_t freed; /* free_count at the time of the release */
};

struct workload_counters workload_counters;
uint8_t workload_boot_id[16];
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
/*
 * Requests hold the read lock, and a shutdown takes the write lock. Writers are
 * preferred, so that a busy client cannot delay the shutdown.
 */
static pthread_rwlock_t serving =
    PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP;
static struct slot slots[WORKLOAD_MAX_CONNECTIONS];
static uint64_t free_count;
static pthread_cond_t slot_freed = PTHREAD_COND_INITIALIZER;
static unsigned fixed_slots;

void workload_log(const char *format, ...)
{
    struct timespec now;
    char line[256];
    va_list args;

    clock_gettime(CLOCK_MONOTONIC, &now);
    va_start(args, format);
    vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    printf("workload %ld.%03ld %s\n", now.tv_sec, now.tv_nsec / 1000000, line);
    fflush(stdout);
}

void workload_count(uint64_t *counter)
{
    __atomic_add_fetch(counter, 1, __ATOMIC_RELAXED);
}

bool workload_clock(uint64_t *ret_mono_ns, uint64_t *ret_real_ns)
{
    static pthread_mutex_t clock_lock = PTHREAD_MUTEX_INITIALIZER;
    static uint64_t last_mono;
    static uint64_t last_real;
    struct timespec mono;
    struct timespec real;
    int64_t back_mono;
    int64_t back_real;

    pthread_mutex_lock(&clock_lock);
    clock_gettime(CLOCK_MONOTONIC, &mono);
    clock_gettime(CLOCK_REALTIME, &real);
    *ret_mono_ns = (uint64_t)mono.tv_sec * 1000000000u + (uint64_t)mono.tv_nsec;
    *ret_real_ns = (uint64_t)real.tv_sec * 1000000000u + (uint64_t)real.tv_nsec;
    back_mono = (int64_t)(last_mono - *ret_mono_ns);
    back_real = (int64_t)(last_real - *ret_real_ns);
    last_mono = *ret_mono_ns;
    last_real = *ret_real_ns;
    pthread_mutex_unlock(&clock_lock);
    if (back_mono <= 0 && back_real <= 0) {
        return true;
    }
    workload_count(&workload_counters.clock_backwards);
    workload_log("CLOCK went back: monotonic %ld ns, real time %ld ns",
                 back_mono > 0 ? back_mono : 0, back_real > 0 ? back_real : 0);
    return false;
}

static bool read_all(int fd, void *data, size_t bytes)
{
    char *at = data;

    while (bytes > 0) {
        ssize_t got = recv(fd, at, bytes, 0);
        if (got <= 0) {
            if (got < 0 && errno == EINTR) {
                continue;
            }
            return false;
        }
        at += got;
        bytes -= (size_t)got;
    }
    return true;
}

static bool send_reply(int fd, struct workload_reply *reply,
                       const void *payload)
{
    char message[sizeof(*reply) +
                 WORKLOAD_VERIFY_MAX * sizeof(struct workload_lookup)];
    size_t bytes = sizeof(*reply) + reply->payload;
    size_t sent = 0;

    reply->magic = WORKLOAD_MAGIC;
    memcpy(reply->boot_id, workload_boot_id, sizeof(workload_boot_id));
    if (!workload_clock(&reply->mono_ns, &reply->real_ns)) {
        reply->status |= WORKLOAD_CLOCK;
    }
    memcpy(message, reply, sizeof(*reply));
    if (reply->payload) {
        memcpy(message + sizeof(*reply), payload, reply->payload);
    }
    while (sent < bytes) {
        ssize_t got = send(fd, message + sent, bytes - sent, MSG_NOSIGNAL);
        if (got < 0 && errno != EINTR) {
            return false;
        }
        sent += got > 0 ? (size_t)got : 0;
    }
    return true;
}

/*
 * Returns the connection's previous slot, or else the least recently used one.
 * Returns NULL if the previous slot is busy, or if no slot is free.
 *
 * With fixed slots, it waits for the slot with the connection's number. A
 * connection then finds its records on the disk after a reboot.
 */
static struct slot *acquire_slot(const struct workload_request *request)
{
    struct slot *found = NULL;

    pthread_mutex_lock(&lock);
    if (fixed_slots) {
        found = &slots[request->connection % WORKLOAD_MAX_CONNECTIONS];
        while (found->in_use) {
            pthread_cond_wait(&slot_freed, &lock);
        }
    }
    for (unsigned i = 0; !fixed_slots && i < WORKLOAD_MAX_CONNECTIONS; i++) {
        struct slot *slot = &slots[i];
        if (slot->client == request->client &&
            slot->connection == request->connection) {
            found = slot->in_use ? NULL : slot;
            break;
        }
        if (!slot->in_use && (!found || slot->freed < found->freed)) {
            found = slot;
        }
    }
    if (found) {
        *found = (struct slot){ .client = request->client,
                                .connection = request->connection,
                                .in_use = true,
                                .last_seq = request->seq - 1,
                                .applied = request->seq - 1 };
    }
    pthread_mutex_unlock(&lock);
    return found;
}

static void free_slot(struct slot *slot)
{
    pthread_mutex_lock(&lock);
    slot->in_use = false;
    slot->freed = ++free_count;
    pthread_cond_broadcast(&slot_freed);
    pthread_mutex_unlock(&lock);
}

void workload_stop_serving(void)
{
    pthread_rwlock_wrlock(&serving); /* The lock is never released. */
}

struct session {
    int fd;
    struct slot *slot;
    void *buffer; /* WORKLOAD_VERIFY_MAX blocks, aligned */
};

static void serve_write(struct session *session,
                        struct workload_request *request,
                        const uint8_t *payload, struct workload_reply *reply)
{
    struct slot *slot = session->slot;

    if (request->check !=
        workload_request_checksum(request->client, request->connection,
                                  request->seq, payload, request->payload)) {
        reply->status |= WORKLOAD_REFUSED;
        return;
    }
    if (request->seq <= slot->last_seq) {
        reply->status |= WORKLOAD_TWICE;
        workload_count(&workload_counters.twice);
        workload_log("TWICE connection %u seq %lu", slot->connection,
                     request->seq);
    } else if (request->seq > slot->last_seq + 1) {
        reply->status |= WORKLOAD_SKIPPED;
        workload_log("SKIPPED connection %u seq %lu after %lu",
                     slot->connection, request->seq, slot->last_seq);
    }
    reply->status |= workload_disk_write((unsigned)(slot - slots), request,
                                         payload, session->buffer);
    /* A failed write counts too, because the client does not retry it. */
    slot->applied++;
    if (request->seq > slot->last_seq) {
        slot->last_seq = request->seq;
    }
}

/* Handles one request. Returns false if the connection must be closed. */
static bool serve(struct session *session, struct workload_request *request,
                  const uint8_t *payload)
{
    struct workload_reply reply = { .op = request->op, .seq = request->seq };
    struct workload_lookup answer[WORKLOAD_VERIFY_MAX];
    struct workload_counters state;
    const void *data = NULL;

    if (request->op == WORKLOAD_HELLO && !session->slot && request->seq > 0) {
        session->slot = acquire_slot(request);
    }
    if (!session->slot || request->client != session->slot->client ||
        request->connection != session->slot->connection) {
        reply.status = WORKLOAD_REFUSED;
        send_reply(session->fd, &reply, NULL);
        return false;
    }
    switch (request->op) {
    case WORKLOAD_HELLO:
        break;
    case WORKLOAD_WRITE:
        serve_write(session, request, payload, &reply);
        break;
    case WORKLOAD_VERIFY:
        if (request->count < 1 || request->count > WORKLOAD_VERIFY_MAX) {
            return false;
        }
        workload_disk_verify((unsigned)(session->slot - slots), request, answer,
                             session->buffer);
        data = answer;
        reply.payload = request->count * (uint32_t)sizeof(answer[0]);
        break;
    case WORKLOAD_GET_COUNTERS:
        workload_disk_check_table();
        state = workload_counters;
        data = &state;
        reply.payload = sizeof(state);
        break;
    default:
        return false;
    }
    reply.applied = session->slot->applied;
    return send_reply(session->fd, &reply, data);
}

static unsigned heartbeat_ms = WORKLOAD_HEARTBEAT_MS;
static int thin_timeouts = 1;

/* Serves one connection in its own thread. `arg` is the socket. */
static void *session_main(void *arg)
{
    struct session session = { .fd = (int)(intptr_t)arg };
    unsigned idle_ms = 0;
    int one = 1;

    setsockopt(session.fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    setsockopt(session.fd, IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS,
               &thin_timeouts, sizeof(thin_timeouts));
    if (posix_memalign(&session.buffer, WORKLOAD_BLOCK,
                       (size_t)WORKLOAD_VERIFY_MAX * WORKLOAD_BLOCK)) {
        session.buffer = NULL;
    }
    while (session.buffer && idle_ms < IDLE_TIMEOUT_S * 1000) {
        struct pollfd poll_fd = { .fd = session.fd, .events = POLLIN };
        struct workload_request request;
        uint8_t payload[WORKLOAD_MAX_PAYLOAD];
        bool keep_open;
        int ready = poll(&poll_fd, 1, (int)heartbeat_ms);
        if (ready == 0) {
            /*
             * The client's TCP backs off during an outage. A heartbeat makes it
             * retransmit before its timer expires.
             */
            struct workload_reply heartbeat = { .op = WORKLOAD_HEARTBEAT };
            idle_ms += heartbeat_ms;
            if (session.slot && !send_reply(session.fd, &heartbeat, NULL)) {
                break;
            }
            continue;
        }
        idle_ms = 0;
        if (!read_all(session.fd, &request, sizeof(request)) ||
            request.magic != WORKLOAD_MAGIC ||
            request.payload > sizeof(payload) ||
            !read_all(session.fd, payload, request.payload)) {
            break;
        }
        pthread_rwlock_rdlock(&serving);
        keep_open = serve(&session, &request, payload);
        pthread_rwlock_unlock(&serving);
        if (!keep_open) {
            break;
        }
    }
    if (session.slot) {
        workload_log("connection %u of client %lx closed after seq %lu",
                     session.slot->connection, session.slot->client,
                     session.slot->last_seq);
        free_slot(session.slot);
    }
    free(session.buffer);
    close(session.fd);
    return NULL;
}

static int listen_on(const struct workload_config *config)
{
    struct sockaddr_in name = { .sin_family = AF_INET,
                                .sin_port = htons((uint16_t)config->port),
                                .sin_addr = config->ip };
    struct sockaddr_in6 any = { .sin6_family = AF_INET6,
                                .sin6_port = name.sin_port };
    int fd = socket(config->ipv6 ? AF_INET6 : AF_INET,
                    SOCK_STREAM | SOCK_CLOEXEC, 0);
    int one = 1;

    if (fd < 0) {
        return -errno;
    }
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
    if ((config->ipv6 ? bind(fd, (struct sockaddr *)&any, sizeof(any))
                      : bind(fd, (struct sockaddr *)&name, sizeof(name))) < 0 ||
        listen(fd, WORKLOAD_MAX_CONNECTIONS) < 0) {
        int error = errno;
        close(fd);
        return -error;
    }
    return fd;
}

static void serve_forever(int listener)
{
    pthread_attr_t attributes;

    pthread_attr_init(&attributes);
    pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    pthread_attr_setstacksize(&attributes, 256 * 1024);
    for (;;) {
        pthread_t thread;
        int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
        if (fd >= 0 && pthread_create(&thread, &attributes, session_main,
                                      (void *)(intptr_t)fd) != 0) {
            close(fd);
        }
    }
}

static void parse_parameter(struct workload_config *config, const char *arg)
{
    char text[WORKLOAD_NAME_MAX];

    if (sscanf(arg, "workload.ip2=%15[0-9.]", text) == 1) {
        config->has_ip2 = inet_pton(AF_INET, text, &config->ip2) == 1;
    } else if (sscanf(arg, "workload.ip=%15[0-9.]/%u", text, &config->prefix) ==
               2) {
        config->has_ip =
            inet_pton(AF_INET, text, &config->ip) == 1 && config->prefix <= 32;
    } else if (sscanf(arg, "workload.disk=%127s", text) == 1) {
        memcpy(config->disk, text, sizeof(text));
    } else if (strcmp(arg, "workload.default_tcp=1") == 0) {
        config->default_tcp = 1;
        thin_timeouts = 0;
        heartbeat_ms = IDLE_TIMEOUT_S * 1000;
    } else if (sscanf(arg, "workload.port=%u", &config->port) == 1 ||
               sscanf(arg, "workload.ipv6=%u", &config->ipv6) == 1 ||
               sscanf(arg, "workload.load=mem:%u", &config->load_mib) == 1 ||
               sscanf(arg, "workload.load=full:%u", &config->full_mib) == 1 ||
               sscanf(arg, "workload.meter=%u", &config->meter_mib) == 1 ||
               sscanf(arg, "workload.load=port:%u", &config->port_load) == 1 ||
               sscanf(arg, "workload.predirty=%u", &config->predirty_mib) ==
                   1 ||
               sscanf(arg, "workload.bulk=%u", &config->bulk) == 1 ||
               sscanf(arg, "workload.clocks=%u", &config->clocks) == 1 ||
               sscanf(arg, "workload.extra_drivers=%u",
                      &config->extra_drivers) == 1 ||
               sscanf(arg, "workload.fixed_slots=%u", &fixed_slots) == 1 ||
               sscanf(arg, "workload.rng=%u", &config->rng) == 1 ||
               sscanf(arg, "workload.ata=%u", &config->ata) == 1 ||
               sscanf(arg, "workload.scatter=%u", &config->scatter) == 1 ||
               sscanf(arg, "workload.trim=%u", &config->trim) == 1 ||
               sscanf(arg, "workload.cd=%u", &config->cd) == 1 ||
               sscanf(arg, "workload.agent=%u", &config->agent) == 1 ||
               sscanf(arg, "workload.tpm=%u", &config->tpm) == 1 ||
               sscanf(arg, "workload.flash=%lx", &config->flash) == 1 ||
               sscanf(arg, "workload.random_data=%u", &config->random_data) ==
                   1 ||
               sscanf(arg, "workload.writers=%u", &config->writers) == 1 ||
               (sscanf(arg, "workload.heartbeat_ms=%u", &heartbeat_ms) == 1 &&
                heartbeat_ms > 0)) {
        return;
    } else if (strncmp(arg, "workload.", strlen("workload.")) == 0) {
        workload_log("unknown parameter: %s", arg);
    }
}

static void parse_kernel_cmdline(struct workload_config *config)
{
    char line[4096] = "";
    char *rest = line;
    char *arg;
    FILE *file = fopen("/proc/cmdline", "re");

    if (!file) {
        return;
    }
    if (fgets(line, sizeof(line), file)) {
        while ((arg = strsep(&rest, " \n"))) {
            parse_parameter(config, arg);
        }
    }
    fclose(file);
}

static void read_boot_id(void)
{
    char text[64] = "";
    unsigned n = 0;
    FILE *file = fopen("/proc/sys/kernel/random/boot_id", "re");

    if (file && fgets(text, sizeof(text), file)) {
        for (char *at = text; *at && n < 32; at++) {
            unsigned digit;
            if (sscanf((char[]){ *at, '\0' }, "%x", &digit) == 1) {
                workload_boot_id[n / 2] =
                    (uint8_t)(workload_boot_id[n / 2] << 4 | digit);
                n++;
            }
        }
    }
    if (file) {
        fclose(file);
    }
}

/* Opens the disks of a comma-separated list. Returns 0 or -errno. */
static int open_disks(const char *paths)
{
    char copy[WORKLOAD_NAME_MAX];
    char *rest = copy;
    char *path;
    int ret = 0;

    snprintf(copy, sizeof(copy), "%s", paths);
    while (ret == 0 && (path = strsep(&rest, ","))) {
        ret = workload_boot_await(path, 5000);
        ret = ret ? ret : workload_disk_open(path);
    }
    return ret;
}

int main(int argc, char **argv)
{
    struct workload_config config = { .port = 7000, .disk = "/dev/vda" };
    bool is_init = getpid() == 1;
    const char *step = "kernel";
    int ret = 0;

    signal(SIGPIPE, SIG_IGN);
    if (is_init) {
        workload_boot_mount();
        workload_boot_modules("/modules/order", "");
        parse_kernel_cmdline(&config);
        if (config.extra_drivers) {
            workload_boot_modules("/modules/extra", "");
        }
        if (config.ata || config.cd) {
            workload_boot_modules("/modules/ata",
                                  config.cd == 2 ? "dma=0" : "");
        }
    }
    for (int i = 1; i < argc && !is_init; i++) {
        parse_parameter(&config, argv[i]);
    }
    if (config.writers > WORKLOAD_MAX_WRITERS) {
        config.writers = WORKLOAD_MAX_WRITERS;
    }
    read_boot_id();
    if (is_init && config.has_ip) {
        step = "network";
        ret = workload_boot_network(&config);
        config.ip.s_addr =
            config.has_ip2 ? htonl(INADDR_ANY) : config.ip.s_addr;
    } else {
        config.ip.s_addr = htonl(is_init ? INADDR_ANY : INADDR_LOOPBACK);
    }
    if (ret == 0) {
        step = config.disk;
        ret = open_disks(config.disk);
    }
    if (ret == 0) {
        step = "background load";
        ret = config.predirty_mib ? workload_load_predirty(config.predirty_mib)
                                  : 0;
        ret = ret || !config.load_mib
                  ? ret
                  : workload_load_start(config.load_mib, false);
        ret = ret || !config.full_mib
                  ? ret
                  : workload_load_start(config.full_mib, true);
        ret = ret ? ret
                  : workload_disk_start_writers(config.writers,
                                                config.random_data,
                                                config.scatter);
        ret = ret || !config.trim ? ret
                                  : workload_disk_start_trim(config.trim == 2);
        ret = ret || !config.meter_mib
                  ? ret
                  : workload_meter_start(config.meter_mib, config.port);
        ret = ret || !config.port_load ? ret : workload_port_start();
        ret = ret || !config.bulk ? ret : workload_bulk_start();
        ret = ret || !config.clocks ? ret : workload_clock_start();
        ret = ret || !config.rng ? ret : workload_rng_start();
        ret = ret || !config.cd ? ret : workload_cd_start();
        ret = ret || !config.agent ? ret : workload_agent_start();
        ret = ret || !config.tpm ? ret : workload_tpm_start();
        ret = ret || !config.flash ? ret : workload_flash_start(config.flash);
    }
    if (ret == 0 && is_init && workload_power_start() < 0) {
        workload_log(
            "no power button found; a graceful shutdown is impossible");
    }
    if (ret == 0) {
        step = "port";
        ret = listen_on(&config);
    }
    if (ret >= 0) {
        workload_log(
            "ready on port %u, disk %s, ring of %lu blocks, %u writers, "
            "%u MiB load",
            config.port, config.disk, workload_disk_ring(), config.writers,
            config.load_mib);
        serve_forever(ret);
    }
    workload_log("FAILED: %s: %s", step, strerror(-ret));
    while (is_init) {
        pause();
    }
    return 1;
}
