/* SPDX-License-Identifier: GPL-2.0-or-later */

/* This is the internal interface of the workload's client (see client.c). */
#ifndef QUALIFY_CLIENT_H
#define QUALIFY_CLIENT_H

#include "workload_protocol.h"

#include <netinet/in.h>
#include <stdio.h>

/* number of longest gaps in the report */
#define CLIENT_GAPS 10

/*
 * Each connection has at most this many requests in flight. With one, a
 * connection whose request arrived before the fault resumes as soon as the
 * guest does. A second request would wait for the client's retransmission.
 */
#define CLIENT_WINDOW 1
#define CLIENT_SLOTS (CLIENT_WINDOW * 2)
#define CLIENT_REQUESTS_MAX (8u * 1024 * 1024) /* per connection */

struct options {
    struct sockaddr_in server;
    const char *ledger;
    const char *log;
    const char *json;
    double seconds; /* 0: until SIGTERM or SIGINT */
    unsigned connections;
    unsigned interval_ms;
    unsigned payload;    /* bytes */
    unsigned connect_ms; /* timeout for the first connection */
    /* timeout for the last replies */
    unsigned drain_ms;
    bool quiet;
    bool keepalive;   /* Find the connections that a reboot has ended. */
    bool default_tcp; /* Use the kernel's default TCP timers. */
};

/* A gap is a period without a reply on any connection. */
struct gap {
    uint64_t at_us; /* time of the last reply before the gap */
    uint64_t us;
};

struct samples {
    uint32_t *us;
    size_t count;
    size_t capacity;
};

/* ../README.md explains these counters. */
struct counts {
    uint64_t requests;
    uint64_t acknowledged;
    uint64_t unanswered; /* requests that never got a reply */
    uint64_t unverified; /* acknowledged requests that were not looked up */
    uint64_t lost;
    uint64_t duplicated;
    uint64_t resets;
    uint64_t clock_backwards;
    uint64_t reboots;
    uint64_t early;
    uint64_t guest_errors; /* I/O errors, damaged memory */
    uint64_t protocol_errors;
};

struct connection {
    int fd; /* -1: not connected */
    uint32_t number;
    uint64_t next_seq;
    uint64_t base;    /* last seq before this TCP connection was opened */
    uint64_t replied; /* seq of the last reply */
    uint64_t due_us;
    uint64_t retry_us;
    uint64_t sent_us[CLIENT_SLOTS];
    /* These are the latest known guest clocks when each request was sent. */
    uint64_t sent_mono_ns[CLIENT_SLOTS];
    uint64_t sent_real_ns[CLIENT_SLOTS];
    uint32_t *ledger; /* checksums of acknowledged requests by seq, else 0 */
    uint64_t capacity;
    uint8_t in[sizeof(struct workload_reply) +
               WORKLOAD_VERIFY_MAX * sizeof(struct workload_lookup)];
    size_t in_len;
    /* The guest has accepted WORKLOAD_HELLO. */
    bool greeted;
};

struct client {
    struct options options;
    struct counts counts;
    struct connection connection[WORKLOAD_MAX_CONNECTIONS];
    struct samples latency;
    struct gap gaps[CLIENT_GAPS]; /* longest first */
    uint64_t id;
    uint64_t last_reply_us;
    uint64_t guest_mono_ns; /* latest guest clocks in any reply */
    uint64_t guest_real_ns;
    uint8_t boot_id[16];
    bool has_boot_id;
    bool stopping;
    FILE *ledger_file;
    FILE *log_file;
};

/* Returns CLOCK_MONOTONIC in microseconds, the time base of all test logs. */
uint64_t client_now_us(void);

/* Prints a warning on stderr, unless --quiet is set or 50 were printed. */
void client_warn(const struct client *client, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Connects within 3 s and sends a hello. On failure, link->fd stays -1. */
void client_link_open(struct client *client, struct connection *link);

/* Closes the connection, counts a reset, and schedules a reconnect. */
void client_link_broken(struct client *client, struct connection *link,
                        const char *why);

/* Sends the next write request. Sets client->stopping if the ledger is full. */
void client_link_send(struct client *client, struct connection *link);

/* Reads and checks the replies that have arrived, without blocking. */
void client_link_receive(struct client *client, struct connection *link);

/* Returns the number of requests that await a reply. */
unsigned client_link_in_flight(const struct connection *link);

/* Looks up all acknowledged requests in the guest, and updates the counts. */
void client_verify(struct client *client);

/* Records a gap that began at `at_us`, if it is among the longest. */
void client_add_gap(struct client *client, uint64_t at_us, uint64_t us);

/* Records the latency of one request. */
void client_add_sample(struct client *client, uint64_t us);

/* Returns true if requests were acknowledged and all error counts are 0. */
bool client_is_good(const struct client *client);

/* Writes the JSON report to the --json file or to stdout. Returns 0 or -1. */
int client_write_report(struct client *client);

/* Runs "client blackout --log FILE --at MONO_US". Returns the exit status. */
int client_blackout_main(int argc, char **argv);

#endif
