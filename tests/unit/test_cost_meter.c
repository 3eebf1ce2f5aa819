/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the rates that the status gives for a protected VM. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/cost_meter.h"

static void report(struct kmr_cost_meter *meter, uint64_t time_ms,
                   uint64_t bytes, uint64_t frozen_us)
{
    kmr_cost_meter_update(meter, (struct kmr_cost_totals){ time_ms, bytes,
                                                           frozen_us });
}

static void test_the_first_copy_does_not_count(void **state)
{
    struct kmr_cost_meter meter = { 0 };

    (void)state;
    report(&meter, 9000, 1000000000, 700000);
    report(&meter, 9100, 1000000001, 700001);
    assert_false(meter.cost.measured);
    report(&meter, 14000, 1250000000, 1300000);
    assert_true(meter.cost.measured);
    assert_int_equal(meter.cost.bytes_per_s, 50000000);
    assert_int_equal(meter.cost.frozen_permille, 120);
    assert_int_equal(kmr_cost_meter_link_permille(&meter.cost), 0);
    meter.cost.link_mbit = 1000;
    assert_int_equal(kmr_cost_meter_link_permille(&meter.cost), 400);
}

static void test_new_totals_begin_again(void **state)
{
    struct kmr_cost_meter meter = { 0 };

    (void)state;
    report(&meter, 1000, 100, 0);
    report(&meter, 6000, 5100, 8000000);
    assert_int_equal(meter.cost.frozen_permille, 1000);
    report(&meter, 11000, 50, 10);
    assert_false(meter.cost.measured);
    report(&meter, 16000, 10050, 10);
    assert_int_equal(meter.cost.bytes_per_s, 2000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_first_copy_does_not_count),
        cmocka_unit_test(test_new_totals_begin_again),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
