/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * At the end of a run, the client verifies that each acknowledged request is on
 * the guest's disk and in its memory.
 */
#include "client.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <unistd.h>

#define TIMEOUT_S 10
/* This applies once a connection has failed. */
#define SHORT_TIMEOUT_MS 200

static bool read_all(int fd, void *data, size_t bytes)
{
    char *at = data;

    while (bytes > 0) {
        ssize_t got = recv(fd, at, bytes, 0);
        if (got < 0 && errno == EINTR) {
            continue;
        }
        if (got <= 0) {
            errno = got ? errno : ECONNRESET;
            return false;
        }
        at += got;
        bytes -= (size_t)got;
    }
    return true;
}

/*
 * Sends `request` and reads a reply with `bytes` of payload, skipping
 * heartbeats. Returns false and sets errno on failure.
 */
static bool call(struct client *client, struct connection *link,
                 struct workload_request *request, void *ret_data, size_t bytes)
{
    struct workload_reply reply;

    request->magic = WORKLOAD_MAGIC;
    request->client = client->id;
    request->connection = link->number;
    if (send(link->fd, request, sizeof(*request), MSG_NOSIGNAL) !=
        sizeof(*request)) {
        return false;
    }
    do {
        if (!read_all(link->fd, &reply, sizeof(reply))) {
            return false;
        }
        if (reply.magic != WORKLOAD_MAGIC) {
            errno = EPROTO;
            return false;
        }
    } while (reply.op == WORKLOAD_HEARTBEAT);
    if (reply.op != request->op || reply.payload != bytes) {
        errno = EPROTO;
        return false;
    }
    if (memcmp(reply.boot_id, client->boot_id, sizeof(reply.boot_id)) != 0) {
        client->counts.reboots++;
    }
    return read_all(link->fd, ret_data, bytes);
}

static void compare(struct client *client, struct connection *link,
                    uint64_t seq, const struct workload_lookup *answer)
{
    uint32_t check = link->ledger[seq];
    bool on_disk =
        answer->disk == check || answer->disk == WORKLOAD_OVERWRITTEN;
    bool in_memory =
        answer->memory == check || answer->memory == WORKLOAD_OVERWRITTEN;

    if (check == 0) {
        return; /* An unacknowledged request may or may not be stored. */
    }
    /* A reboot clears the memory, and has already been counted. */
    if (!on_disk || (!in_memory && client->counts.reboots == 0)) {
        client->counts.lost++;
        client_warn(client, "LOST connection %u seq %lu: %s%s", link->number,
                    seq, on_disk ? "" : "not on the disk ",
                    in_memory ? "" : "not in memory");
    }
}

static uint64_t count_acknowledged(const struct connection *link, uint64_t from)
{
    uint64_t count = 0;

    for (uint64_t seq = from; seq < link->next_seq; seq++) {
        count += link->ledger && link->ledger[seq] != 0;
    }
    return count;
}

static bool verify_link(struct client *client, struct connection *link)
{
    struct workload_lookup answer[WORKLOAD_VERIFY_MAX];
    uint64_t seq = 1;

    while (seq < link->next_seq) {
        struct workload_request request = { .op = WORKLOAD_VERIFY, .seq = seq };
        uint64_t left = link->next_seq - seq;
        request.count =
            left < WORKLOAD_VERIFY_MAX ? (uint32_t)left : WORKLOAD_VERIFY_MAX;
        if (link->fd < 0 || !call(client, link, &request, answer,
                                  request.count * sizeof(answer[0]))) {
            client_warn(client, "connection %u: cannot verify: %s",
                        link->number,
                        link->fd < 0 ? "closed" : strerror(errno));
            client->counts.unverified += count_acknowledged(link, seq);
            return false;
        }
        for (uint32_t i = 0; i < request.count; i++) {
            compare(client, link, seq + i, &answer[i]);
        }
        seq += request.count;
    }
    return true;
}

/* Merges the guest's counters, which include errors that no reply showed. */
static void merge_counters(struct client *client,
                           const struct workload_counters *state)
{
    struct counts *counts = &client->counts;

    if (state->lost > counts->lost) {
        counts->lost = state->lost;
    }
    if (state->early > counts->early) {
        counts->early = state->early;
    }
    if (state->twice > counts->duplicated) {
        counts->duplicated = state->twice;
    }
    if (state->clock_backwards > counts->clock_backwards) {
        counts->clock_backwards = state->clock_backwards;
    }
    counts->guest_errors +=
        state->io_errors + state->memory_errors + state->table_errors;
    if (state->lost || state->early || state->twice || state->clock_backwards ||
        state->io_errors || state->memory_errors || state->table_errors) {
        client_warn(client,
                    "the guest counts: lost %lu early %lu twice %lu "
                    "clock %lu I/O %lu memory %lu table %lu",
                    state->lost, state->early, state->twice,
                    state->clock_backwards, state->io_errors,
                    state->memory_errors, state->table_errors);
    }
}

void client_verify(struct client *client)
{
    /* A test with a slow guest raises --drain-ms, which applies here too. */
    unsigned drain_s = client->options.drain_ms / 1000;
    struct timeval timeout = { .tv_sec = MAX(TIMEOUT_S, drain_s) };
    struct workload_request request = { .op = WORKLOAD_GET_COUNTERS };
    struct workload_counters state;
    bool has_state = false;

    for (unsigned i = 0; i < client->options.connections; i++) {
        struct connection *link = &client->connection[i];
        if (link->fd >= 0) {
            fcntl(link->fd, F_SETFL, 0);
            setsockopt(link->fd, SOL_SOCKET, SO_RCVTIMEO, &timeout,
                       sizeof(timeout));
            setsockopt(link->fd, SOL_SOCKET, SO_SNDTIMEO, &timeout,
                       sizeof(timeout));
        }
        bool verified = verify_link(client, link);
        if (!verified) {
            timeout = (struct timeval){ .tv_usec = SHORT_TIMEOUT_MS * 1000 };
        }
        if (verified && !has_state && link->fd >= 0) {
            has_state = call(client, link, &request, &state, sizeof(state));
        }
    }
    if (has_state) {
        merge_counters(client, &state);
    } else {
        client->counts.protocol_errors++;
        client_warn(client, "cannot read the guest's error counters");
    }
}
