/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The inbox, and the writer of state files, which uses it from a thread. */
#include "loop_help.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/resource.h>
#include <unistd.h>

#include "common/file.h"
#include "state/statefile.h"

#define PATIENCE_MS 20000
#define MANY 20000

static char heard[64];
static struct {
    struct kmr_timer timer; /* first: it has the struct's address */
    struct kmr_watch watch;
} sender;
static char a[] = "a", b[] = "b", c[] = "c";

static void hear(void *word)
{
    assert_false(kmr_loop_in_source_callback());
    g_strlcat(heard, word, sizeof(heard));
}

static void take(void *owner, void *word)
{
    (void)owner;
    hear(word);
}

static bool has_heard(void *word)
{
    return strstr(heard, word) != NULL;
}

static int forget_words(void **state)
{
    (void)state;
    heard[0] = '\0';
    return 0;
}

static void in_order(void **state)
{
    (void)state;
    kmr_loop_post(&sender, take, g_strdup(a));
    kmr_timer_start(&sender.timer, 0, hear, c);
    kmr_timer_start(&sender.timer, 0, hear, b); /* drops its own letter only */
    kmr_loop_post(NULL, take, g_strdup(c));
    assert_string_equal(heard, "");
    assert_true(run_until(has_heard, c, PATIENCE_MS));
    assert_string_equal(heard, "abc");
}

static void close_sender(void *owner, void *word)
{
    take(owner, word);
    kmr_timer_stop(&sender.timer);
    kmr_loop_cancel(&sender);
}

static void at_edge(void *unused)
{
    (void)unused;
    assert_true(kmr_loop_in_source_callback());
    kmr_watch_stop(&sender.watch);
    kmr_loop_post(&sender, close_sender, g_strdup(a));
    kmr_loop_post(&sender, take, g_strdup(b));
    kmr_timer_start(&sender.timer, 0, hear, b);
    kmr_loop_post(NULL, take, g_strdup(c));
}

static void a_letter_closes_its_sender(void **state)
{
    int ends[2];

    (void)state;
    assert_int_equal(pipe(ends), 0);
    close(ends[1]);
    kmr_watch_start(&sender.watch, ends[0], at_edge, NULL);
    assert_true(run_until(has_heard, c, PATIENCE_MS));
    assert_true(sender.watch.broken);
    kmr_watch_once(&sender.watch, ends[0], hear, b);
    assert_true(run_until(has_heard, b, PATIENCE_MS));
    run_for(5);
    assert_string_equal(heard, "acb");
    close(ends[0]);
}

static void stop(void *owner, void *word)
{
    take(owner, word);
    kmr_loop_stop();
}

static void nothing_after_a_stop(void **state)
{
    (void)state;
    kmr_loop_post(NULL, stop, g_strdup(a));
    kmr_loop_post(NULL, stop, g_strdup(b));
    kmr_loop_run();
    assert_string_equal(heard, "a");
    kmr_loop_run();
    assert_string_equal(heard, "ab");
}

static void again(void *unused)
{
    kmr_timer_start(&sender.timer, 0, again, unused);
}

static void on_signal(int number, void *word)
{
    assert_int_equal(number, SIGUSR1);
    hear(word);
}

static void letters_starve_nobody(void **state)
{
    (void)state;
    again(NULL);
    kmr_loop_on_signal(SIGUSR1, on_signal, a);
    raise(SIGUSR1);
    assert_true(run_until(has_heard, a, PATIENCE_MS));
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
    assert_true(run_until(all_counted, counters, PATIENCE_MS));
}

static uint64_t written;
static int write_error;

/* The text of each ticket is its number. */
static void on_written(const char *name, uint64_t ticket, int err, void *folder)
{
    char text[32];

    assert_true(ticket > written);
    written = ticket;
    write_error = err;
    kmr_file_read(text, sizeof(text), "%s/%s", (char *)folder, name);
    assert_true(err || strtoull(text, NULL, 10) >= ticket);
}

static bool is_written(void *ticket)
{
    return written == *(uint64_t *)ticket;
}

static void state_files(void **state)
{
    char folder[] = "/tmp/kmr-test-XXXXXX", text[32];
    struct kmr_statefile *files;
    struct rlimit before;
    uint64_t ticket = 0;

    (void)state;
    assert_int_equal(kmr_statefile_new(mkdtemp(folder), on_written, folder,
                                       &files),
                     0);
    for (int i = 1; i <= 500; i++) {
        snprintf(text, sizeof(text), "%d", i);
        ticket = kmr_statefile_write(files, "f", text);
    }
    assert_true(run_until(is_written, &ticket, PATIENCE_MS));
    assert_int_equal(write_error, 0);

    /* A write that ends half way is an error, and leaves the old text. */
    signal(SIGXFSZ, SIG_IGN);
    getrlimit(RLIMIT_FSIZE, &before);
    setrlimit(RLIMIT_FSIZE, &(struct rlimit){ 2, before.rlim_max });
    ticket = kmr_statefile_write(files, "f", "501");
    run_until(is_written, &ticket, PATIENCE_MS);
    setrlimit(RLIMIT_FSIZE, &before);
    assert_int_equal(write_error, -EFBIG);
    kmr_file_read(text, sizeof(text), "%s/f", folder);
    assert_string_equal(text, "500");

    kmr_statefile_write(files, "f", NULL);
    kmr_statefile_write(files, ".f.new", NULL);
    kmr_statefile_free(files); /* waits for both */
    assert_int_equal(rmdir(folder), 0);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(in_order, forget_words),
        cmocka_unit_test_setup(a_letter_closes_its_sender, forget_words),
        cmocka_unit_test_setup(letters_starve_nobody, forget_words),
        cmocka_unit_test_setup(nothing_after_a_stop, forget_words),
        cmocka_unit_test(from_threads),
        cmocka_unit_test(state_files),
    };

    alarm(600); /* a letter that is never taken must not hang the tests */
    return cmocka_run_group_tests(tests, NULL, NULL);
}
