/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the model of `kemarictl estimate` with invented guests. */
#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <glib.h>

#include "kemarictl/estimate/cost_model.h"

#define MIB 1048576.0

static const struct kmr_ctl_cost_setup server = {
    .kvm = true,
    .replicated = true,
    .vcpus = 4,
    .memory_bytes = 8192 * MIB,
    .disk_bytes = 20480 * MIB,
    .staging_bytes = 256 * MIB,
    .shadow_bytes = 1024 * MIB,
    .interval_s = 0.1,
    .in_flight = 2,
    .sync_bytes_per_s = 1e11,
    .link_measured = true,
    .round_trip_s = 100e-6,
    .link_bytes_per_s = 1.1e9,
};

/* The guest changes `bytes` in each of its `pages`, once in each `period_s`. */
static struct kmr_ctl_cost_sample rewriting(double pages, double bytes,
                                            double period_s)
{
    struct kmr_ctl_cost_sample sample = { .resident_bytes = 4096 * MIB,
                                          .working_pages = pages };

    for (int i = 0; i < KMR_CTL_COST_POINTS; i++) {
        double interval_s = 100e-6 * pow(4, i);
        double changed = pages * fmin(interval_s / period_s, 1);

        sample.points[i] = (struct kmr_ctl_cost_point){ 1, interval_s, changed,
                                                        changed * bytes };
    }
    return sample;
}

static struct kmr_ctl_cost_sample serving(double clients, double per_s)
{
    struct kmr_ctl_cost_sample sample = rewriting(50, 80, 1 / per_s);

    sample.dialogs = clients;
    sample.bursts_per_s = sample.turns_per_s = sample.packets_per_s = per_s;
    sample.busy = sample.cpus = fmin(per_s * 20e-6, 1);
    return sample;
}

static struct kmr_ctl_cost predict(struct kmr_ctl_cost_setup setup,
                                   struct kmr_ctl_cost_sample sample)
{
    return kmr_ctl_cost_model_predict(&setup, &sample, 1);
}

static void test_idle_guest(void **state)
{
    struct kmr_ctl_cost_setup setup = server;
    struct kmr_ctl_cost cost = predict(setup, rewriting(0, 0, 1));

    (void)state;
    assert_int_equal(cost.verdict, KMR_CTL_COST_SUITABLE);
    assert_true(cost.speed.low > 0.98);
    assert_in_range(cost.bytes_per_s.likely, 1000, 50000);
    assert_int_equal(cost.standby_bytes.high / MIB, 8192 + 256 + 1024);
    setup.link_measured = false;
    cost = predict(setup, rewriting(0, 0, 1));
    assert_int_equal(cost.verdict, KMR_CTL_COST_DOUBTFUL);
    assert_int_equal(cost.cause, KMR_CTL_COST_UNMEASURED);
}

static void test_changed_words_count_and_not_pages(void **state)
{
    struct kmr_ctl_cost word = predict(server, rewriting(4000, 26, 0.001));
    struct kmr_ctl_cost whole = predict(server, rewriting(4000, 4240, 0.001));

    (void)state;
    /* Without output, each page is sent once in each interval. */
    assert_in_range(word.bytes_per_s.likely, 4000 * 26 * 9, 4000 * 26 * 11);
    assert_true(whole.bytes_per_s.likely > 100 * word.bytes_per_s.likely);
}

static void test_pages_without_a_shadow_are_sent_whole(void **state)
{
    struct kmr_ctl_cost_setup setup = server;
    struct kmr_ctl_cost_sample sample = rewriting(16384, 26, 0.05);
    double shadowed = predict(setup, sample).bytes_per_s.likely;

    (void)state;
    setup.shadow_bytes = 32 * MIB;
    assert_true(predict(setup, sample).bytes_per_s.likely > 30 * shadowed);
}

/* Returns the link's bytes for each second of the guest's unprotected work. */
static double traffic(struct kmr_ctl_cost_setup setup,
                      struct kmr_ctl_cost_sample sample)
{
    struct kmr_ctl_cost cost = predict(setup, sample);

    return cost.bytes_per_s.likely / cost.speed.likely;
}

static void test_bulk_input_crosses_at_most_once(void **state)
{
    const double rate = 100 * MIB;
    struct kmr_ctl_cost_setup shared = server;
    struct kmr_ctl_cost_sample upload = rewriting(0, 0, 1), scan = upload;

    (void)state;
    upload.received_bytes_per_s = rate;
    upload.fresh_bytes_per_s = 3 * rate;
    upload.fresh_pages_per_s = 3 * rate / 4096;
    assert_in_range(traffic(server, upload), rate, 1.4 * rate);

    scan.read_bytes_per_s = scan.fresh_bytes_per_s = rate;
    scan.fresh_pages_per_s = rate / 4096;
    scan.reads_per_s = rate / MIB;
    assert_true(traffic(server, scan) < 0.15 * rate);
    shared.replicated = false;
    assert_true(traffic(shared, scan) > 0.8 * rate);
    scan.reads_per_s = rate / 4096;
    assert_true(traffic(server, scan) > 0.8 * rate);
}

static void test_one_client_suffers_and_many_do_not(void **state)
{
    struct kmr_ctl_cost one = predict(server, serving(1, 8000));

    (void)state;
    assert_int_equal(one.verdict, KMR_CTL_COST_UNSUITABLE);
    assert_int_equal(one.cause, KMR_CTL_COST_DIALOG);
    assert_int_equal(predict(server, serving(200, 8000)).verdict,
                     KMR_CTL_COST_SUITABLE);
}

static void test_distance_and_period_add_latency(void **state)
{
    struct kmr_ctl_cost_setup far = server, periodic = server;
    struct kmr_ctl_cost cost;

    (void)state;
    assert_int_equal(predict(server, serving(1, 200)).verdict,
                     KMR_CTL_COST_SUITABLE);
    far.round_trip_s = 0.01;
    cost = predict(far, serving(1, 200));
    assert_true(cost.latency_s.low >= 0.01);
    assert_int_equal(cost.verdict, KMR_CTL_COST_UNSUITABLE);
    periodic.period_s = periodic.interval_s = 0.025;
    assert_in_range(predict(periodic, serving(1, 200)).latency_s.likely * 1000,
                    12, 27);
}

static void test_busy_host_raises_the_costs(void **state)
{
    struct kmr_ctl_cost_sample sample = serving(1, 400);

    (void)state;
    assert_int_equal(predict(server, sample).verdict, KMR_CTL_COST_SUITABLE);
    sample.stretch = 5;
    sample.wakeup_s = 0.002;
    assert_int_equal(predict(server, sample).verdict, KMR_CTL_COST_UNSUITABLE);
}

static void test_slow_link_throttles(void **state)
{
    struct kmr_ctl_cost_setup setup = server;
    struct kmr_ctl_cost_sample sample = rewriting(0, 0, 1);
    struct kmr_ctl_cost cost;

    (void)state;
    sample.fresh_pages_per_s = 100000;
    sample.fresh_bytes_per_s = 400e6;
    setup.link_bytes_per_s = 110e6;
    cost = predict(setup, sample);
    assert_int_equal(cost.verdict, KMR_CTL_COST_UNSUITABLE);
    assert_int_equal(cost.cause, KMR_CTL_COST_LINK);
    assert_in_range(cost.bytes_per_s.likely, 90e6, 110e6);
    assert_in_range(cost.speed.likely * 100, 20, 28);
    assert_true(cost.first_copy_s.low > 24576 * MIB / 110e6 / 2);
}

static void test_only_shared_disks_hold_writes(void **state)
{
    struct kmr_ctl_cost_setup shared = server;
    struct kmr_ctl_cost_sample sample = rewriting(50, 80, 200e-6);

    (void)state;
    sample.writes_per_s = 5000;
    sample.written_bytes_per_s = 5000 * 4096;
    sample.write_load = 0.5;
    shared.replicated = false;
    assert_int_equal(predict(shared, sample).verdict, KMR_CTL_COST_UNSUITABLE);
    assert_int_equal(predict(server, sample).verdict, KMR_CTL_COST_SUITABLE);
    assert_true(predict(server, sample).bytes_per_s.likely > 5000 * 4000);
}

static void test_busy_phase_is_not_averaged_away(void **state)
{
    struct kmr_ctl_cost_sample samples[20];
    struct kmr_ctl_cost cost;

    (void)state;
    for (size_t i = 0; i < G_N_ELEMENTS(samples); i++) {
        samples[i] = i < 3 ? serving(1, 8000) : serving(20, 200);
    }
    cost = kmr_ctl_cost_model_predict(&server, samples, G_N_ELEMENTS(samples));
    assert_true(cost.speed.likely > 0.5);
    assert_int_equal(cost.verdict, KMR_CTL_COST_DOUBTFUL);
    assert_int_equal(cost.cause, KMR_CTL_COST_DIALOG);
}

static void assert_range(struct kmr_ctl_cost_range range)
{
    assert_true(range.low >= 0 && range.low <= range.likely &&
                range.likely <= range.high && isfinite(range.high));
}

static double any(GRand *random, double most)
{
    return g_rand_int_range(random, 0, 4)
               ? most * pow(1e-6, g_rand_double(random))
               : 0;
}

static void test_any_sample_gives_ordered_ranges(void **state)
{
    g_autoptr(GRand) random = g_rand_new_with_seed(1);

    (void)state;
    for (int i = 0; i < 2000; i++) {
        struct kmr_ctl_cost_setup setup = server;
        struct kmr_ctl_cost_sample sample =
            rewriting(any(random, 1e7), any(random, 4240),
                      1e-4 + any(random, 1));
        struct kmr_ctl_cost cost;

#define X(name) sample.name = any(random, 1e8);
        KMR_CTL_COST_MEASURES(X)
#undef X
        sample.busy = any(random, 1);
        sample.cpus = sample.busy * g_rand_double_range(random, 1, 4);
        sample.points[i % KMR_CTL_COST_POINTS].probes = 0;
        setup.replicated = i % 2;
        setup.link_bytes_per_s = 1e5 + any(random, 1e10);
        setup.round_trip_s = any(random, 0.1);
        cost = predict(setup, sample);
        assert_range(cost.bytes_per_s);
        assert_range(cost.latency_s);
        assert_range(cost.speed);
        assert_range(cost.primary_bytes);
        assert_range(cost.standby_bytes);
        assert_range(cost.first_copy_s);
        assert_true(cost.speed.high <= 1);
        assert_int_equal(cost.verdict == KMR_CTL_COST_SUITABLE,
                         cost.cause == KMR_CTL_COST_NONE);
        assert_true(cost.verdict != KMR_CTL_COST_SUITABLE ||
                    cost.speed.low >= 0.5);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_idle_guest),
        cmocka_unit_test(test_changed_words_count_and_not_pages),
        cmocka_unit_test(test_pages_without_a_shadow_are_sent_whole),
        cmocka_unit_test(test_bulk_input_crosses_at_most_once),
        cmocka_unit_test(test_one_client_suffers_and_many_do_not),
        cmocka_unit_test(test_distance_and_period_add_latency),
        cmocka_unit_test(test_busy_host_raises_the_costs),
        cmocka_unit_test(test_slow_link_throttles),
        cmocka_unit_test(test_only_shared_disks_hold_writes),
        cmocka_unit_test(test_busy_phase_is_not_averaged_away),
        cmocka_unit_test(test_any_sample_gives_ordered_ranges),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
