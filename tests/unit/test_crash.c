/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests that the crash handler runs after a stack overflow, in any thread. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "common/crash.h"
#include "common/loop.h"

#define HANDLED 42

static void on_crash([[maybe_unused]] int signal_number)
{
    _exit(HANDLED);
}

/* NOLINTNEXTLINE(misc-no-recursion): The overflow is the subject. */
static void descend(const volatile char *above)
{
    volatile char frame[1024];

    frame[0] = above[0];
    if (frame[0] == 0) {
        descend(frame);
    }
    frame[1] = 0; /* This prevents a tail call. */
}

static void *overflow([[maybe_unused]] void *data)
{
    descend("");
    return nullptr;
}

static void expect_handler(bool in_thread)
{
    pid_t child = fork();
    int status;

    if (child == 0) {
        setrlimit(RLIMIT_CORE, &(struct rlimit){});
        setrlimit(RLIMIT_STACK, &(struct rlimit){ 1u << 20, 1u << 20 });
        kmr_crash_set_handler(on_crash);
        if (in_thread && kmr_loop_thread(overflow, nullptr) == 0) {
            pause();
        } else if (!in_thread) {
            overflow(nullptr);
        }
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), HANDLED);
}

static void test_main_thread([[maybe_unused]] void **state)
{
    expect_handler(false);
}

static void test_other_thread([[maybe_unused]] void **state)
{
    expect_handler(true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_main_thread),
        cmocka_unit_test(test_other_thread),
    };

    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
