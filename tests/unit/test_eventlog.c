/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests that the event log survives a restart of kemarid, and a damaged file.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "state/eventlog.h"

static char directory[] = "/tmp/kemari-events-XXXXXX";
static char path[sizeof(directory) + 8];

static void add(struct kmr_eventlog *log, unsigned i)
{
    struct kmr_transition t = { .time_us = i,
                                .mono_us = i + 1,
                                .reason_code = i % 3 };

    strcpy(t.node, "node1");
    strcpy(t.vm, "vm0");
    strcpy(t.from, "DEGRADED");
    strcpy(t.to, "INVITING");
    /* Escaped quotes give the longest possible line. */
    memset(t.reason, '"', sizeof(t.reason) - 1);
    kmr_eventlog_add(log, &t);
}

/* The first log is not closed before the second opens, as after a SIGKILL. */
static void test_survives(void **state)
{
    struct kmr_eventlog *log = kmr_eventlog_new(path), *next;
    char old_path[sizeof(path) + 4];
    struct stat status;

    (void)state;
    assert_int_equal(kmr_eventlog_count(log), 0);
    for (unsigned i = 0; i < 2 * KMR_EVENTLOG_MAX + 7; i++) {
        add(log, i);
    }
    next = kmr_eventlog_new(path);
    assert_int_equal(kmr_eventlog_count(next), KMR_EVENTLOG_MAX);
    for (unsigned i = 0; i < KMR_EVENTLOG_MAX; i++) {
        assert_memory_equal(kmr_eventlog_at(next, i), kmr_eventlog_at(log, i),
                            sizeof(struct kmr_transition));
    }
    assert_int_equal(kmr_eventlog_at(next, 0)->time_us, KMR_EVENTLOG_MAX + 7);
    snprintf(old_path, sizeof(old_path), "%s.old", path);
    assert_int_equal(stat(old_path, &status), 0);
    assert_true(status.st_size < KMR_EVENTLOG_MAX * 1024);
    unlink(old_path);
    kmr_eventlog_free(log);
    kmr_eventlog_free(next);
}

static void test_broken_file(void **state)
{
    FILE *file = fopen(path, "w");
    struct kmr_eventlog *log;

    (void)state;
    fputs("{\"time_us\":3,\"node\":\"node1\",\"vm\":\"\",\"from\":\"green\","
          "\"to\":\"red\",\"reason\":\"x\"}\n{\"time_us\":4,\"node\":7}\n"
          "[]\n\n\xff\xfe\n{\"time",
          file);
    fwrite("\0\0\n", 1, 3, file);
    for (unsigned i = 0; i < 100000; i++) {
        fputc('{', file);
    }
    fclose(file);
    log = kmr_eventlog_new(path);
    assert_int_equal(kmr_eventlog_count(log), 1);
    assert_string_equal(kmr_eventlog_at(log, 0)->to, "red");
    add(log, 1);
    kmr_eventlog_free(log);
    log = kmr_eventlog_new(path);
    assert_int_equal(kmr_eventlog_count(log), 2);
    kmr_eventlog_free(log);
    /* The log works in memory if its file cannot be created. */
    log = kmr_eventlog_new("/nonexistent/events");
    add(log, 1);
    assert_int_equal(kmr_eventlog_count(log), 1);
    kmr_eventlog_free(log);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_survives),
        cmocka_unit_test(test_broken_file),
    };
    int failed;

    assert_non_null(mkdtemp(directory));
    snprintf(path, sizeof(path), "%s/events", directory);
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    unlink(path);
    rmdir(directory);
    return failed;
}
