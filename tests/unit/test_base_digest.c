/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests which images get a hashing child. A script stands in for kemarictl. */
#include <glib.h>
#include <glib/gstdio.h>

#include "common/child.h"
#include "daemon/base_digest.h"
#include "fast_clock.h"
#include "loop_help.h"

#define SPEED 50u
#define WAIT_MS 900000u
#define CROWD 6u /* That is more than can be hashed at once. */
#define SMALL_STAMP 100u

/* The operands are "digest", the path and the stamp. */
static const char script[] = "#!/bin/sh\n"
                             "[ $2 = small ] || exec sleep 600\n"
                             "echo content\n";

static struct kmr_daemon context;

static int set_up(void **)
{
    kmr_base_digest_start(&context);
    return 0;
}

static bool has_no_children(void *)
{
    return kmr_child_count() == 0;
}

static int tear_down(void **)
{
    kmr_base_digest_stop(&context);
    return run_until(has_no_children, nullptr, WAIT_MS) ? 0 : -1;
}

/* A delay must not count as a failure, or the image would go uncompared. */
static void ask_for_crowd(void)
{
    for (uint64_t stamp = 1; stamp <= CROWD; stamp++) {
        assert_null(kmr_base_digest_get(&context, "hung", stamp));
    }
}

static bool small_image_is_hashed(void *)
{
    return g_strcmp0(kmr_base_digest_get(&context, "small", SMALL_STAMP),
                     "content") == 0;
}

static void test_obsolete_children_end(void **)
{
    ask_for_crowd();
    assert_true(run_until(has_no_children, nullptr, WAIT_MS));
    assert_true(run_until(small_image_is_hashed, nullptr, WAIT_MS));
}

static bool is_hashed_beside_crowd(void *)
{
    ask_for_crowd();
    return small_image_is_hashed(nullptr);
}

static void test_hung_children_give_way(void **)
{
    assert_true(run_until(is_hashed_beside_crowd, nullptr, WAIT_MS));
}

static bool lone_child_has_ended(void *)
{
    bool has_ended = kmr_child_count() == 0;

    assert_null(kmr_base_digest_get(&context, "hung", 1));
    return has_ended;
}

/* It may have read for hours before an outage of its storage. */
static void test_hung_child_stays_while_no_image_waits(void **)
{
    assert_null(kmr_base_digest_get(&context, "hung", 1));
    assert_false(run_until(lone_child_has_ended, nullptr, 45000));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_obsolete_children_end),
        TEST(test_hung_children_give_way),
        TEST(test_hung_child_stays_while_no_image_waits),
    };
    g_autofree char *directory = g_dir_make_tmp("kemari-XXXXXX", nullptr);
    g_autofree char *program = g_strconcat(directory, "/kemarictl", nullptr);
    g_autofree char *path = g_strconcat(directory, ":/usr/bin:/bin", nullptr);
    int failed;

    g_file_set_contents_full(program, script, -1, G_FILE_SET_CONTENTS_NONE,
                             0755, nullptr);
    g_setenv("PATH", path, true);
    clock_speed = SPEED;
    failed = cmocka_run_group_tests(tests, nullptr, nullptr);
    g_unlink(program);
    g_rmdir(directory);
    return failed;
}
