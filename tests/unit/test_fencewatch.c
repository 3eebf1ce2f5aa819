/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests fencing notifications against a real pacemaker-fenced.
 * test_fencewatch.sh runs this program, and sets FENCER_START and FENCER_STOP.
 * Its fence agent fails for the target "stubborn", and takes 6 s for "slow".
 */
#include "loop_help.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/child.h"
#include "cluster/fencewatch.h"

static struct kmr_fencewatch *watch;
static bool is_up;

#define EVENTS_MAX 32
static struct {
    char target[64], action[16];
    bool ok, power, history;
    uint64_t completed_us;
} events[EVENTS_MAX];
static unsigned count, wanted;
static char begun[64];
static bool begun_earlier;

static void on_connected(bool up, const char *reason, void *user)
{
    (void)user;
    is_up = up;
    print_message("fencer %s %s\n", up ? "up" : "down", reason);
}

static void on_fenced(const struct kmr_fence_event *ev, void *user)
{
    (void)user;
    print_message("fenced %s %s ok %d power %d history %d\n", ev->target,
                  ev->action, ev->ok, ev->power, ev->history);
    assert_in_range(count, 0, EVENTS_MAX - 1);
    snprintf(events[count].target, 64, "%.63s", ev->target);
    snprintf(events[count].action, 16, "%s", ev->action);
    events[count].ok = ev->ok;
    events[count].power = ev->power;
    events[count].history = ev->history;
    events[count].completed_us = ev->completed_us;
    count++;
}

static void on_begins(const char *target, bool earlier, void *user)
{
    (void)user;
    print_message("fencing of %s begins%s\n", target,
                  earlier ? ", or before" : "");
    assert_int_equal(begun[0], '\0'); /* Each start is reported once. */
    snprintf(begun, sizeof(begun), "%s", target);
    begun_earlier = earlier;
}

static bool has_begun(void *arg)
{
    (void)arg;
    return begun[0] != '\0';
}

static bool has_events(void *arg)
{
    (void)arg;
    return count >= wanted;
}

static bool up(void *arg)
{
    (void)arg;
    return is_up;
}

static bool down(void *arg)
{
    (void)arg;
    return !is_up;
}

static unsigned ended;
static int status;

static void on_child_exit(const struct kmr_child_result *res, void *user)
{
    (void)user;
    status = res->end == KMR_CHILD_EXITED ? res->code : 1000;
    if (status) {
        print_message("child: %d %s %s\n", status, res->out, res->err);
    }
    ended++;
}

static bool has_ended(void *arg)
{
    (void)arg;
    return ended > 0;
}

/* Runs a script while the event loop continues. Returns its exit status. */
static int sh(const char *script)
{
    const char *const argv[] = { "sh", "-c", script, NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = 30000,
                                   .out_max = 4096 };

    ended = 0;
    assert_int_equal(kmr_child_start(&spec, on_child_exit, NULL, NULL), 0);
    assert_true(run_until(has_ended, NULL, 32000));
    return status;
}

static void test_notifications(void **state)
{
    (void)state;
    assert_true(run_until(up, NULL, 15000));
    assert_int_equal(count, 0);
    assert_int_equal(sh("stonith_admin --fence node8 -t 10"), 0);
    wanted = 1;
    assert_true(run_until(has_events, NULL, 3000));
    assert_string_equal(events[0].target, "node8");
    assert_string_equal(events[0].action, "off");
    assert_true(events[0].ok);
    assert_true(events[0].power);
    assert_false(events[0].history);
    assert_int_equal(sh("stonith_admin --reboot node9 -t 10"), 0);
    wanted = 2;
    assert_true(run_until(has_events, NULL, 3000));
    assert_string_equal(events[1].action, "reboot");
    /* Unfencing is not reported. */
    sh("stonith_admin --unfence node9 -t 10");
    run_for(500);
    assert_int_equal(count, 2);
    /* A failure is reported, but not as a confirmation. */
    assert_int_not_equal(sh("stonith_admin --fence stubborn -t 3"), 0);
    wanted = 3;
    assert_true(run_until(has_events, NULL, 5000));
    assert_string_equal(events[2].target, "stubborn");
    assert_false(events[2].ok);
    assert_false(events[2].power);
    run_for(500);
    assert_int_equal(count, 3);
}

/* A new watch learns of earlier fencing from the history. */
static void test_history(void **state)
{
    struct kmr_fencewatch_ops ops = { on_connected, on_fenced, NULL };

    (void)state;
    kmr_fencewatch_stop(watch);
    is_up = false;
    count = 0;
    assert_int_equal(kmr_fencewatch_start("", &ops, NULL, &watch), 0);
    assert_true(run_until(up, NULL, 10000));
    run_for(300);
    assert_int_equal(count, 2); /* The failure is left out. */
    assert_true(events[0].history && events[1].history);
    assert_true(events[0].ok && events[0].power);
}

/* The watch reconnects after a restart of the fencer. */
static void test_fencer_restart(void **state)
{
    (void)state;
    count = 0;
    assert_int_equal(sh("$FENCER_STOP"), 0);
    assert_true(run_until(down, NULL, 5000));
    run_for(700);
    assert_int_equal(sh("$FENCER_START"), 0);
    assert_true(run_until(up, NULL, 15000));
    assert_int_equal(sh("stonith_admin --fence node8 -t 10"), 0);
    wanted = 1;
    assert_true(run_until(has_events, NULL, 3000));
    run_for(300);
    assert_int_equal(count, 1);
    assert_false(events[0].history);
}

/* The start of a slow operation is reported, even to a later watch. */
static void test_begins(void **state)
{
    struct kmr_fencewatch_ops ops = { on_connected, on_fenced, on_begins };

    (void)state;
    kmr_fencewatch_stop(watch);
    is_up = false;
    begun[0] = '\0';
    assert_int_equal(kmr_fencewatch_start("", &ops, NULL, &watch), 0);
    assert_true(run_until(up, NULL, 10000));
    run_for(300);
    assert_int_equal(begun[0], '\0');
    count = 0;
    /* The sleep lets setsid leave the process group before that is killed. */
    assert_int_equal(sh("setsid -f stonith_admin --reboot slow -t 20 "
                        ">/dev/null 2>&1; sleep 1"),
                     0);
    assert_true(run_until(has_begun, NULL, 15000));
    assert_string_equal(begun, "slow");
    assert_false(begun_earlier);
    assert_int_equal(count, 0);
    kmr_fencewatch_stop(watch);
    is_up = false;
    begun[0] = '\0';
    assert_int_equal(kmr_fencewatch_start("", &ops, NULL, &watch), 0);
    assert_true(run_until(has_begun, NULL, 15000));
    assert_true(begun_earlier);
    count = 0;
    wanted = 1;
    assert_true(run_until(has_events, NULL, 15000));
    while (events[count - 1].history) { /* Skip the earlier tests' events. */
        wanted = count + 1;
        assert_true(run_until(has_events, NULL, 15000));
    }
    assert_string_equal(events[count - 1].target, "slow");
}

static void restart_watch(const char *fabric)
{
    struct kmr_fencewatch_ops ops = { on_connected, on_fenced, NULL };

    kmr_fencewatch_stop(watch);
    is_up = false;
    assert_int_equal(kmr_fencewatch_start(fabric, &ops, NULL, &watch), 0);
    assert_true(run_until(up, NULL, 10000));
    run_for(300);
}

static bool has_notification(void *arg)
{
    (void)arg;
    return count > 0 && !events[count - 1].history;
}

static bool counts_as_power(const char *command)
{
    count = 0;
    assert_int_equal(sh(command), 0);
    assert_true(run_until(has_notification, NULL, 10000));
    assert_true(events[count - 1].ok);
    return events[count - 1].power;
}

/* Fencing that a fabric device could have done is not power fencing. */
static void test_fabric(void **state)
{
    (void)state;
    restart_watch("");
    assert_int_equal(sh("sed -i s/fence_kemari_test/fence_scsi/ $CIB_file"), 0);
    assert_false(counts_as_power("stonith_admin --fence node8 -t 10"));
    assert_true(counts_as_power("stonith_admin --confirm node9"));
    assert_int_equal(sh("sed -i s/fence_scsi/fence_kemari_test/ $CIB_file"), 0);
    assert_int_equal(sh("crm_resource -r dev-test -p method -v cycle"), 0);
    assert_false(counts_as_power("stonith_admin --reboot node8 -t 10"));
    assert_int_equal(sh("crm_resource -r dev-test -p method -v onoff"), 0);
    assert_true(counts_as_power("stonith_admin --fence node8 -t 10"));

    restart_watch("other, dev-test");
    assert_false(counts_as_power("stonith_admin --fence node8 -t 10"));
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_notifications),  cmocka_unit_test(test_history),
        cmocka_unit_test(test_fencer_restart), cmocka_unit_test(test_begins),
        cmocka_unit_test(test_fabric),
    };
    struct kmr_fencewatch_ops ops = { on_connected, on_fenced, NULL };
    int failed;

    if (!getenv("FENCER_START")) {
        fprintf(stderr, "run this program through test_fencewatch.sh\n");
        return 2;
    }
    if (kmr_fencewatch_start("", &ops, NULL, &watch) < 0) {
        return 1;
    }
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    kmr_fencewatch_stop(watch);
    run_for(200);
    return failed;
}
