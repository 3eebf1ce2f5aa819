/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests child processes (child.c), and the watching of others (proc.c). */
#include "loop_help.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/child.h"
#include "common/proc.h"

struct outcome {
    unsigned count;
    struct kmr_child_result res;
    char out[8192], err[8192];
};

static void on_child_exit(const struct kmr_child_result *res, void *user)
{
    struct outcome *outcome = user;

    outcome->count++;
    outcome->res = *res;
    snprintf(outcome->out, sizeof(outcome->out), "%s", res->out);
    snprintf(outcome->err, sizeof(outcome->err), "%s", res->err);
}

static bool has_ended(void *arg)
{
    return ((struct outcome *)arg)->count > 0;
}

static bool none_left(void *arg)
{
    (void)arg;
    return kmr_child_count() == 0;
}

static struct outcome outcome;

static void sh(const char *script, struct kmr_child_spec spec)
{
    const char *const argv[] = { "sh", "-c", script, NULL };

    memset(&outcome, 0, sizeof(outcome));
    spec.argv = argv;
    spec.timeout_ms = spec.timeout_ms ? spec.timeout_ms : 5000;
    spec.out_max = spec.out_max ? spec.out_max : 4096;
    assert_int_equal(kmr_child_start(&spec, on_child_exit, &outcome, NULL), 0);
    assert_int_equal(outcome.count, 0);
    assert_true(run_until(has_ended, &outcome, 8000));
    assert_int_equal(outcome.count, 1);
}

#define SH(script, ...) sh(script, (struct kmr_child_spec){ __VA_ARGS__ })

static void test_exit(void **state)
{
    const char *const env[] = { "KMR_TEST", "two words", "HOME", "/nowhere",
                                NULL };
    static char large[200001];

    (void)state;
    SH("echo out; echo err >&2; exit 3", .input = NULL);
    assert_int_equal(outcome.res.end, KMR_CHILD_EXITED);
    assert_int_equal(outcome.res.code, 3);
    assert_string_equal(outcome.out, "out\n");
    assert_string_equal(outcome.err, "err");
    SH("echo $KMR_TEST; echo $HOME; echo ${PATH:+path}", .env = env);
    assert_string_equal(outcome.out, "two words\n/nowhere\npath\n");
    SH("kill -TERM $$", .input = NULL);
    assert_int_equal(outcome.res.end, KMR_CHILD_SIGNALED);
    assert_int_equal(outcome.res.code, SIGTERM);
    SH("cat; echo end", .input = "hello\n");
    assert_string_equal(outcome.out, "hello\nend\n");
    /* The input exceeds a pipe's capacity, and /dev/stdin can be reopened. */
    memset(large, 'x', sizeof(large) - 1);
    SH("wc -c </dev/stdin; wc -c", .input = large);
    assert_string_equal(outcome.out, "200000\n200000\n");
    SH("ls /proc/self/fd | wc -l; cat", .input = NULL);
    assert_string_equal(outcome.out, "4\n"); /* 0, 1, 2 and ls's own */
}

static void test_bounds(void **state)
{
    (void)state;
    SH("head -c 300000 /dev/zero | tr '\\0' x; echo more >&2", .out_max = 100);
    assert_int_equal(outcome.res.end, KMR_CHILD_EXITED);
    assert_int_equal(outcome.res.code, 0);
    assert_int_equal(outcome.res.out_len, 100);
    assert_true(outcome.res.truncated);
    assert_string_equal(outcome.err, "more");
}

/* The timeout kills the whole group, even processes that ignore SIGTERM. */
static void test_deadline(void **state)
{
    pid_t grandchild;
    uint64_t t0 = kmr_now_ms();

    (void)state;
    SH("trap '' TERM; sleep 100 & echo $!; wait", .timeout_ms = 200);
    assert_int_equal(outcome.res.end, KMR_CHILD_TIMEOUT);
    assert_in_range(kmr_now_ms() - t0, 190, 5000);
    grandchild = (pid_t)atoi(outcome.out);
    assert_true(grandchild > 1);
    for (int i = 0; i < 100 && kill(grandchild, 0) == 0; i++) {
        struct kmr_proc proc;

        if (kmr_proc_read(grandchild, &proc) < 0 ||
            kmr_proc_alive(&proc) == 0) {
            break; /* init has not reaped the zombie yet. */
        }
        usleep(10000);
        assert_int_not_equal(i, 99);
    }
    assert_int_equal(kmr_child_count(), 0);
}

/* A grandchild that holds the pipe open does not delay the result. */
static void test_lingering_grandchild(void **state)
{
    uint64_t t0 = kmr_now_ms();

    (void)state;
    SH("sleep 5 & echo here", .timeout_ms = 4000);
    assert_int_equal(outcome.res.end, KMR_CHILD_EXITED);
    assert_string_equal(outcome.out, "here\n");
    assert_in_range(kmr_now_ms() - t0, 0, 3999);
}

static void test_cancel_and_limit(void **state)
{
    const char *const argv[] = { "sleep", "100", NULL };
    const char *const missing[] = { "kmr-no-such-program", NULL };
    struct kmr_child_spec spec = { .argv = argv, .timeout_ms = 60000 };
    struct kmr_child *children[KMR_CHILD_MAX];

    (void)state;
    memset(&outcome, 0, sizeof(outcome));
    for (unsigned i = 0; i < KMR_CHILD_MAX; i++) {
        assert_int_equal(kmr_child_start(&spec, on_child_exit, &outcome,
                                         &children[i]),
                         0);
    }
    assert_int_equal(kmr_child_start(&spec, on_child_exit, &outcome, NULL),
                     -EAGAIN);
    for (unsigned i = 0; i < KMR_CHILD_MAX; i++) {
        kmr_child_cancel(children[i]);
    }
    assert_true(run_until(none_left, NULL, 5000));
    assert_int_equal(outcome.count, 0);
    assert_int_equal(waitpid(-1, NULL, WNOHANG), -1); /* No zombie is left. */
    spec.argv = missing;
    assert_int_equal(kmr_child_start(&spec, on_child_exit, &outcome, NULL),
                     -ENOENT);
    assert_int_equal(kmr_child_count(), 0);
}

/* ---- Processes identified by pid and start time ---- */

static unsigned deaths;

static void on_death(const struct kmr_proc *proc, void *user)
{
    (void)proc;
    (void)user;
    deaths++;
}

static bool has_died(void *arg)
{
    (void)arg;
    return deaths > 0;
}

static void test_proc_watch(void **state)
{
    struct kmr_proc_watch *watch;
    struct kmr_proc proc, other;
    pid_t pid = fork();

    (void)state;
    if (pid == 0) {
        pause();
        _exit(0);
    }
    deaths = 0;
    assert_int_equal(kmr_proc_read(pid, &proc), 0);
    assert_int_equal(kmr_proc_alive(&proc), 1);
    other = proc;
    other.start--;
    assert_int_equal(kmr_proc_alive(&other), 0);
    assert_int_equal(kmr_proc_watch_start(&other, on_death, NULL, &watch),
                     -ESRCH);
    /* A different process with the same pid must survive. */
    assert_int_equal(kmr_proc_kill(&other), -ESRCH);
    run_for(20);
    assert_int_equal(kmr_proc_alive(&proc), 1);
    assert_int_equal(kmr_proc_watch_start(&proc, on_death, NULL, &watch), 0);
    kmr_proc_watch_stop(watch); /* This watch must not call back. */
    assert_int_equal(kmr_proc_watch_start(&proc, on_death, NULL, &watch), 0);
    run_for(20);
    assert_int_equal(deaths, 0);
    assert_int_equal(kmr_proc_kill(&proc), 0);
    assert_true(run_until(has_died, NULL, 8000));
    /* A zombie counts as dead. */
    assert_int_equal(kmr_proc_alive(&proc), 0);
    assert_int_equal(waitpid(pid, NULL, 0), pid);
    assert_int_equal(kmr_proc_kill(&proc), -ESRCH);
    assert_int_equal(deaths, 1);
    other.pid = 1;
    assert_int_equal(kmr_proc_kill(&other), -EINVAL);
    other.pid = 0;
    assert_int_equal(kmr_proc_kill(&other), -EINVAL);
}

/* A shell imitates a QEMU's command line. */
static void test_of_domain(void **state)
{
    char dir[] = "/tmp/kmr-test-XXXXXX", path[64];
    struct kmr_proc proc, found;
    pid_t pid;
    FILE *f;

    (void)state;
    assert_non_null(mkdtemp(dir));
    pid = fork();
    if (pid == 0) {
        execl("/bin/sh", "qemu", "-c", "read x < /dev/zero", "-name",
              "guest=vm0,debug-threads=on", "-uuid",
              "11111111-2222-4333-8444-555555555555", (char *)NULL);
        _exit(127);
    }
    snprintf(path, sizeof(path), "%s/vm0.pid", dir);
    f = fopen(path, "w");
    fprintf(f, "%d\n", (int)pid);
    fclose(f);
    for (int i = 0; i < 800 && kmr_proc_of_domain(dir, "vm0", NULL, &found);
         i++) {
        usleep(10000); /* The child has not called execl() yet. */
    }
    assert_int_equal(kmr_proc_read(pid, &proc), 0);
    assert_int_equal(kmr_proc_of_domain(dir, "vm0", NULL, &found), 0);
    assert_int_equal(found.pid, pid);
    assert_int_equal(found.start, proc.start);
    assert_int_equal(kmr_proc_of_domain(dir, "vm0",
                                        "11111111-2222-4333-8444-555555555555",
                                        &found),
                     0);
    assert_int_equal(kmr_proc_of_domain(dir, "vm0",
                                        "21111111-2222-4333-8444-555555555555",
                                        &found),
                     -ESRCH);
    assert_int_equal(kmr_proc_of_domain(dir, "vm", NULL, &found), -ENOENT);
    assert_int_equal(kmr_proc_of_domain(dir, "../vm0", NULL, &found), -EINVAL);
    f = fopen(path, "w");
    fprintf(f, "%d", (int)getpid()); /* Another program reuses the pid. */
    fclose(f);
    assert_int_equal(kmr_proc_of_domain(dir, "vm0", NULL, &found), -ESRCH);
    f = fopen(path, "w");
    fprintf(f, "12x");
    fclose(f);
    assert_int_equal(kmr_proc_of_domain(dir, "vm0", NULL, &found), -EBADMSG);
    assert_int_equal(kmr_proc_kill(&proc), 0);
    waitpid(pid, NULL, 0);
    unlink(path);
    rmdir(dir);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_exit),
        cmocka_unit_test(test_bounds),
        cmocka_unit_test(test_deadline),
        cmocka_unit_test(test_lingering_grandchild),
        cmocka_unit_test(test_cancel_and_limit),
        cmocka_unit_test(test_proc_watch),
        cmocka_unit_test(test_of_domain),
    };
    int failed;

    failed = cmocka_run_group_tests(tests, NULL, NULL);
    return failed;
}
