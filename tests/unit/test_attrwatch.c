/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the detection of restarts. A named child stands in for attrd. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/types.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fast_clock.h"
#include "cluster/attrwatch.h"
#include "loop_help.h"

/* The name has our pid, because two builds may run this test at once. */
static char name[16];

static unsigned callbacks;

static void restarted(void *user)
{
    (void)user;
    callbacks++;
}

static bool has_callbacks(void *arg)
{
    return callbacks >= *(unsigned *)arg;
}

static bool wait_for_callbacks(unsigned times, unsigned ms)
{
    return run_until(has_callbacks, &times, ms * clock_speed);
}

static pid_t start_process(void)
{
    int ends[2];
    char byte;
    pid_t pid;

    assert_int_equal(pipe(ends), 0);
    pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        prctl(PR_SET_NAME, name);
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (write(ends[1], "x", 1) == 1) {
            pause();
        }
        _exit(0);
    }
    /* The child has set its name. */
    assert_int_equal(read(ends[0], &byte, 1), 1);
    close(ends[0]);
    close(ends[1]);
    return pid;
}

static void kill_process(pid_t pid)
{
    kill(pid, SIGKILL);
    waitpid(pid, NULL, 0);
}

static void restart_is_reported(void **state)
{
    struct kmr_attrwatch *watch;
    pid_t pid = start_process();

    (void)state;
    watch = kmr_attrwatch_start(name, restarted, NULL);
    kill_process(pid);
    pid = start_process();
    /* Each restart is reported twice. */
    assert_true(wait_for_callbacks(2, 20000));
    kill_process(pid);
    pid = start_process();
    assert_true(wait_for_callbacks(4, 20000));
    kill_process(pid);
    kmr_attrwatch_stop(watch);
    assert_int_equal(callbacks, 4);
}

/* The process's first start is not a restart, however late it happens. */
static void first_start_is_ignored(void **state)
{
    struct kmr_attrwatch *watch;
    pid_t pid;

    (void)state;
    callbacks = 0;
    watch = kmr_attrwatch_start(name, restarted, NULL);
    pid = start_process();
    run_for(KMR_ATTRWATCH_POLL_MS);
    run_for(KMR_ATTRWATCH_REPEAT_MS);
    assert_int_equal(callbacks, 0);
    kill_process(pid);
    pid = start_process();
    assert_true(wait_for_callbacks(1, 20000));
    kill_process(pid);
    kmr_attrwatch_stop(watch);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(restart_is_reported),
        cmocka_unit_test(first_start_is_ignored),
    };

    clock_speed = 10;
    snprintf(name, sizeof(name), "kmr-%d", (int)getpid());
    return cmocka_run_group_tests(tests, NULL, NULL);
}
