/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests how kemarictl wraps text, and how it shows progress in a pipe. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <cmocka.h>
#include <glib.h>

#include "kemarictl/util/progress.h"
#include "kemarictl/util/wrap.h"

#define WIDE "仮想" /* takes four columns */

#define MIB (UINT64_C(1) << 20)

static time_t now_s = 1000;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl*): The linker's name. */
int __wrap_clock_gettime(clockid_t clock, struct timespec *ret_time);
int __wrap_clock_gettime(clockid_t clock, struct timespec *ret_time)
{
    (void)clock;
    *ret_time = (struct timespec){ .tv_sec = now_s };
    return 0;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl*) */

static void assert_wraps(const char *text, size_t columns, const char *lines)
{
    g_autofree char *wrapped = kmr_ctl_wrap(text, columns);

    assert_string_equal(wrapped, lines);
}

static void test_breaks_only_between_words(void **state)
{
    (void)state;
    assert_wraps("", 20, "");
    assert_wraps("one two three four five\n\n", 0,
                 "one two three four five\n\n");
    assert_wraps("one two three four 5", 20, "one two three four 5");
    assert_wraps("one two three four five\nsix\n", 20,
                 "one two three four\n  five\nsix\n");
    assert_wraps("in /a/path/that/exceeds/the/line it is", 20,
                 "in\n  /a/path/that/exceeds/the/line\n  it is");
}

static void test_counts_columns_and_not_bytes(void **state)
{
    (void)state;
    assert_wraps("\033[2Jäää äää äää äää ääää", 20,
                 "\033[2Jäää äää äää äää ääää");
    assert_wraps(WIDE WIDE " " WIDE WIDE " " WIDE, 20,
                 WIDE WIDE " " WIDE WIDE "\n  " WIDE);
    assert_wraps("\xff\xfe bad bytes stay as such \xe4", 20,
                 "\xff\xfe bad bytes stay as\n  such \xe4");
}

static void test_hangs_below_the_last_column(void **state)
{
    (void)state;
    assert_wraps("ERROR  clock  the clock of node2 is behind", 30,
                 "ERROR  clock  the clock of\n"
                 "              node2 is behind");
    assert_wraps("ERROR  paging  add 'w /sys/mm - advise' to it", 30,
                 "ERROR  paging  add\n"
                 "  'w /sys/mm - advise' to it");
}

static void test_command_stays_whole(void **state)
{
    (void)state;
    assert_wraps("db waits; run: pcs stonith confirm node1; then wait", 30,
                 "db waits; run:\n"
                 "  pcs stonith confirm node1;\n"
                 "  then wait");
    assert_wraps("run: pcs resource create db meta x='a b c' promotable", 30,
                 "run:\n"
                 "  pcs resource create db \\\n"
                 "    meta x='a b c' promotable");
}

static void test_shell_reads_a_broken_command_as_before(void **state)
{
    const char *command = "kemarictl backup db '/mnt/my backups/a;  b' "
                          "/x\\ y --keep=3 \"--label=it's, (so)\" --full";
    g_autofree char *expected = NULL;
    g_auto(GStrv) words = NULL;

    (void)state;
    assert_true(g_shell_parse_argv(command, NULL, &words, NULL));
    expected = g_strjoinv("|", words);
    for (size_t columns = 20; columns < 100; columns++) {
        g_autofree char *wrapped = kmr_ctl_wrap(command, columns);
        g_autofree char *got = NULL;
        g_auto(GStrv) lines = g_strsplit(wrapped, "\n", -1);
        g_auto(GStrv) parsed = NULL;

        for (char **line = lines; line[1]; line++) {
            assert_true(g_str_has_suffix(*line, " \\"));
        }
        assert_true(g_shell_parse_argv(wrapped, NULL, &parsed, NULL));
        got = g_strjoinv("|", parsed);
        assert_string_equal(got, expected);
    }
}

/* Returns the output, to g_free(), of `seconds` calls of `step`. */
static char *record(void (*step)(uint64_t second), uint64_t seconds)
{
    FILE *original = stdout;
    char *text = NULL;
    size_t size = 0;

    stdout = open_memstream(&text, &size);
    for (uint64_t second = 0; second < seconds; second++, now_s++) {
        step(second);
    }
    fclose(stdout);
    stdout = original;
    return text;
}

/* The copy slows down from 10 to 2 MiB/s. */
static void copy(uint64_t second)
{
    kmr_ctl_progress_bytes("vda", (8 * MIN(second, 30) + 2 * second) * MIB,
                           1024 * MIB);
}

static void test_pipe_gets_few_lines_with_the_recent_rate(void **state)
{
    g_autofree char *text = record(copy, 390);

    (void)state;
    assert_string_equal(text, "vda: 0% of 1.0 GiB\n"
                              "vda: 9% of 1.0 GiB, 10.0 MiB/s, 92 s left\n"
                              "vda: 29% of 1.0 GiB, 10.0 MiB/s, 72 s left\n"
                              "vda: 37% of 1.0 GiB, 2.0 MiB/s, 5 min left\n"
                              "vda: 52% of 1.0 GiB, 2.0 MiB/s, 4 min left\n"
                              "vda: 83% of 1.0 GiB, 2.0 MiB/s, 82 s left\n");
}

static void sync_twice(uint64_t second)
{
    kmr_ctl_progress_percent("syncing", second % 15 * 2, second < 15 ? 0 : 7);
}

static void test_progress_begins_again(void **state)
{
    g_autofree char *text = record(sync_twice, 30);

    (void)state;
    assert_string_equal(text, "syncing: 0%\n"
                              "syncing: 20%, 2.0%/s, 40 s left\n"
                              "syncing: 0%, 7 s left\n"
                              "syncing: 20%, 2.0%/s, 7 s left\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_breaks_only_between_words),
        cmocka_unit_test(test_counts_columns_and_not_bytes),
        cmocka_unit_test(test_hangs_below_the_last_column),
        cmocka_unit_test(test_command_stays_whole),
        cmocka_unit_test(test_shell_reads_a_broken_command_as_before),
        cmocka_unit_test(test_pipe_gets_few_lines_with_the_recent_rate),
        cmocka_unit_test(test_progress_begins_again),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
