/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A process of that name ends, and another one comes: that is a restart. */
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

static unsigned told;

static void restarted(void *user)
{
    (void)user;
    told++;
}

static bool enough(void *arg)
{
    return told >= *(unsigned *)arg;
}

static bool told_within(unsigned times, unsigned ms)
{
    return run_until(enough, &times, ms * clock_speed);
}

static pid_t begin(void)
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
    assert_int_equal(read(ends[0], &byte, 1), 1); /* it has its name */
    close(ends[0]);
    close(ends[1]);
    return pid;
}

static void end(pid_t pid)
{
    kill(pid, SIGKILL);
    waitpid(pid, NULL, 0);
}

static void a_restart(void **state)
{
    struct kmr_attrwatch *watch;
    pid_t pid = begin();

    (void)state;
    watch = kmr_attrwatch_start(name, restarted, NULL);
    end(pid);
    pid = begin();
    assert_true(told_within(2, 20000)); /* the first one may be too early */
    end(pid);
    pid = begin();
    assert_true(told_within(4, 20000));
    end(pid);
    kmr_attrwatch_stop(watch);
    assert_int_equal(told, 4);
}

/* The first one is no restart, whenever it comes. */
static void the_first(void **state)
{
    struct kmr_attrwatch *watch;
    pid_t pid;

    (void)state;
    told = 0;
    watch = kmr_attrwatch_start(name, restarted, NULL);
    pid = begin();
    run_for(KMR_ATTRWATCH_POLL_MS);
    run_for(KMR_ATTRWATCH_REPEAT_MS);
    assert_int_equal(told, 0);
    end(pid);
    pid = begin();
    assert_true(told_within(1, 20000));
    end(pid);
    kmr_attrwatch_stop(watch);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_restart),
        cmocka_unit_test(the_first),
    };

    clock_speed = 10;
    snprintf(name, sizeof(name), "kmr-%d", (int)getpid());
    return cmocka_run_group_tests(tests, NULL, NULL);
}
