/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The test workload stores each record on disk, and describes it in a table in
 * memory. If a takeover leaves the disk older or newer than the guest's memory,
 * the two disagree, and the workload logs LOST or EARLY.
 *
 * The first half of each disk has one ring of records per connection slot. The
 * second half belongs to the background writers. Rings and writers are assigned
 * to the disks round-robin.
 */
#include "workload.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <linux/fs.h>
#include <unistd.h>

#define RING_MAX 8192
#define WRITER_BLOCKS_MAX 2048
#define TRIM_BYTES 65536 /* qcow2 discards only whole clusters. */

/* Entry N of the table describes the last record written to block N. */
struct entry {
    uint64_t client;
    uint64_t seq; /* 0 if the block was not written since the boot */
    uint64_t sum; /* checksum of the block */
    uint32_t connection;
    uint32_t check;
};

static int disk_fds[WORKLOAD_MAX_DISKS];
static unsigned disk_count;
/* All disks share one layout, which fits the smallest disk. */
static uint64_t ring_blocks = RING_MAX;
static uint64_t writer_start = UINT64_MAX; /* block */
static uint64_t writer_blocks = WRITER_BLOCKS_MAX;
static bool use_random_data;
static unsigned scatter_per_s;
static struct entry *table;
static uint64_t table_sum; /* sum of the checksums of all entries */
static pthread_mutex_t table_lock = PTHREAD_MUTEX_INITIALIZER;

static uint64_t min_u64(uint64_t one, uint64_t other)
{
    return one < other ? one : other;
}

int workload_disk_open(const char *path)
{
    struct stat st;
    uint64_t bytes = 0;
    uint64_t half;
    int fd;

    if (disk_count == WORKLOAD_MAX_DISKS) {
        return -E2BIG;
    }
    fd = open(path, O_RDWR | O_DIRECT | O_DSYNC | O_CLOEXEC);

    /* Outside a guest, the file may be on a tmpfs without O_DIRECT. */
    if (fd < 0 && errno == EINVAL && getpid() != 1) {
        fd = open(path, O_RDWR | O_DSYNC | O_CLOEXEC);
    }
    if (fd < 0) {
        return -errno;
    }
    if (fstat(fd, &st) < 0) {
        goto fail;
    }
    if (S_ISBLK(st.st_mode)) {
        if (ioctl(fd, BLKGETSIZE64, &bytes) < 0) {
            goto fail;
        }
    } else {
        bytes = (uint64_t)st.st_size;
    }
    half = bytes / WORKLOAD_BLOCK / 2;
    ring_blocks = min_u64(ring_blocks, half / WORKLOAD_MAX_CONNECTIONS);
    writer_start = min_u64(writer_start, half);
    writer_blocks =
        min_u64(writer_blocks,
                (bytes / WORKLOAD_BLOCK - writer_start) / WORKLOAD_MAX_WRITERS);
    if (ring_blocks < WORKLOAD_VERIFY_MAX || writer_blocks < 1) {
        errno = ENOSPC;
        goto fail;
    }
    if (!table) {
        table = calloc(ring_blocks * WORKLOAD_MAX_CONNECTIONS, sizeof(*table));
    }
    if (!table) {
        errno = ENOMEM;
        goto fail;
    }
    disk_fds[disk_count++] = fd;
    return 0;

fail:;
    int error = errno;
    close(fd);
    return -error;
}

uint64_t workload_disk_ring(void)
{
    return ring_blocks;
}

static uint64_t entry_sum(const struct entry *entry)
{
    return entry->seq ? workload_checksum(entry, sizeof(*entry)) : 0;
}

static uint64_t record_sum(struct workload_record *record)
{
    uint64_t saved = record->sum;

    record->sum = 0;
    uint64_t sum = workload_checksum(record, WORKLOAD_BLOCK);
    record->sum = saved;
    return sum;
}

/* Returns true if `record` is intact and belongs to the given request. */
static bool is_record(struct workload_record *record, uint64_t client,
                      uint32_t connection, uint64_t seq)
{
    return record->magic == WORKLOAD_MAGIC && record->client == client &&
           record->connection == connection && record->seq == seq &&
           record_sum(record) == record->sum;
}

/*
 * Compares a block that is about to be overwritten with its table entry.
 * Returns status bits for the reply.
 */
static uint16_t check_old_record(const struct workload_request *request,
                                 struct workload_record *record,
                                 struct entry known, uint64_t block)
{
    uint16_t status = 0;

    if (is_record(record, request->client, request->connection, request->seq)) {
        workload_log("EARLY block %lu has connection %u seq %lu already", block,
                     request->connection, request->seq);
        workload_count(&workload_counters.early);
        status |= WORKLOAD_EARLY;
    } else if (known.seq &&
               (!is_record(record, known.client, known.connection, known.seq) ||
                record->sum != known.sum)) {
        workload_log("LOST block %lu has connection %u seq %lu, not seq %lu",
                     block, record->connection, record->seq, known.seq);
        workload_count(&workload_counters.lost);
        status |= WORKLOAD_LOST;
    }
    return status;
}

uint16_t workload_disk_write(unsigned slot,
                             const struct workload_request *request,
                             const uint8_t *payload, void *block)
{
    struct workload_record *record = block;
    uint64_t number = slot * ring_blocks + request->seq % ring_blocks;
    off_t offset = (off_t)(number * WORKLOAD_BLOCK);
    int fd = disk_fds[slot % disk_count];
    struct entry *entry = &table[number];
    struct entry now;
    uint16_t status = 0;
    uint64_t real_ns;

    pthread_mutex_lock(&table_lock);
    struct entry known = *entry;
    pthread_mutex_unlock(&table_lock);
    if (pread(fd, block, WORKLOAD_BLOCK, offset) != WORKLOAD_BLOCK) {
        workload_log("I/O error: read of block %lu: %s", number,
                     strerror(errno));
        workload_count(&workload_counters.io_errors);
        return WORKLOAD_IO_ERROR;
    }
    status |= check_old_record(request, record, known, number);

    memset(record, 0, sizeof(*record));
    record->magic = WORKLOAD_MAGIC;
    record->connection = request->connection;
    record->client = request->client;
    record->seq = request->seq;
    memcpy(record->boot_id, workload_boot_id, sizeof(workload_boot_id));
    workload_clock(&record->mono_ns, &real_ns);
    record->check = request->check;
    record->payload = request->payload;
    memcpy(record->data, payload, request->payload);
    record->sum = record_sum(record);
    if (pwrite(fd, block, WORKLOAD_BLOCK, offset) != WORKLOAD_BLOCK) {
        workload_log("I/O error: write of block %lu: %s", number,
                     strerror(errno));
        workload_count(&workload_counters.io_errors);
        return status | WORKLOAD_IO_ERROR;
    }
    now = (struct entry){ .client = request->client,
                          .seq = request->seq,
                          .sum = record->sum,
                          .connection = request->connection,
                          .check = request->check };
    pthread_mutex_lock(&table_lock);
    table_sum += entry_sum(&now) - entry_sum(entry);
    *entry = now;
    pthread_mutex_unlock(&table_lock);
    return status;
}

static uint32_t lookup_on_disk(struct workload_record *record,
                               const struct workload_request *request,
                               uint64_t seq)
{
    if (is_record(record, request->client, request->connection, seq)) {
        return record->check;
    }
    if (record->client == request->client && record->seq > seq &&
        is_record(record, request->client, request->connection, record->seq)) {
        return WORKLOAD_OVERWRITTEN;
    }
    return WORKLOAD_MISSING;
}

static uint32_t lookup_in_memory(const struct entry *entry,
                                 const struct workload_request *request,
                                 uint64_t seq)
{
    if (entry->client != request->client ||
        entry->connection != request->connection || entry->seq < seq) {
        return WORKLOAD_MISSING;
    }
    return entry->seq == seq ? entry->check : WORKLOAD_OVERWRITTEN;
}

void workload_disk_verify(unsigned slot, const struct workload_request *request,
                          struct workload_lookup *answer, void *buffer)
{
    struct workload_record *record = buffer;

    for (uint32_t i = 0; i < request->count;) {
        uint64_t start = (request->seq + i) % ring_blocks;
        uint64_t number = slot * ring_blocks + start;
        uint64_t run = request->count - i;
        if (run > ring_blocks - start) {
            run = ring_blocks - start;
        }
        ssize_t got =
            pread(disk_fds[slot % disk_count], buffer, run * WORKLOAD_BLOCK,
                  (off_t)(number * WORKLOAD_BLOCK));
        if (got != (ssize_t)(run * WORKLOAD_BLOCK)) {
            workload_log("I/O error: read of block %lu: %s", number,
                         strerror(errno));
            workload_count(&workload_counters.io_errors);
            memset(buffer, 0, run * WORKLOAD_BLOCK);
        }
        pthread_mutex_lock(&table_lock);
        for (uint64_t k = 0; k < run; k++) {
            uint64_t seq = request->seq + i + k;
            answer[i + k].disk = lookup_on_disk(&record[k], request, seq);
            answer[i + k].memory =
                lookup_in_memory(&table[number + k], request, seq);
        }
        pthread_mutex_unlock(&table_lock);
        i += (uint32_t)run;
    }
}

void workload_disk_check_table(void)
{
    uint64_t sum = 0;

    pthread_mutex_lock(&table_lock);
    for (uint64_t i = 0; i < ring_blocks * WORKLOAD_MAX_CONNECTIONS; i++) {
        sum += entry_sum(&table[i]);
    }
    bool good = sum == table_sum;
    pthread_mutex_unlock(&table_lock);
    if (!good) {
        workload_log("TABLE damaged: sum %lx, should be %lx", sum, table_sum);
        workload_count(&workload_counters.table_errors);
    }
}

static void fill_random(struct workload_record *record)
{
    uint64_t word = record->mono_ns;

    for (size_t at = 0; at < sizeof(record->data); at += sizeof(word)) {
        word = workload_mix(word, at);
        memcpy(record->data + at, &word, sizeof(word));
    }
}

/* Rewrites a range of blocks in a loop, and verifies each block first. */
/* Returns block `i` of a writer. A prime above writer_blocks permutes them. */
static uint64_t writer_block(unsigned number, uint64_t i)
{
    if (scatter_per_s) {
        return writer_start + number +
               i * 2819 % writer_blocks * (writer_start / writer_blocks);
    }
    return writer_start + number * writer_blocks + i;
}

static void *writer_main(void *arg)
{
    unsigned number = (unsigned)(uintptr_t)arg;
    int fd = disk_fds[number % disk_count];
    uint64_t client = 0xb0000000u + number;
    uint64_t *known = calloc(writer_blocks, sizeof(*known));
    struct workload_record *record = NULL;

    if (!known ||
        posix_memalign((void **)&record, WORKLOAD_BLOCK, WORKLOAD_BLOCK)) {
        workload_log("writer %u: out of memory", number);
        free(known);
        return NULL;
    }
    for (uint64_t seq = 1;; seq++) {
        uint64_t i = seq % writer_blocks;
        uint64_t real_ns;
        off_t offset = (off_t)(writer_block(number, i) * WORKLOAD_BLOCK);
        if (scatter_per_s) {
            usleep(1000000 / scatter_per_s);
        }
        if (pread(fd, record, WORKLOAD_BLOCK, offset) != WORKLOAD_BLOCK) {
            workload_count(&workload_counters.io_errors);
            workload_log("writer %u: read: %s", number, strerror(errno));
            /* This write is skipped, so skip the next check. */
            known[i] = 0;
            continue;
        }
        uint32_t boot;
        memcpy(&boot, workload_boot_id, sizeof(boot));
        if (is_record(record, client, boot, seq)) {
            workload_count(&workload_counters.early);
            workload_log("EARLY writer %u: seq %lu", number, seq);
        } else if (known[i] &&
                   !is_record(record, client, boot, seq - writer_blocks)) {
            workload_count(&workload_counters.lost);
            workload_log("LOST writer %u: block %lu has %lu, not %lu", number,
                         i, record->seq, seq - writer_blocks);
        }
        memset(record, 0, sizeof(*record));
        record->magic = WORKLOAD_MAGIC;
        record->client = client;
        record->connection = boot;
        record->seq = seq;
        workload_clock(&record->mono_ns, &real_ns);
        if (use_random_data) {
            fill_random(record);
        }
        record->sum = record_sum(record);
        if (pwrite(fd, record, WORKLOAD_BLOCK, offset) != WORKLOAD_BLOCK) {
            workload_count(&workload_counters.io_errors);
            workload_log("writer %u: write: %s", number, strerror(errno));
            known[i] = 0;
            continue;
        }
        known[i] = seq;
        workload_count(&workload_counters.writes);
    }
    return NULL;
}

int workload_disk_start_writers(unsigned count, bool random_data,
                                unsigned scatter)
{
    scatter_per_s = scatter;
    use_random_data = random_data;
    for (unsigned i = 0; i < count; i++) {
        pthread_t thread;
        int error =
            pthread_create(&thread, NULL, writer_main, (void *)(uintptr_t)i);
        if (error) {
            return -error;
        }
        pthread_detach(thread);
    }
    return 0;
}

int workload_disk_lend(off_t bytes, int *ret_fd, off_t *ret_offset)
{
    uint64_t first = WORKLOAD_MAX_WRITERS / 2, last = WORKLOAD_MAX_WRITERS - 1;

    if ((uint64_t)bytes > (last - first) * writer_blocks * WORKLOAD_BLOCK) {
        return -ENOSPC;
    }
    *ret_fd = disk_fds[0];
    *ret_offset =
        (off_t)((writer_start + first * writer_blocks) * WORKLOAD_BLOCK);
    return 0;
}

/* Returns the byte that fills the range, or -1 if there is none. */
static int read_filler(uint8_t *data, off_t offset)
{
    if (pread(disk_fds[0], data, TRIM_BYTES, offset) != TRIM_BYTES ||
        memcmp(data, data + 1, TRIM_BYTES - 1) != 0) {
        return -1;
    }
    return data[0];
}

static void *trim_main(void *may_ignore)
{
    uint64_t first = writer_start + (WORKLOAD_MAX_WRITERS - 1) * writer_blocks;
    uint64_t range[] = { first * WORKLOAD_BLOCK, TRIM_BYTES };
    uint8_t *data = aligned_alloc(WORKLOAD_BLOCK, TRIM_BYTES);
    off_t offset = (off_t)range[0];
    uint64_t logged_ns = 0;

    for (int filler = 1; data; filler = filler % 255 + 1) {
        memset(data, filler, TRIM_BYTES);
        if (pwrite(disk_fds[0], data, TRIM_BYTES, offset) != TRIM_BYTES ||
            read_filler(data, offset) != filler) {
            workload_log("LOST write, or EARLY discard");
        }
        if (ioctl(disk_fds[0], BLKDISCARD, range) < 0) {
            workload_log("FAILED: discard: %s", strerror(errno));
        }
        int found = read_filler(data, offset);
        if (found == 0) {
            workload_log_alive("trim", &logged_ns);
        } else if (!may_ignore || (data[0] != 0 && data[0] != filler)) {
            workload_log("LOST discard: found %d after %d", found, filler);
        }
    }
    return NULL;
}

int workload_disk_start_trim(bool may_ignore)
{
    pthread_t thread;
    int error =
        pthread_create(&thread, NULL, trim_main, (void *)(uintptr_t)may_ignore);

    if (!error) {
        pthread_detach(thread);
    }
    return -error;
}
