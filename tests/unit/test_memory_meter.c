/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the memory limit that follows from a host's other users. */
#include <fcntl.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/mount.h>
#include <unistd.h>

#include <cmocka.h>
#include <glib.h>

#include "core/memory_meter.h"
#include "hypervisor/guest_ram.h"
#include "hypervisor/memory_use.h"

#define TOTAL_MIB 100000u
#define SAMPLE_MS 3000u

struct host {
    struct kmr_memory_meter meter;
    uint64_t now_ms;
    uint64_t programs_mib, qemus_mib, claimed_mib;
};

static uint32_t sample(struct host *host)
{
    const struct kmr_memory_sample sample = {
        .total_mib = TOTAL_MIB,
        .used_mib = host->programs_mib + host->qemus_mib,
        .qemus_mib = host->qemus_mib,
        .claimed_mib = host->claimed_mib,
    };

    host->now_ms += SAMPLE_MS;
    kmr_memory_meter_add(&host->meter, &sample, host->now_ms);
    return kmr_memory_meter_limit_mib(&host->meter);
}

static void assert_stays(struct host *host, uint32_t limit_mib, uint64_t ms)
{
    for (uint64_t end_ms = host->now_ms + ms; host->now_ms < end_ms;) {
        assert_int_equal(sample(host), limit_mib);
    }
}

static void test_usual_daemons_leave_nine_tenths(void **)
{
    struct host host = { .programs_mib = 1000 };

    assert_int_equal(sample(&host), 90000);
    host.programs_mib = 4000;
    host.qemus_mib = 80000;
    assert_int_equal(sample(&host), 90000);
}

static void test_plain_guest_counts_with_its_size(void **)
{
    struct host host = { .programs_mib = 1000, .claimed_mib = 40000 };

    assert_int_equal(sample(&host), 54000);
    host.qemus_mib = 40000;
    assert_int_equal(sample(&host), 54000);
    host.qemus_mib = host.claimed_mib = 0;
    assert_int_equal(sample(&host), 90000);
}

static void test_overcommitted_host_still_has_a_limit(void **)
{
    struct host host = { .claimed_mib = 2ull * TOTAL_MIB };

    assert_int_equal(sample(&host), 1);
}

static void test_varying_program_counts_with_its_peak(void **)
{
    struct host host = { 0 };

    for (int i = 0; i < 10; i++) {
        host.programs_mib = 30000;
        assert_int_equal(sample(&host), 65000);
        host.programs_mib = 10000;
        assert_stays(&host, 65000, KMR_MEMORY_METER_HOLD_MS - 2 * SAMPLE_MS);
    }
    host.programs_mib = 20000;
    assert_int_equal(sample(&host), 65000);
    host.programs_mib = 10000;
    assert_stays(&host, 75000, KMR_MEMORY_METER_HOLD_MS);
    host.programs_mib = 9500;
    assert_stays(&host, 85000, 10ull * KMR_MEMORY_METER_HOLD_MS);
}

/* Linux frees it slowly, or at once. Neither may change the limit. */
static void test_memory_of_an_ended_qemu_is_no_program(void **)
{
    struct host host = { .programs_mib = 10000, .qemus_mib = 80000 };

    assert_int_equal(sample(&host), 85000);
    host.qemus_mib = 0;
    for (uint64_t left_mib = 80000; left_mib != 0; left_mib -= 5000) {
        host.programs_mib = 10000 + left_mib;
        assert_int_equal(sample(&host), 85000);
    }
    host.programs_mib = 10000;
    host.qemus_mib = 80000;
    assert_stays(&host, 85000, 2ull * KMR_MEMORY_METER_HOLD_MS);
    host.qemus_mib = 0;
    assert_stays(&host, 85000, 2ull * KMR_MEMORY_METER_HOLD_MS);
}

static uint64_t used_mib_with_arc(unsigned long long size_mib)
{
    g_autofree char *statistics =
        g_strdup_printf("l2_size 4 1\nc_min 4 %llu\nsize 4 %llu\n",
                        2048ull << 20, size_mib << 20);

    assert_true(g_file_set_contents("/proc/spl/kstat/zfs/arcstats", statistics,
                                    -1, nullptr));
    return kmr_memory_use_sample(nullptr, 0).used_mib;
}

static void cover_or_skip(const char *directory)
{
    if (unshare(CLONE_NEWNS) != 0 ||
        mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0 ||
        mount("none", directory, "tmpfs", 0, nullptr) != 0) {
        skip();
    }
}

static void test_arc_of_zfs_is_a_cache(void **)
{
    cover_or_skip("/proc");
    assert_true(g_file_set_contents("/proc/meminfo",
                                    "MemTotal: 65536000 kB\n"
                                    "MemAvailable: 4096000 kB\n",
                                    -1, nullptr));
    assert_int_equal(kmr_memory_use_sample(nullptr, 0).used_mib, 60000);
    assert_int_equal(g_mkdir_with_parents("/proc/spl/kstat/zfs", 0755), 0);
    assert_int_equal(used_mib_with_arc(1000), 60000);
    assert_int_equal(used_mib_with_arc(52048), 10000);
    assert_int_equal(umount("/proc"), 0);
}

/* A program's peak would count beside the new QEMU for a minute. */
static void test_copy_of_an_adoption_is_no_program(void **)
{
    const pid_t self = getpid();
    struct kmr_memory_sample found;
    int ram;

    cover_or_skip("/run");
    ram = kmr_guest_ram_create(false);
    assert_int_equal(posix_fallocate(ram, 0, 8 << 20), 0);
    kmr_memory_use_announce(self);
    kmr_memory_use_announce(INT32_MAX);
    found = kmr_memory_use_sample(nullptr, 0);
    assert_int_equal(found.qemus_mib, 8);
    assert_int_equal(found.claimed_mib, 8);
    assert_int_equal(access("/run/kemari/ram-holders/2147483647", F_OK), -1);

    /* Kemari has got the RAM, and its holder has yet to exit. */
    found = kmr_memory_use_sample(&self, 1);
    assert_int_equal(found.qemus_mib, 8);
    assert_int_equal(found.claimed_mib, 0);
    close(ram);
    assert_int_equal(umount("/run"), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_usual_daemons_leave_nine_tenths),
        cmocka_unit_test(test_plain_guest_counts_with_its_size),
        cmocka_unit_test(test_overcommitted_host_still_has_a_limit),
        cmocka_unit_test(test_varying_program_counts_with_its_peak),
        cmocka_unit_test(test_memory_of_an_ended_qemu_is_no_program),
        cmocka_unit_test(test_arc_of_zfs_is_a_cache),
        cmocka_unit_test(test_copy_of_an_adoption_is_no_program),
    };

    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
