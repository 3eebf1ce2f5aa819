/* SPDX-License-Identifier: GPL-2.0-or-later */

/*
 * This is the internal interface of the test workload (see workload.c).
 * Functions that return int return 0 or -errno. The threads that they start run
 * until the guest powers off.
 */
#ifndef QUALIFY_WORKLOAD_H
#define QUALIFY_WORKLOAD_H

#include "workload_protocol.h"
#include <netinet/in.h>
#include <pthread.h>
#include <sys/types.h>

#define WORKLOAD_MAX_WRITERS 16
#define WORKLOAD_NAME_MAX 128
#define WORKLOAD_MAX_DISKS 4

/* These are the workload.* parameters, which README.md describes. */
struct workload_config {
    struct in_addr ip;
    struct in_addr ip2; /* address of the second NIC */
    unsigned prefix;    /* prefix length of both addresses */
    bool has_ip;
    bool has_ip2;
    unsigned ipv6; /* Listen on all addresses of both IP versions. */
    unsigned port;
    char disk[WORKLOAD_NAME_MAX];
    unsigned load_mib; /* size of the paced memory load, or 0 */
    unsigned predirty_mib;
    unsigned full_mib;  /* size of the unpaced memory load, or 0 */
    unsigned meter_mib; /* size of the metered memory load, or 0 */
    unsigned writers;
    unsigned scatter;     /* scattered writes per second, or 0 */
    unsigned random_data; /* Writers use random data instead of zeros. */
    unsigned bulk;
    unsigned clocks;
    unsigned port_load;
    unsigned extra_drivers;
    unsigned ata;
    unsigned trim; /* 1: a discard must zero; 2: it may be ignored */
    unsigned rng;
    unsigned tpm;
    unsigned cd; /* 1: read with DMA; 2: read with PIO */
    unsigned agent;
    unsigned default_tcp; /* Use default TCP timers and no heartbeats. */
    unsigned long flash;  /* physical address of the flash, or 0 */
};

/* All threads share these counters. Update them with workload_count(). */
extern struct workload_counters workload_counters;
extern uint8_t workload_boot_id[16];

/*
 * Prints a timestamped line on the console. The tests search the console for
 * keywords such as LOST and FAILED (see kmrtest/engine/machine.py).
 */
void workload_log(const char *format, ...)
    __attribute__((format(printf, 1, 2)));

/* Atomically increments a member of workload_counters. */
void workload_count(uint64_t *counter);

/*
 * Reads CLOCK_MONOTONIC and CLOCK_REALTIME. If either is behind the previous
 * reading of any thread, counts and logs the error, and returns false.
 */
bool workload_clock(uint64_t *ret_mono_ns, uint64_t *ret_real_ns);

/* Waits for the requests in progress, and blocks all further ones. */
void workload_stop_serving(void);

/* Mounts /proc, /sys and /dev, and connects stdio to the console. */
void workload_boot_mount(void);

/*
 * Loads the kernel modules that the file `list` names, and logs failures. Each
 * module gets `options`, and ignores those that it does not know.
 */
void workload_boot_modules(const char *list, const char *options);

/* Configures loopback and the NICs, in the order of their MAC addresses. */
int workload_boot_network(const struct workload_config *config);

/* Waits until `path` exists. Fails with -ETIMEDOUT. */
int workload_boot_await(const char *path, int timeout_ms);

/*
 * Adds a disk. Add all disks before calling any other disk function. Fails with
 * -ENOSPC if the disk is smaller than 16 MiB.
 */
int workload_disk_open(const char *path);

/* Returns the number of blocks in each connection's ring. */
uint64_t workload_disk_ring(void);

/*
 * Checks the block's old content, and stores the request there. Returns status
 * bits for the reply. `block` is a block-aligned scratch buffer of one block.
 */
uint16_t workload_disk_write(unsigned slot,
                             const struct workload_request *request,
                             const uint8_t *payload, void *block);

/*
 * Looks up request->count records, and fills the array `answer`. `buffer` is a
 * block-aligned scratch buffer of WORKLOAD_VERIFY_MAX blocks.
 */
void workload_disk_verify(unsigned slot, const struct workload_request *request,
                          struct workload_lookup *answer, void *buffer);

/* Verifies the in-memory table's checksum; counts and logs a mismatch. */
void workload_disk_check_table(void);

/*
 * Starts `count` background writers, at most WORKLOAD_MAX_WRITERS. Unless
 * `scatter` is 0, each spreads up to that many writes per second over its disk.
 */
int workload_disk_start_writers(unsigned count, bool random_data,
                                unsigned scatter);

/*
 * Starts writing, discarding and verifying the first disk. This uses the range
 * of the last possible writer. With `may_ignore`, a discard need not zero.
 */
int workload_disk_start_trim(bool may_ignore);

/*
 * Returns a range of `bytes` on the first disk, from that of the ninth writer
 * on. Fails with -ENOSPC if it would reach that of the last one.
 */
int workload_disk_lend(off_t bytes, int *ret_fd, off_t *ret_offset);

/* Starts uploading, reading, copying, zeroing and verifying large blocks. */
int workload_bulk_start(void);

/* Starts watching the power button. Fails with -ENODEV if there is none. */
int workload_power_start(void);

/*
 * Starts dirtying and verifying `mib` MiB of memory, without pauses if `full`
 * is set. Call this at most once for each value of `full`.
 */
int workload_load_start(unsigned mib, bool full);

/*
 * Verifies that page `index` of the initially zero `memory` was rewritten
 * `round` times, and rewrites it again. Counts and logs a mismatch.
 */
void workload_load_rewrite(uint64_t *memory, uint64_t index, uint64_t round);

/* Starts the metered load on `mib` MiB, which is controlled at a UDP `port`. */
int workload_meter_start(unsigned mib, unsigned port);

/* Fills `mib` MiB of memory with a nonzero pattern, and frees them. */
int workload_load_predirty(unsigned mib);

/* Starts the port I/O load. Fails with -ENODEV without a second serial port. */
int workload_port_start(void);

/* Starts reading /dev/hwrng. */
int workload_rng_start(void);

/* Starts relaying TPM commands from TCP port 2321 to /dev/tpm0. */
int workload_tpm_start(void);

/* Starts writing and verifying the flash sector at a physical address. */
int workload_flash_start(unsigned long address);

/* Starts a minimal guest agent on a virtio-serial port. */
int workload_agent_start(void);

/* Starts reading and verifying the CD. */
int workload_cd_start(void);

/* Starts comparing the clocks of all CPUs. */
int workload_clock_start(void);

/*
 * Logs "alive: WHAT", at most every 200 ms. `last_ns` keeps the time of the
 * last line, and is initially 0.
 */
void workload_log_alive(const char *what, uint64_t *last_ns);

#endif
