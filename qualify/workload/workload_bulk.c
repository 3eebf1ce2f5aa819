/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This background load moves large blocks as an upload, a read and a copy do,
 * and zeroes its buffers. It knows the checksum of each block on the disk and
 * in memory, and so detects a wrong word in either.
 */
#include "workload.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define CHUNK (256L * 1024)
#define CHUNK_WORDS (CHUNK / sizeof(uint64_t))
#define CHUNKS 96     /* on the disk */
#define BUFFERS 8     /* Each keeps its data for some rounds. */
#define READ_CHUNKS 5 /* Such a read is larger than a part of a mirrored one. */
#define BUFFER_BYTES (READ_CHUNKS * CHUNK)
#define PACKET 8193 /* The socket's copies get each alignment. */

struct buffer {
    uint8_t *data;
    uint64_t sum;
};

struct bulk {
    int disk;
    off_t start;
    int sockets[2];
    uint64_t random;
    uint64_t sums[CHUNKS]; /* 0 if the chunk was not written yet */
    struct buffer buffers[BUFFERS];
    uint64_t fresh[CHUNK_WORDS];
};

static uint64_t next_random(struct bulk *bulk)
{
    bulk->random = workload_mix(bulk->random, 1);
    return bulk->random;
}

static void store(struct bulk *bulk, const uint8_t *data)
{
    unsigned chunk = next_random(bulk) % CHUNKS;

    if (pwrite(bulk->disk, data, CHUNK, bulk->start + (off_t)chunk * CHUNK) !=
        CHUNK) {
        workload_log("FAILED: bulk write: %s", strerror(errno));
    }
    bulk->sums[chunk] = workload_checksum(data, CHUNK);
}

/* New data arrives through a socket. Some of it has many zeroes. */
static void upload(struct bulk *bulk, uint8_t *data)
{
    const uint8_t *fresh = (uint8_t *)bulk->fresh;
    bool sparse = next_random(bulk) % 2;

    for (size_t i = 0; i < CHUNK_WORDS; i++) {
        uint64_t word = next_random(bulk);
        bulk->fresh[i] = sparse && word % 4 == 0 ? 0 : word;
    }
    for (size_t at = 0; at < CHUNK; at += PACKET) {
        ssize_t size = CHUNK - at < PACKET ? (ssize_t)(CHUNK - at) : PACKET;
        if (write(bulk->sockets[0], fresh + at, (size_t)size) != size ||
            read(bulk->sockets[1], data + at, (size_t)size) != size) {
            workload_log("FAILED: bulk socket: %s", strerror(errno));
        }
    }
    if (memcmp(data, fresh, CHUNK) != 0) {
        workload_log("MEMORY page of an upload has changed");
    }
    store(bulk, data);
}

static void read_chunks(struct bulk *bulk, uint8_t *data)
{
    unsigned first = next_random(bulk) % (CHUNKS - READ_CHUNKS + 1);

    if (pread(bulk->disk, data, BUFFER_BYTES,
              bulk->start + (off_t)first * CHUNK) != BUFFER_BYTES) {
        workload_log("FAILED: bulk read: %s", strerror(errno));
    }
    for (size_t i = 0; i < READ_CHUNKS; i++) {
        uint64_t known = bulk->sums[first + i];
        if (known && known != workload_checksum(data + i * CHUNK, CHUNK)) {
            workload_log("LOST data in bulk chunk %zu", first + i);
        }
    }
}

/* The copy begins at any byte of what was read. */
static void copy(struct bulk *bulk, uint8_t *data)
{
    read_chunks(bulk, data);
    memcpy(data, data + CHUNK + next_random(bulk) % CHUNK, CHUNK);
    store(bulk, data);
}

static void *bulk_main(void *arg)
{
    struct bulk *bulk = arg;
    uint64_t logged_ns = 0;

    for (;;) {
        struct buffer *buffer = &bulk->buffers[next_random(bulk) % BUFFERS];
        if (workload_checksum(buffer->data, BUFFER_BYTES) != buffer->sum) {
            workload_count(&workload_counters.memory_errors);
            workload_log("MEMORY page of a bulk buffer has changed");
        }
        switch (next_random(bulk) % 4) {
        case 0:
            upload(bulk, buffer->data);
            break;
        case 1:
            read_chunks(bulk, buffer->data);
            break;
        case 2:
            copy(bulk, buffer->data);
            break;
        default:
            memset(buffer->data, 0, BUFFER_BYTES);
            break;
        }
        buffer->sum = workload_checksum(buffer->data, BUFFER_BYTES);
        workload_log_alive("bulk", &logged_ns);
    }
    return NULL;
}

int workload_bulk_start(void)
{
    static struct bulk bulk = { .random = 1 };
    pthread_t thread;
    int ret =
        workload_disk_lend((off_t)CHUNKS * CHUNK, &bulk.disk, &bulk.start);

    if (ret < 0) {
        return ret;
    }
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, bulk.sockets) < 0) {
        return -errno;
    }
    for (size_t i = 0; i < BUFFERS; i++) {
        struct buffer *buffer = &bulk.buffers[i];
        buffer->data = aligned_alloc(WORKLOAD_BLOCK, BUFFER_BYTES);
        if (!buffer->data) {
            return -ENOMEM;
        }
        memset(buffer->data, 0, BUFFER_BYTES);
        buffer->sum = workload_checksum(buffer->data, BUFFER_BYTES);
    }
    ret = -pthread_create(&thread, NULL, bulk_main, &bulk);
    if (ret == 0) {
        pthread_detach(thread);
    }
    return ret;
}
