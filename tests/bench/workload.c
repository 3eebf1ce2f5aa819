/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * These microbenchmarks measure the overhead of protection. overhead.py has
 * them compiled and run inside the Debian guest.
 *
 *   workload NAME SECONDS [NUMBER]   prints the operations, and their rate
 *   workload serve                   starts TCP echo, sink and source servers
 *
 * The compared configurations take turns each second. lmbench and fio need
 * longer than that to start under emulation.
 */
#include <err.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define PAGE 4096
#define MIB (1 << 20)
#define DATA "/var/tmp/data"     /* modes.py fills it. */
#define FILLED "/dev/shm/filled" /* modes.py fills it with random data. */
#define SOURCE_BYTES (32 * MIB)  /* more than the window of zstd */
#define DATA_PAGES (64 * MIB / PAGE)
#define FSYNC_EACH 32
#define ECHO_PORT 7001
#define SINK_PORT 7002
#define SOURCE_PORT 7003

static uint64_t buffer[MIB / sizeof(uint64_t)] __attribute__((aligned(PAGE)));
static double begin_s, duration_s;
static long number;

static long check(long result, const char *what)
{
    if (result < 0) {
        err(1, "%s", what);
    }
    return result;
}

static double now_s(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static int has_time(void)
{
    return now_s() < begin_s + duration_s;
}

/* Returns the next number of Marsaglia's xorshift64 generator. */
static uint64_t next_random(void)
{
    static uint64_t state;

    state = state ? state : (uint64_t)getpid() * 0x9e3779b97f4a7c15u;
    state ^= state << 13;
    state ^= state >> 7;
    state ^= state << 17;
    return state;
}

/* Fills the buffer with random data, which delta encoding cannot shrink. */
static void fill(size_t bytes)
{
    for (size_t i = 0; i < bytes / sizeof(buffer[0]); i++) {
        buffer[i] = next_random();
    }
}

static char *map(size_t bytes)
{
    char *area = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
                      MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    check(area == MAP_FAILED ? -1 : 0, "mmap");
    check(madvise(area, bytes, MADV_NOHUGEPAGE), "madvise");
    return area;
}

static char *map_filled(size_t bytes)
{
    char *area = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED,
                      (int)check(open(FILLED, O_RDWR), FILLED), 0);

    check(area == MAP_FAILED ? -1 : 0, "mmap");
    return area;
}

static long cpu(void)
{
    long count = 0;

    for (; has_time(); count++) {
        for (int i = 0; i < 100; i++) {
            fill(PAGE);
        }
    }
    return count;
}

/* Forks in a loop. Each child runs `program`, or exits if that is NULL. */
static long spawn(const char *program, const char *command)
{
    long count = 0;

    for (; has_time(); count++) {
        int status;

        if (check(fork(), "fork") == 0) {
            if (program) {
                execl(program, program, command ? "-c" : NULL, command, NULL);
            }
            _exit(program != NULL);
        }
        if (wait(&status) < 0 || status != 0) {
            errx(1, "a child has failed");
        }
    }
    return count;
}

static long forks(void)
{
    return spawn(NULL, NULL);
}

static long execs(void)
{
    return spawn("/bin/true", NULL);
}

static long shells(void)
{
    return spawn("/bin/sh", "/bin/true");
}

static long faults(void)
{
    long count = 0;

    for (; has_time(); count += MIB / PAGE) {
        char *area = map(MIB);

        for (int at = 0; at < MIB; at += PAGE) {
            area[at] = 1;
        }
        munmap(area, MIB);
    }
    return count;
}

static long switches(void)
{
    int to_child[2], to_parent[2];
    long count = 0;
    char byte = 0;

    check(pipe(to_child) | pipe(to_parent), "pipe");
    if (check(fork(), "fork") == 0) {
        close(to_child[1]);
        while (read(to_child[0], &byte, 1) == 1 &&
               write(to_parent[1], &byte, 1) == 1) {
        }
        _exit(0);
    }
    for (; count % 64 || has_time(); count += 2) {
        check(write(to_child[1], &byte, 1), "write");
        check(read(to_parent[0], &byte, 1), "read");
    }
    return count;
}

/* Changes one word in each page of `number` MiB of FILLED, in a loop. */
static long dirty(void)
{
    size_t bytes = (size_t)number * MIB;
    char *area = map_filled(bytes);
    long count = 0;

    /* Fault the pages in first, because faults() measures that cost. */
    check(mlock(area, bytes), "mlock");
    begin_s = now_s();
    for (; has_time(); count += MIB / PAGE) {
        char *part = area + (size_t)count * PAGE % bytes;

        for (int at = 0; at < MIB; at += PAGE) {
            fill(PAGE / 8); /* A real program computes between its stores. */
            memcpy(part + at, buffer, sizeof(buffer[0]));
        }
    }
    return count;
}

static long write_pages(int flags, long fsync_each)
{
    int fd = (int)check(open(DATA, O_WRONLY | flags), DATA);
    long count = 0;

    while (has_time()) {
        for (long i = 0; i < (fsync_each ? fsync_each : 1); i++, count++) {
            fill(PAGE);
            check(pwrite(fd, buffer, PAGE, count % DATA_PAGES * PAGE), "write");
        }
        check(fsync_each ? fsync(fd) : 0, "fsync");
    }
    return count;
}

static long osync(void)
{
    return write_pages(O_SYNC, 0);
}

static long fsyncs(void)
{
    return write_pages(0, FSYNC_EACH);
}

static long random_pages(int access)
{
    int fd = (int)check(open(DATA, access | O_DIRECT), DATA);
    long count = 0;

    for (; has_time(); count++) {
        off_t at = (off_t)(next_random() % DATA_PAGES) * PAGE;

        if (access == O_RDONLY) {
            check(pread(fd, buffer, PAGE, at), "read");
        } else {
            fill(PAGE);
            check(pwrite(fd, buffer, PAGE, at), "write");
        }
    }
    return count;
}

/* Runs random I/O in `number` processes. Returns the total of operations. */
static long in_parallel(int access)
{
    long count, sum = 0;
    int counts[2];

    check(pipe(counts), "pipe");
    for (long i = 0; i < number; i++) {
        if (check(fork(), "fork") == 0) {
            count = random_pages(access);
            _exit(write(counts[1], &count, sizeof(count)) < 0);
        }
    }
    close(counts[1]);
    for (long i = 0; i < number; i++, sum += count) {
        if (read(counts[0], &count, sizeof(count)) != sizeof(count)) {
            errx(1, "a child has failed");
        }
    }
    return sum;
}

static long reads(void)
{
    return in_parallel(O_RDONLY);
}

static long writes(void)
{
    return in_parallel(O_WRONLY);
}

static void serve_connection(int fd, int port, const char *source)
{
    /*
     * With a multiple of the page size, the same bytes would land at the same
     * offsets, and the pages would not change.
     */
    size_t chunk = sizeof(buffer) / 4 - 1;
    static size_t at;
    ssize_t n = 1;

    for (; n > 0; at = (at + chunk) % (SOURCE_BYTES - chunk)) {
        n = port == SOURCE_PORT ? write(fd, source + at, chunk)
                                : read(fd, buffer, chunk);
        if (n > 0 && port == ECHO_PORT) {
            n = write(fd, buffer, (size_t)n);
        }
    }
}

static void serve(int port)
{
    struct sockaddr_in address = { .sin_family = AF_INET,
                                   .sin_port = htons((uint16_t)port) };
    int server = (int)check(socket(AF_INET, SOCK_STREAM, 0), "socket");
    const char *source = map_filled(SOURCE_BYTES);
    int on = port == ECHO_PORT;

    setsockopt(server, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    check(bind(server, (struct sockaddr *)&address, sizeof(address)), "bind");
    check(listen(server, 1), "listen");
    if (check(fork(), "fork") != 0) {
        close(server);
        return;
    }
    signal(SIGPIPE, SIG_IGN);
    for (;;) {
        int fd = (int)check(accept(server, NULL, NULL), "accept");

        serve_connection(fd, port, source);
        close(fd);
    }
}

static const struct {
    const char *name;
    long (*run)(void);
} benchmarks[] = {
    { "cpu", cpu },     { "fork", forks },    { "exec", execs },
    { "sh", shells },   { "fault", faults },  { "switch", switches },
    { "dirty", dirty }, { "osync", osync },   { "fsync", fsyncs },
    { "reads", reads }, { "writes", writes },
};

int main(int argc, char **argv)
{
    if (argc == 2 && strcmp(argv[1], "serve") == 0) {
        serve(ECHO_PORT);
        serve(SINK_PORT);
        serve(SOURCE_PORT);
        return 0;
    }
    for (size_t i = 0;
         argc >= 3 && i < sizeof(benchmarks) / sizeof(*benchmarks); i++) {
        if (strcmp(argv[1], benchmarks[i].name) == 0) {
            double count;

            begin_s = now_s();
            duration_s = atof(argv[2]);
            number = argc > 3 ? atol(argv[3]) : 1;
            count = (double)benchmarks[i].run();
            printf("%.0f %f\n", count, count / (now_s() - begin_s));
            return 0;
        }
    }
    errx(2, "usage: workload NAME SECONDS [NUMBER] | workload serve");
}
