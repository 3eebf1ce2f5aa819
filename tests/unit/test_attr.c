/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the writer of node attributes. A script stands in for attrd_updater. */
#include "loop_help.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fast_clock.h"
#include "cluster/attr.h"
#include "common/child.h"

#define WAIT_MS 30000

static char dir[] = "/tmp/kmr-test-XXXXXX";
static char program[64], log_path[64];

static void write_updater(const char *body)
{
    FILE *f = fopen(program, "w");

    fprintf(f, "#!/bin/sh\necho \"$*\" >>%s\n%s\n", log_path, body);
    fclose(f);
    chmod(program, 0755);
}

static const char *read_log(void)
{
    static char buf[65536];
    FILE *f = fopen(log_path, "r");
    size_t n = f ? fread(buf, 1, sizeof(buf) - 1, f) : 0;

    if (f) {
        fclose(f);
    }
    buf[n] = '\0';
    return buf;
}

static unsigned count_writes(void)
{
    unsigned count = 0;

    for (const char *at = read_log(); *at; at++) {
        count += *at == '\n';
    }
    return count;
}

static bool idle(void *arg)
{
    return kmr_attr_is_idle(arg);
}

static struct kmr_attr *new_writer(const char *body)
{
    unlink(log_path);
    write_updater(body);
    return kmr_attr_new(program);
}

static void test_arguments(void **state)
{
    struct kmr_attr *attr = new_writer("");

    (void)state;
    assert_int_equal(kmr_attr_set(attr, "kemari-vm0-state", "syncing 40%"), 0);
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_int_equal(kmr_attr_set(attr, "a", NULL), 0);
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_int_equal(kmr_attr_set_score(attr, "vm0", -10), 0);
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_int_equal(kmr_attr_set_score(attr, "vm0", KMR_ATTR_SCORE_NONE), 0);
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_string_equal(read_log(),
                        "--name=kemari-vm0-state --update=syncing 40%\n"
                        "--name=a --delete\n"
                        "--name=master-vm0 --update=-10\n"
                        "--name=master-vm0 --delete\n");
    assert_int_equal(count_writes(), 4);
    /* Setting the same value again does nothing. */
    assert_int_equal(kmr_attr_set(attr, "a", NULL), 0);
    assert_true(kmr_attr_is_idle(attr));
    assert_int_equal(kmr_attr_set(attr, "-x", "1"), -EINVAL);
    assert_int_equal(kmr_attr_set(attr, "a b", "1"), -EINVAL);
    assert_int_equal(kmr_attr_set(attr, "a", "1\n2"), -EINVAL);
    assert_int_equal(kmr_attr_set(attr, "", "1"), -EINVAL);
    kmr_attr_free(attr);
}

/* Of many values that are set during a write, only the newest is written. */
static void test_coalescing(void **state)
{
    struct kmr_attr *attr = new_writer("sleep 0.2");
    char value[16];

    (void)state;
    for (int i = 0; i < 100; i++) {
        snprintf(value, sizeof(value), "%d", i);
        assert_int_equal(kmr_attr_set(attr, "lag", value), 0);
    }
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_string_equal(read_log(), "--name=lag --update=0\n"
                                    "--name=lag --update=99\n");
    kmr_attr_free(attr);
}

/* Delayed values are coalesced, and an urgent value ends the delay. */
static void test_later(void **state)
{
    struct kmr_attr *attr = new_writer("");

    (void)state;
    assert_int_equal(kmr_attr_set_later(attr, "state", "holding"), 0);
    assert_int_equal(kmr_attr_set_later(attr, "state", "degraded"), 0);
    assert_int_equal(kmr_child_count(), 0);
    assert_false(kmr_attr_is_idle(attr));
    assert_int_equal(kmr_attr_set_score(attr, "vm0", 1), 0);
    assert_int_equal(kmr_child_count(), 1);
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_string_equal(read_log(), "--name=master-vm0 --update=1\n"
                                    "--name=state --update=degraded\n");
    assert_int_equal(kmr_attr_set_later(attr, "state", "syncing"), 0);
    assert_int_equal(kmr_attr_set(attr, "state", "protected"), 0);
    assert_int_equal(kmr_child_count(), 1);
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_int_equal(count_writes(), 3);
    assert_non_null(strstr(read_log(), "--update=protected\n"));
    kmr_attr_free(attr);
}

/* The number of children is bounded, and every attribute is written. */
static void test_bounded(void **state)
{
    struct kmr_attr *attr = new_writer("sleep 0.05");
    char name[16];

    (void)state;
    for (int i = 0; i < 20; i++) {
        snprintf(name, sizeof(name), "n%d", i);
        assert_int_equal(kmr_attr_set(attr, name, "1"), 0);
        assert_true(kmr_child_count() <= KMR_ATTR_CHILDREN);
    }
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_int_equal(count_writes(), 20);
    assert_non_null(strstr(read_log(), "n19"));
    kmr_attr_free(attr);
}

static void test_retry(void **state)
{
    struct kmr_attr *attr;
    char body[256];

    (void)state;
    /* The updater fails twice and then succeeds. */
    snprintf(body, sizeof(body),
             "[ $(wc -l <%s) -ge 3 ] || { echo no attrd >&2; exit 107; }",
             log_path);
    attr = new_writer(body);
    assert_int_equal(kmr_attr_set(attr, "a", "1"), 0);
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_string_equal(read_log(), "--name=a --update=1\n"
                                    "--name=a --update=1\n"
                                    "--name=a --update=1\n");
    kmr_attr_rewrite(attr);
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_int_equal(count_writes(), 4);
    kmr_attr_free(attr);
}

/* A brief dip of a score is not written. A lasting drop is, after a delay. */
static void test_score_settles(void **state)
{
    struct kmr_attr *attr = new_writer("");

    (void)state;
    assert_int_equal(kmr_attr_set_score(attr, "vm0", 10000), 0);
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_int_equal(kmr_attr_set_score(attr, "vm0", KMR_ATTR_SCORE_NONE), 0);
    run_for(100);
    assert_int_equal(kmr_attr_set_score(attr, "vm0", 100), 0);
    run_for(100);
    assert_int_equal(kmr_attr_set_score(attr, "vm0", 10000), 0);
    run_for(KMR_ATTR_SETTLE_MS + 200);
    assert_string_equal(read_log(), "--name=master-vm0 --update=10000\n");
    assert_int_equal(kmr_attr_set_score(attr, "vm0", KMR_ATTR_SCORE_NONE), 0);
    run_for(100);
    assert_int_equal(kmr_attr_set_score(attr, "vm0", 100), 0);
    assert_false(kmr_attr_is_idle(attr));
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_string_equal(read_log(), "--name=master-vm0 --update=10000\n"
                                    "--name=master-vm0 --update=100\n");
    assert_int_equal(kmr_attr_set_score(attr, "vm0", 1000), 0);
    assert_int_equal(kmr_child_count(), 1); /* A rise is written at once. */
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_non_null(strstr(read_log(), "--update=1000\n"));
    kmr_attr_free(attr);
}

static bool has_failed(void *attr)
{
    return !kmr_attr_score_is_pending(attr, "vm0", 1000);
}

static void test_score_is_pending(void **state)
{
    struct kmr_attr *attr = new_writer("");

    (void)state;
    assert_true(kmr_attr_score_is_pending(attr, "vm0", 10000));
    assert_int_equal(kmr_attr_set_score(attr, "vm0", 10000), 0);
    assert_true(kmr_attr_score_is_pending(attr, "vm0", 10000));
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_false(kmr_attr_score_is_pending(attr, "vm0", 10000));
    assert_int_equal(kmr_attr_set_score(attr, "vm0", 100), 0);
    assert_true(kmr_attr_score_is_pending(attr, "vm0", 100));
    assert_true(run_until(idle, attr, WAIT_MS));
    assert_false(kmr_attr_score_is_pending(attr, "vm0", 100));
    kmr_attr_free(attr);

    attr = new_writer("exit 1");
    assert_int_equal(kmr_attr_set_score(attr, "vm0", 1000), 0);
    assert_true(run_until(has_failed, attr, WAIT_MS));
    kmr_attr_free(attr);
}

static bool has_no_child(void *unused)
{
    (void)unused;
    return kmr_child_count() == 0;
}

static void test_free_while_writing(void **state)
{
    struct kmr_attr *attr = new_writer("sleep 100");

    (void)state;
    assert_int_equal(kmr_attr_set(attr, "a", "1"), 0);
    kmr_attr_free(attr);
    assert_true(run_until(has_no_child, NULL, KMR_ATTR_TIMEOUT_MS - 500));
}

/* Each write takes longer than the first timeout. */
static void test_starved(void **state)
{
    struct kmr_attr *attr = new_writer("sleep 1");

    (void)state;
    clock_speed = 10;
    assert_int_equal(kmr_attr_set_score(attr, "vm0", 50), 0);
    assert_true(run_until(idle, attr, WAIT_MS * clock_speed));
    kmr_attr_free(attr);
    clock_speed = 1;
}

static bool score_is_written(void *attr)
{
    return !kmr_attr_score_is_pending(attr, "vm0", 50);
}

/* The score gets the first free child slot, although it was set last. */
static void test_score_first(void **state)
{
    struct kmr_attr *attr = new_writer("case $1 in *slow*) sleep 60 ;; esac");
    char name[16];

    (void)state;
    assert_int_equal(kmr_attr_set(attr, "fast", "1"), 0);
    for (int i = 0; i < KMR_ATTR_CHILDREN; i++) {
        snprintf(name, sizeof(name), "slow%d", i);
        assert_int_equal(kmr_attr_set(attr, name, "1"), 0);
    }
    assert_int_equal(kmr_attr_set_score(attr, "vm0", 50), 0);
    assert_true(run_until(score_is_written, attr, KMR_ATTR_TIMEOUT_MS - 500));
    kmr_attr_free(attr);
}

/* The attributes of deleted VMs do not fill the table. */
static void test_removed_makes_room(void **state)
{
    struct kmr_attr *attr = new_writer("");
    char name[16];

    (void)state;
    assert_int_equal(kmr_attr_set(attr, "removed", NULL), 0);
    assert_true(run_until(idle, attr, WAIT_MS));
    for (int i = 0; i < KMR_ATTR_NAMES_MAX; i++) {
        snprintf(name, sizeof(name), "a%d", i);
        assert_int_equal(kmr_attr_set(attr, name, "1"), 0);
    }
    assert_int_equal(kmr_attr_set(attr, "more", "1"), -ENOBUFS);
    kmr_attr_free(attr);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_arguments),
        cmocka_unit_test(test_coalescing),
        cmocka_unit_test(test_later),
        cmocka_unit_test(test_bounded),
        cmocka_unit_test(test_retry),
        cmocka_unit_test(test_score_settles),
        cmocka_unit_test(test_score_is_pending),
        cmocka_unit_test(test_free_while_writing),
        cmocka_unit_test(test_starved),
        cmocka_unit_test(test_score_first),
        cmocka_unit_test(test_removed_makes_room),
    };
    int failed;

    if (!mkdtemp(dir)) {
        return 1;
    }
    snprintf(program, sizeof(program), "%s/updater", dir);
    snprintf(log_path, sizeof(log_path), "%s/log", dir);
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    unlink(program);
    unlink(log_path);
    rmdir(dir);
    return failed;
}
