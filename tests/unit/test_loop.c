/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the event queue, and the state file writer that posts to it. */
#include "loop_help.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/resource.h>
#include <unistd.h>

#include "common/file.h"
#include "state/statefile.h"

#define WAIT_MS 20000
#define MANY 20000

static char trace[64];
static struct {
    /* The timer comes first, so that it shares its address with `sender`. */
    struct kmr_timer timer;
    struct kmr_watch watch;
} sender;
static char a[] = "a", b[] = "b", c[] = "c";

static void record(void *label)
{
    assert_false(kmr_loop_in_source_callback());
    g_strlcat(trace, label, sizeof(trace));
}

static void handle(void *owner, void *label)
{
    (void)owner;
    record(label);
}

static bool is_recorded(void *label)
{
    return strstr(trace, label) != NULL;
}

static int clear_trace(void **state)
{
    (void)state;
    trace[0] = '\0';
    return 0;
}

static void in_order(void **state)
{
    (void)state;
    kmr_loop_post(&sender, handle, g_strdup(a));
    kmr_timer_start(&sender.timer, 0, record, c);
    /* Re-arming cancels the timer's work item, but not that of `sender`. */
    kmr_timer_start(&sender.timer, 0, record, b);
    kmr_loop_post(NULL, handle, g_strdup(c));
    assert_string_equal(trace, "");
    assert_true(run_until(is_recorded, c, WAIT_MS));
    assert_string_equal(trace, "abc");
}

static void close_sender(void *owner, void *label)
{
    handle(owner, label);
    kmr_timer_stop(&sender.timer);
    kmr_loop_cancel(&sender);
}

static void source_callback(void *unused)
{
    (void)unused;
    assert_true(kmr_loop_in_source_callback());
    kmr_watch_stop(&sender.watch);
    kmr_loop_post(&sender, close_sender, g_strdup(a));
    kmr_loop_post(&sender, handle, g_strdup(b));
    kmr_timer_start(&sender.timer, 0, record, b);
    kmr_loop_post(NULL, handle, g_strdup(c));
}

static void handler_closes_its_source(void **state)
{
    int ends[2];

    (void)state;
    assert_int_equal(pipe(ends), 0);
    close(ends[1]);
    kmr_watch_start(&sender.watch, ends[0], source_callback, NULL);
    assert_true(run_until(is_recorded, c, WAIT_MS));
    assert_true(sender.watch.broken);
    kmr_watch_once(&sender.watch, ends[0], record, b);
    assert_true(run_until(is_recorded, b, WAIT_MS));
    run_for(5);
    assert_string_equal(trace, "acb");
    close(ends[0]);
}

static void stop(void *owner, void *label)
{
    handle(owner, label);
    kmr_loop_stop();
}

static void nothing_after_a_stop(void **state)
{
    (void)state;
    kmr_loop_post(NULL, stop, g_strdup(a));
    kmr_loop_post(NULL, stop, g_strdup(b));
    kmr_loop_run();
    assert_string_equal(trace, "a");
    kmr_loop_run();
    assert_string_equal(trace, "ab");
}

static void repost(void *unused)
{
    kmr_timer_start(&sender.timer, 0, repost, unused);
}

static void on_signal(int number, void *label)
{
    assert_int_equal(number, SIGUSR1);
    record(label);
}

static void busy_queue_does_not_starve_signals(void **state)
{
    (void)state;
    repost(NULL);
    kmr_loop_on_signal(SIGUSR1, on_signal, a);
    raise(SIGUSR1);
    assert_true(run_until(is_recorded, a, WAIT_MS));
    kmr_timer_stop(&sender.timer);
}

static void count(void *counter, void *number)
{
    assert_int_equal((*(int *)counter)++, *(int *)number);
}

static void *send_many(void *counter)
{
    for (int i = 0; i < MANY; i++) {
        kmr_loop_post(counter, count, g_memdup2(&i, sizeof(i)));
    }
    return NULL;
}

static bool all_counted(void *counters)
{
    return ((int *)counters)[0] + ((int *)counters)[1] == 2 * MANY;
}

static void from_threads(void **state)
{
    static int counters[2];

    (void)state;
    assert_int_equal(kmr_loop_thread(send_many, &counters[0]), 0);
    assert_int_equal(kmr_loop_thread(send_many, &counters[1]), 0);
    assert_true(run_until(all_counted, counters, WAIT_MS));
}

static uint64_t written;
static int write_error;

/* The text of each ticket is its number. */
static void on_written(const char *name, uint64_t ticket, int err,
                       void *directory)
{
    char text[32];

    assert_true(ticket > written);
    written = ticket;
    write_error = err;
    kmr_file_read(text, sizeof(text), "%s/%s", (char *)directory, name);
    assert_true(err || strtoull(text, NULL, 10) >= ticket);
}

static bool is_written(void *ticket)
{
    return written == *(uint64_t *)ticket;
}

static void state_files(void **state)
{
    char directory[] = "/tmp/kmr-test-XXXXXX", text[32];
    struct kmr_statefile *files;
    struct rlimit before;
    uint64_t ticket = 0;

    (void)state;
    files = kmr_statefile_new(mkdtemp(directory), on_written, directory);
    for (int i = 1; i <= 500; i++) {
        snprintf(text, sizeof(text), "%d", i);
        ticket = kmr_statefile_write(files, "f", text);
    }
    assert_true(run_until(is_written, &ticket, WAIT_MS));
    assert_int_equal(write_error, 0);

    /* A write that ends half way is an error, and leaves the old text. */
    signal(SIGXFSZ, SIG_IGN);
    getrlimit(RLIMIT_FSIZE, &before);
    setrlimit(RLIMIT_FSIZE, &(struct rlimit){ 2, before.rlim_max });
    ticket = kmr_statefile_write(files, "f", "501");
    run_until(is_written, &ticket, WAIT_MS);
    setrlimit(RLIMIT_FSIZE, &before);
    assert_int_equal(write_error, -EFBIG);
    kmr_file_read(text, sizeof(text), "%s/f", directory);
    assert_string_equal(text, "500");

    kmr_statefile_write(files, "f", NULL);
    kmr_statefile_write(files, ".f.new", NULL);
    kmr_statefile_free(files); /* This waits for both deletions. */
    assert_int_equal(rmdir(directory), 0);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(in_order, clear_trace),
        cmocka_unit_test_setup(handler_closes_its_source, clear_trace),
        cmocka_unit_test_setup(busy_queue_does_not_starve_signals, clear_trace),
        cmocka_unit_test_setup(nothing_after_a_stop, clear_trace),
        cmocka_unit_test(from_threads),
        cmocka_unit_test(state_files),
    };

    alarm(600); /* A lost work item must not hang the test suite. */
    return cmocka_run_group_tests(tests, NULL, NULL);
}
