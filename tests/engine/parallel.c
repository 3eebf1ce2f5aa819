/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The guest of test_parallel.py.
 *
 * The two processors own alternate sectors of AREA, so they share each page.
 * Each changes random words, has the disk fill random sectors, and tracks what
 * the weighted sum of its words should be. A lost or torn write of a processor
 * or of the disk makes the real sum differ for good.
 */
#include <stdint.h>

/* The test knows these, too. */
enum {
    COUNTERS = 4 << 20,
    AREA = 8 << 20,
    DISK_BYTES = 64 << 20,
    DISK_SLOT = 5,
};

enum {
    QUEUES = 5 << 20,
    /* The area exceeds the pool of shadows, so that those are evicted, too. */
    HOT_BYTES = 4 << 20,
    COLD_BYTES = 44 << 20,
    CPUS = 2,
    PAGE = 4096,
    SECTOR = 512,
    SECTOR_WORDS = SECTOR / 8,
    /* These count the sectors of one processor. */
    PAGE_SECTORS = PAGE / SECTOR / CPUS,
    HOT_SECTORS = HOT_BYTES / SECTOR / CPUS,
    ALL_SECTORS = (HOT_BYTES + COLD_BYTES) / SECTOR / CPUS,
    WRITES_PER_BURST = 4096,
    BURSTS_PER_CHECK = 512,
};

/* These describe a legacy virtio-blk device, as in the virtio specification. */
enum {
    PCI_ADDRESS = 0xcf8,
    PCI_DATA = 0xcfc,
    PCI_COMMAND = 0x04,
    PCI_IO_AND_MASTER = 5,
    PCI_BAR0 = 0x10,
    DISK_PORT = 0xc000,
    QUEUE_ADDRESS = DISK_PORT + 8,
    QUEUE_SELECT = DISK_PORT + 14,
    QUEUE_NOTIFY = DISK_PORT + 16,
    DEVICE_STATUS = DISK_PORT + 18,
    DRIVER_LOADED = 3,
    DRIVER_OK = 7,
    QUEUE_SIZE = 1024,
    NEXT = 1,
    DEVICE_WRITES = 2,
    NO_INTERRUPT = 1,
};

struct descriptor {
    uint64_t address;
    uint32_t length;
    uint16_t flags, next;
};

/* Each entry of the available ring stays 0, which is the only request. */
struct queue {
    struct descriptor descriptors[QUEUE_SIZE];
    uint16_t available_flags, available, ring[QUEUE_SIZE];
    struct {
        uint64_t type, sector;
    } header;
    uint8_t status;
    alignas(PAGE) uint16_t used_flags;
    uint16_t used;
    struct {
        uint32_t head, length;
    } used_ring[QUEUE_SIZE];
};

struct counters {
    alignas(PAGE) uint32_t checks;
    uint32_t errors, reads;
    bool has_started;
};

struct worker {
    unsigned cpu;
    uint64_t random;
    uint64_t sum;
    uint64_t target; /* the sector that the disk is filling, or ALL_SECTORS */
};

static volatile struct counters *const counters = (void *)COUNTERS;
static volatile struct queue *const queues = (void *)QUEUES;
static volatile uint64_t *const area = (void *)AREA;

[[noreturn]] void work(unsigned cpu);

static void out8(uint16_t port, uint8_t value)
{
    __asm__ volatile("outb %0, %1" : : "a"(value), "d"(port) : "memory");
}

static void out16(uint16_t port, uint16_t value)
{
    __asm__ volatile("outw %0, %1" : : "a"(value), "d"(port) : "memory");
}

static void out32(uint16_t port, uint32_t value)
{
    __asm__ volatile("outl %0, %1" : : "a"(value), "d"(port) : "memory");
}

/* Each processor gets a queue of its own. */
static void start_disk(void)
{
    const uint32_t device = 1U << 31 | DISK_SLOT << 11;

    out32(PCI_ADDRESS, device | PCI_BAR0);
    out32(PCI_DATA, DISK_PORT);
    out32(PCI_ADDRESS, device | PCI_COMMAND);
    out16(PCI_DATA, PCI_IO_AND_MASTER);
    out8(DEVICE_STATUS, DRIVER_LOADED);
    for (unsigned cpu = 0; cpu < CPUS; cpu++) {
        queues[cpu].available_flags = NO_INTERRUPT;
        out16(QUEUE_SELECT, cpu);
        out32(QUEUE_ADDRESS, (uintptr_t)&queues[cpu] / PAGE);
    }
    out8(DEVICE_STATUS, DRIVER_OK);
}

/* This is Marsaglia's xorshift64. */
static uint64_t next_random(struct worker *worker)
{
    worker->random ^= worker->random << 13;
    worker->random ^= worker->random >> 7;
    worker->random ^= worker->random << 17;
    return worker->random;
}

static uint64_t first_word(const struct worker *worker, uint64_t sector)
{
    return (sector * CPUS + worker->cpu) * SECTOR_WORDS;
}

/* With an odd weight, no change of a single word leaves the sum as it was. */
static uint64_t weighted(uint64_t index, uint64_t value)
{
    return value * (2 * index + 1);
}

static uint64_t sector_sum(const struct worker *worker, uint64_t sector)
{
    uint64_t first = first_word(worker, sector), sum = 0;

    for (uint64_t i = first; i < first + SECTOR_WORDS; i++) {
        sum += weighted(i, area[i]);
    }
    return sum;
}

static uint64_t real_sum(const struct worker *worker)
{
    uint64_t sum = 0;

    for (uint64_t sector = 0; sector < ALL_SECTORS; sector++) {
        sum += sector_sum(worker, sector);
    }
    return sum;
}

/* The first page is never a target, so the test can take a word from there. */
static void start_read(struct worker *worker, uint64_t sectors)
{
    volatile struct queue *queue = &queues[worker->cpu];
    uint64_t source = next_random(worker) % (DISK_BYTES / SECTOR);
    uint64_t first;

    worker->target = PAGE_SECTORS + next_random(worker) % sectors;
    first = first_word(worker, worker->target);
    worker->sum -= sector_sum(worker, worker->target);
    /* Each word of nbdkit's pattern disk is its own offset, in big endian. */
    for (uint64_t i = 0; i < SECTOR_WORDS; i++) {
        worker->sum +=
            weighted(first + i, __builtin_bswap64(source * SECTOR + 8 * i));
    }
    queue->header.sector = source;
    queue->descriptors[0] =
        (struct descriptor){ (uintptr_t)&queue->header, sizeof(queue->header),
                             NEXT, 1 };
    queue->descriptors[1] =
        (struct descriptor){ (uintptr_t)&area[first], SECTOR,
                             NEXT | DEVICE_WRITES, 2 };
    queue->descriptors[2] =
        (struct descriptor){ (uintptr_t)&queue->status, 1, DEVICE_WRITES, 0 };
    queue->available++;
    out16(QUEUE_NOTIFY, worker->cpu);
}

static bool disk_is_idle(struct worker *worker)
{
    volatile struct queue *queue = &queues[worker->cpu];

    if (worker->target != ALL_SECTORS && queue->used == queue->available) {
        worker->target = ALL_SECTORS;
        counters[worker->cpu].reads++;
    }
    return worker->target == ALL_SECTORS;
}

static void write_word(struct worker *worker, uint64_t sectors, bool undo)
{
    uint64_t value = next_random(worker), sector = (value >> 20) % sectors;
    uint64_t index = first_word(worker, sector) + value % SECTOR_WORDS;

    if (sector == worker->target) {
        return;
    }
    area[index] += value;
    if (undo) {
        /* A checkpoint can get the word while it differs from its shadow. */
        __builtin_ia32_pause();
        area[index] -= value;
    } else {
        worker->sum += weighted(index, value);
    }
}

/* The working set grows and shrinks, so pages turn hot and cold. */
static void write_bursts(struct worker *worker)
{
    uint64_t hot = HOT_SECTORS >> counters[worker->cpu].checks % 8;

    for (unsigned burst = 0; burst < BURSTS_PER_CHECK; burst++) {
        if (disk_is_idle(worker)) {
            start_read(worker, burst % 2 ? hot : ALL_SECTORS - PAGE_SECTORS);
        }
        write_word(worker, ALL_SECTORS, false);
        write_word(worker, PAGE_SECTORS, false);
        for (unsigned i = 0; i < WRITES_PER_BURST; i++) {
            write_word(worker, hot, i % 64 == 0);
        }
    }
}

void work(unsigned cpu)
{
    struct worker worker = { .cpu = cpu,
                             .random = 0x9e3779b97f4a7c15 + cpu,
                             .target = ALL_SECTORS };

    if (cpu == 0) {
        start_disk();
        counters[0].has_started = true;
    }
    while (!counters[0].has_started) {
        __builtin_ia32_pause();
    }
    for (;;) {
        write_bursts(&worker);
        while (!disk_is_idle(&worker)) {
            __builtin_ia32_pause();
        }
        counters[cpu].errors += real_sum(&worker) != worker.sum;
        counters[cpu].checks++;
    }
}
