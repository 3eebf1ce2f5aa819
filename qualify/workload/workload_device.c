/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * These background loads exercise the RNG, flash memory, virtio-serial and the
 * TPM. The first two log "alive" while their device works, so that a test can
 * detect a device that hangs after a takeover.
 */
#include "workload.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define INTERVAL_NS (5 * 1000 * 1000)
#define ALIVE_NS (200 * 1000 * 1000)
#define PORT_WAIT_MS 5000
#define TPM_PORT 2321

void workload_log_alive(const char *what, uint64_t *last_ns)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    uint64_t now_ns =
        (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
    if (now_ns - *last_ns >= ALIVE_NS) {
        *last_ns = now_ns;
        workload_log("alive: %s", what);
    }
}

static void sleep_interval(void)
{
    nanosleep(&(struct timespec){ .tv_nsec = INTERVAL_NS }, NULL);
}

/* If a takeover loses a request, read() hangs and the "alive" lines stop. */
static void *rng_main(void *arg)
{
    int fd = (int)(intptr_t)arg;
    uint64_t logged_ns = 0;

    for (;;) {
        uint8_t bytes[16];
        uint8_t zero[sizeof(bytes)] = { 0 };
        ssize_t got = read(fd, bytes, sizeof(bytes));
        if (got <= 0) {
            workload_log("FAILED: hwrng: %s", strerror(errno));
        } else if (got == sizeof(bytes) &&
                   memcmp(bytes, zero, sizeof(bytes)) == 0) {
            workload_log("FAILED: hwrng gives zeros");
        } else {
            workload_log_alive("rng", &logged_ns);
        }
        sleep_interval();
    }
    return NULL;
}

/*
 * UEFI keeps its variables in flash memory with the Intel CFI command set. The
 * load appends numbers to one sector, and verifies all of them each time.
 */
#define FLASH_SECTOR 4096
#define FLASH_CELLS (FLASH_SECTOR / sizeof(uint64_t))

enum { PROGRAM = 0x40, ERASE = 0x20, CONFIRM = 0xd0, READ_ARRAY = 0xff };

static void flash_put(volatile uint8_t *flash, size_t cell, uint64_t value)
{
    volatile uint8_t *at = flash + cell * sizeof(value);

    if (cell == 0) {
        *flash = ERASE;
        *flash = CONFIRM;
    }
    for (unsigned i = 0; i < sizeof(value); i++) {
        at[i] = PROGRAM;
        at[i] = (uint8_t)(value >> (8 * i));
    }
    *flash = READ_ARRAY;
}

static void *flash_main(void *arg)
{
    volatile uint8_t *flash = arg;
    const volatile uint64_t *cells = arg;
    uint64_t logged_ns = 0;

    for (uint64_t n = 0;; n++) {
        size_t last = n % FLASH_CELLS;
        bool good = true;
        flash_put(flash, last, n);
        for (size_t i = 0; i <= last; i++) {
            if (cells[i] != n - last + i) {
                workload_log("FAILED: flash: cell %zu has %lx, not %lx", i,
                             cells[i], n - last + i);
                good = false;
                break;
            }
        }
        if (good) {
            workload_log_alive("flash", &logged_ns);
        }
        sleep_interval();
    }
    return NULL;
}

static int start_thread(void *(*run)(void *), int fd)
{
    pthread_t thread;
    int error = pthread_create(&thread, NULL, run, (void *)(intptr_t)fd);

    if (!error) {
        pthread_detach(thread);
    }
    return -error;
}

int workload_flash_start(unsigned long address)
{
    pthread_t thread;
    int fd = open("/dev/mem", O_RDWR | O_SYNC | O_CLOEXEC);
    void *flash;
    int error;

    if (fd < 0) {
        return -errno;
    }
    flash = mmap(NULL, FLASH_SECTOR, PROT_READ | PROT_WRITE, MAP_SHARED, fd,
                 (off_t)address);
    close(fd);
    if (flash == MAP_FAILED) {
        return -errno;
    }
    error = pthread_create(&thread, NULL, flash_main, flash);
    if (!error) {
        pthread_detach(thread);
    }
    return -error;
}

int workload_rng_start(void)
{
    int fd = open("/dev/hwrng", O_RDONLY | O_CLOEXEC);

    return fd < 0 ? -errno : start_thread(rng_main, fd);
}

/*
 * Handles one agent command. "set N" stores N and replies "done N". "get"
 * replies "have N". An acknowledged value must survive a takeover.
 */
static void handle_command(int fd, const char *line, unsigned long *value)
{
    char text[64];
    int bytes;

    if (sscanf(line, "set %lu", value) == 1) {
        bytes = snprintf(text, sizeof(text), "done %lu\n", *value);
    } else {
        bytes = snprintf(text, sizeof(text), "have %lu\n", *value);
    }
    if (write(fd, text, (size_t)bytes) != bytes) {
        workload_log("agent: write: %s", strerror(errno));
    }
}

static void *agent_main(void *arg)
{
    int fd = (int)(intptr_t)arg;
    unsigned long value = 0;
    char line[64];
    size_t used = 0;

    for (;;) {
        char byte;
        if (read(fd, &byte, 1) != 1) {
            used = 0; /* The host has disconnected; drop the partial line. */
            sleep_interval();
        } else if (byte == '\n') {
            line[used] = '\0';
            handle_command(fd, line, &value);
            used = 0;
        } else if (used < sizeof(line) - 1) {
            line[used++] = byte;
        }
    }
    return NULL;
}

static int open_port(void)
{
    DIR *dir = opendir("/dev");
    struct dirent *entry;
    int fd = -1;

    if (!dir) {
        return -1;
    }
    while (fd < 0 && (entry = readdir(dir))) {
        /*
         * The port's number varies, because port 0 is reserved for a console.
         */
        if (strncmp(entry->d_name, "vport", 5) == 0) {
            fd = openat(dirfd(dir), entry->d_name, O_RDWR | O_CLOEXEC);
        }
    }
    closedir(dir);
    return fd;
}

int workload_agent_start(void)
{
    for (int waited_ms = 0; waited_ms < PORT_WAIT_MS; waited_ms += 5) {
        int fd = open_port();
        if (fd >= 0) {
            return start_thread(agent_main, fd);
        }
        sleep_interval();
    }
    return -ENODEV;
}

/* A message is so small that it arrives in one piece. */
static bool relay_message(int from, int to)
{
    uint8_t message[4096];
    ssize_t bytes = read(from, message, sizeof(message));

    return bytes > 0 && write(to, message, (size_t)bytes) == bytes;
}

static void *tpm_main(void *arg)
{
    int tpm = open("/dev/tpm0", O_RDWR | O_CLOEXEC);

    while (tpm >= 0) {
        int client = accept((int)(intptr_t)arg, NULL, NULL);
        while (relay_message(client, tpm) && relay_message(tpm, client)) {
            /* Continue until the client disconnects. */
        }
        close(client);
    }
    workload_log("FAILED: tpm0: %s", strerror(errno));
    return NULL;
}

int workload_tpm_start(void)
{
    struct sockaddr_in address = { .sin_family = AF_INET,
                                   .sin_port = htons(TPM_PORT) };
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (fd < 0 || bind(fd, (struct sockaddr *)&address, sizeof(address)) < 0 ||
        listen(fd, 1) < 0) {
        return -errno;
    }
    return start_thread(tpm_main, fd);
}
