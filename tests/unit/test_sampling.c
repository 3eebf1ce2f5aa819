/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests how `kemarictl estimate` reads a guest's memory and its packets. */
#include <errno.h>
#include <fcntl.h>
#include <net/ethernet.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "kemarictl/estimate/dialogs.h"
#include "kemarictl/estimate/ram_sample.h"

#define PAGE ((size_t)4096)
#define PAGES 24576 /* more than any other mapping of this program */
#define USED_PAGES 1024
#define HOT_PAGES 32
#define WORD_CHANGE_BYTES 22

/* ---- Memory ---- */

static void test_change_has_the_size_of_the_engine(void **state)
{
    static uint8_t before[PAGE], after[PAGE];

    (void)state;
    assert_int_equal(kmr_ctl_ram_sample_change_bytes(before, after), 0);
    after[5] = after[6] = 1;
    assert_int_equal(kmr_ctl_ram_sample_change_bytes(before, after),
                     WORD_CHANGE_BYTES);
    memset(after, 1, PAGE);
    assert_int_equal(kmr_ctl_ram_sample_change_bytes(before, after),
                     8 + 8 + 128 + PAGE);
    /* That page is zeroed again. */
    assert_int_equal(kmr_ctl_ram_sample_change_bytes(after, before), 8 + 8);
}

static int stopping;

static void *write_words(void *ram)
{
    for (uint32_t value = 2; !g_atomic_int_get(&stopping); value++) {
        for (size_t i = 0; i < HOT_PAGES; i++) {
            *(volatile uint32_t *)((char *)ram + i * PAGE) = value;
        }
        g_usleep(200);
    }
    return NULL;
}

/* A read of a hole in shared memory would allocate it. */
static void test_sample_finds_the_words_and_allocates_nothing(void **state)
{
    char *ram = mmap(NULL, PAGES * PAGE, PROT_READ | PROT_WRITE,
                     MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    struct kmr_ctl_cost_sample sample = { 0 };
    static unsigned char resident[PAGES];
    double pages = 0, bytes = 0;
    size_t count = 0;
    GThread *writer;

    (void)state;
    assert_true(ram != MAP_FAILED);
    madvise(ram, PAGES * PAGE, MADV_NOHUGEPAGE);
    memset(ram, 1, USED_PAGES * PAGE);
    writer = g_thread_new("guest", write_words, ram);
    assert_int_equal(kmr_ctl_ram_sample(getpid(), PAGES * PAGE, PAGES, &sample),
                     0);
    g_atomic_int_set(&stopping, true);
    g_thread_join(writer);

    assert_int_equal(sample.resident_bytes, USED_PAGES * PAGE);
    assert_int_equal(sample.working_pages, HOT_PAGES);
    for (size_t i = 0; i < KMR_CTL_COST_POINTS; i++) {
        pages += sample.points[i].pages;
        bytes += sample.points[i].bytes;
    }
    assert_true(pages > 0);
    assert_int_equal(bytes, pages * WORD_CHANGE_BYTES);
    assert_int_equal(mincore(ram, PAGES * PAGE, resident), 0);
    for (size_t i = 0; i < PAGES; i++) {
        count += resident[i] & 1;
    }
    assert_int_equal(count, USED_PAGES);

    /* A large guest is seen through few of its pages. */
    sample = (struct kmr_ctl_cost_sample){ 0 };
    assert_int_equal(kmr_ctl_ram_sample(getpid(), PAGES * PAGE, PAGES / 128,
                                        &sample),
                     0);
    assert_int_equal(sample.resident_bytes, USED_PAGES * PAGE);
    assert_int_equal(sample.working_pages, 0);
    munmap(ram, PAGES * PAGE);
}

static size_t count_exclusive_pages(const char *ram)
{
    const uint64_t exclusive = 1ull << 56;
    static uint64_t entries[USED_PAGES];
    int pagemap = open("/proc/self/pagemap", O_RDONLY);
    size_t count = 0;

    assert_int_equal(pread(pagemap, entries, sizeof(entries),
                           (off_t)((uintptr_t)ram / PAGE * sizeof(*entries))),
                     sizeof(entries));
    close(pagemap);
    for (size_t i = 0; i < USED_PAGES; i++) {
        count += (entries[i] & exclusive) != 0;
    }
    return count;
}

/* A fork shares pages as KSM does, but needs no setting of the host. */
static void test_shared_pages_stay_shared(void **state)
{
    char *ram = mmap(NULL, PAGES * PAGE, PROT_READ | PROT_WRITE,
                     MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    struct kmr_ctl_cost_sample sample = { 0 };
    int ends[2];
    pid_t child;

    (void)state;
    assert_true(ram != MAP_FAILED);
    madvise(ram, PAGES * PAGE, MADV_NOHUGEPAGE);
    memset(ram, 1, USED_PAGES * PAGE);
    assert_int_equal(count_exclusive_pages(ram), USED_PAGES);
    assert_int_equal(pipe(ends), 0);
    if ((child = fork()) == 0) {
        close(ends[1]);
        _exit((int)read(ends[0], &sample, 1));
    }
    assert_int_equal(kmr_ctl_ram_sample(getpid(), PAGES * PAGE, PAGES, &sample),
                     0);
    assert_int_equal(sample.resident_bytes, USED_PAGES * PAGE);
    assert_int_equal(count_exclusive_pages(ram), 0);
    close(ends[0]);
    close(ends[1]);
    waitpid(child, NULL, 0);
    munmap(ram, PAGES * PAGE);
}

static void test_process_without_that_memory_is_refused(void **state)
{
    struct kmr_ctl_cost_sample sample = { 0 };

    (void)state;
    assert_int_equal(kmr_ctl_ram_sample(getpid(), 1ull << 46, PAGES, &sample),
                     -ENXIO);
}

/* ---- Packets ---- */

static void add_tcp(struct kmr_ctl_dialogs *dialogs, double time_s,
                    bool from_guest, uint8_t client, uint8_t payload)
{
    uint8_t data[40] = {
        0x45, [3] = 40 + payload, [9] = IPPROTO_TCP, [32] = 5 << 4
    };

    data[from_guest ? 15 : 19] = 50;
    data[from_guest ? 21 : 23] = 80;
    data[from_guest ? 23 : 21] = client;
    kmr_ctl_dialogs_add(dialogs, &(struct kmr_ctl_dialogs_packet){
                                     time_s, from_guest, ETHERTYPE_IP, data,
                                     sizeof(data), sizeof(data) + payload });
}

/* In each of 1,000 ms, the guest gets a packet and sends two. */
static struct kmr_ctl_cost_sample exchange(int clients, uint8_t request_bytes)
{
    struct kmr_ctl_cost_sample sample = { 0 };
    struct kmr_ctl_dialogs dialogs = { 0 };

    for (int ms = 0; ms < 1000; ms++) {
        uint8_t client = (uint8_t)(100 + ms % clients);

        add_tcp(&dialogs, 1 + ms / 1e3, false, client, request_bytes);
        add_tcp(&dialogs, 1.0002 + ms / 1e3, true, client, 100);
        add_tcp(&dialogs, 1.00021 + ms / 1e3, true, client, 100);
    }
    kmr_ctl_dialogs_finish(&dialogs, 1, &sample);
    assert_int_equal(sample.bursts_per_s, 1000);
    return sample;
}

static void test_clients_are_counted(void **state)
{
    (void)state;
    assert_int_equal(exchange(1, 10).turns_per_s, 999);
    assert_float_equal(exchange(1, 10).dialogs, 1, 0.01);
    assert_float_equal(exchange(8, 10).dialogs, 8, 0.1);
}

static void test_download_is_no_dialog(void **state)
{
    (void)state;
    assert_int_equal(exchange(1, 0).turns_per_s, 0);
}

/* The sanitizers see a read beyond the captured bytes. */
static void test_damaged_packets_are_only_bursts(void **state)
{
    static const uint16_t types[] = { ETHERTYPE_IP, ETHERTYPE_IPV6,
                                      ETHERTYPE_VLAN, ETHERTYPE_ARP };
    static const uint8_t bytes[] = { 0, 0x08, 0x4f, IPPROTO_TCP, 0xff };
    g_autoptr(GRand) random = g_rand_new_with_seed(1);
    struct kmr_ctl_cost_sample sample = { 0 };
    struct kmr_ctl_dialogs dialogs = { 0 };

    (void)state;
    for (int i = 0; i < 20000; i++) {
        size_t size = (size_t)i / 4 % 100;
        g_autofree uint8_t *data = g_malloc(size);

        for (size_t at = 0; at < size; at++) {
            data[at] = bytes[g_rand_int(random) % sizeof(bytes)];
        }
        kmr_ctl_dialogs_add(&dialogs,
                            &(struct kmr_ctl_dialogs_packet){
                                1 + i, true, types[i % 4], data, size, 1500 });
    }
    kmr_ctl_dialogs_finish(&dialogs, 1, &sample);
    assert_int_equal(sample.bursts_per_s, 20000);
    assert_int_equal(sample.turns_per_s, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_change_has_the_size_of_the_engine),
        cmocka_unit_test(test_sample_finds_the_words_and_allocates_nothing),
        cmocka_unit_test(test_shared_pages_stay_shared),
        cmocka_unit_test(test_process_without_that_memory_is_refused),
        cmocka_unit_test(test_clients_are_counted),
        cmocka_unit_test(test_download_is_no_dialog),
        cmocka_unit_test(test_damaged_packets_are_only_bursts),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
