/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the progress and the remaining time of a synchronization. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/sync_progress.h"

#define GIB (1ull << 30)

static void test_new_pass_does_not_go_back(void **state)
{
    static const unsigned reported[] = { 0, 40, 80, 50, 75, 100 };
    static const unsigned shown[] = { 0, 40, 80, 80, 90, 99 };
    struct kmr_sync_progress progress = { 0 };
    struct kmr_disk_list none = { 0 };

    (void)state;
    for (unsigned i = 0; i < sizeof(shown) / sizeof(shown[0]); i++) {
        kmr_sync_progress_update(&progress, 1 + i, reported[i], GIB, &none);
        assert_int_equal(progress.percent, shown[i]);
    }
}

static void test_memory_and_dirty_regions_count_by_size(void **state)
{
    struct kmr_sync_progress progress = { 0 };
    struct kmr_disk_list disks = { .count = 1 };
    struct kmr_disk_status *disk = &disks.list[0];

    (void)state;
    disk->state = KMR_DISK_RESYNCING;
    disk->total = 2048 * GIB;
    disk->dirty = GIB;
    kmr_sync_progress_update(&progress, 1000, 0, 4 * GIB, &disks);
    assert_int_equal(progress.left_s, 0);
    kmr_sync_progress_update(&progress, 21000, 50, 4 * GIB, &disks);
    assert_int_equal(progress.percent, 40);
    assert_int_equal(progress.left_s, 30);

    disk->total = GIB;
    disk->done = GIB / 2;
    disk->left_ms = 6500;
    kmr_sync_progress_update(&progress, 46000, 100, 0, &disks);
    assert_int_equal(progress.percent, 90);
    assert_int_equal(progress.left_s, 7);

    /* A sample has differed, so the resync starts over with all regions. */
    disk->total = 2048 * GIB;
    disk->done = 0;
    kmr_sync_progress_update(&progress, 47000, 100, 0, &disks);
    assert_int_equal(progress.percent, 90);
    disk->done = 1024 * GIB;
    kmr_sync_progress_update(&progress, 99000, 100, 0, &disks);
    assert_int_equal(progress.percent, 95);
}

/* After the first pass, the percentage no longer shows that a copy advances. */
static void test_later_passes_advance_while_they_can_converge(void **state)
{
    struct kmr_sync_progress progress = { 0 };
    struct kmr_disk_list none = { 0 };

    (void)state;
    for (uint64_t gib = 128; gib <= 7 * 128; gib++) {
        kmr_sync_progress_update(&progress, gib, 90, 128 * GIB, &none);
        assert_true(kmr_sync_progress_add_sent(&progress, gib * GIB));
        assert_false(kmr_sync_progress_add_sent(&progress, gib * GIB));
    }
    assert_false(kmr_sync_progress_add_sent(&progress, 9 * 128 * GIB));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_new_pass_does_not_go_back),
        cmocka_unit_test(test_memory_and_dirty_regions_count_by_size),
        cmocka_unit_test(test_later_passes_advance_while_they_can_converge),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
