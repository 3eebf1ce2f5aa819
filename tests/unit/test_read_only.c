/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the stamps of read-only images, and the rules that compare them. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>
#include <glib/gstdio.h>

#include "daemon/read_only_compare.h"
#include "storage/imagewatch.h"
#include "storage/stamp_poll.h"
#include "loop_help.h"

#define EQUAL KMR_READ_ONLY_EQUAL
#define PENDING KMR_READ_ONLY_PENDING
#define DIFFERENT KMR_READ_ONLY_DIFFERENT

/* One node's image. JSON's quotes are written as apostrophes. */
#define GUESTS "{'stamp': '1', 'digest': 'old'}"
#define GUESTS_BASE "{'stamp': '1', 'digest': 'old', 'base': true}"
#define COPY "{'stamp': '2', 'digest': 'old'}"
#define UPDATED "{'stamp': '3', 'digest': 'new'}"
#define UNHASHED "{'stamp': '4'}"
#define MISSING "{'error': 'No such file'}"
#define UNREPORTED "null"

static json_t *list_of(const char *image)
{
    g_autofree char *text = g_strdelimit(g_strdup(image), "'", '"');

    return json_pack("{s:o*}", "/image", json_loads(text, 0, NULL));
}

static json_t *reference_of(const char *image)
{
    return json_pack("{s:s, s:o}", "node", "node1", "images", list_of(image));
}

static struct kmr_read_only_verdict standby(const char *guests,
                                            const char *ours)
{
    json_auto_t *reference = reference_of(guests);
    json_auto_t *images = list_of(ours);

    return kmr_read_only_compare_for_standby(reference, "node2", images);
}

/* The guest last ran on node1, which is offline if `node1` is NULL. */
static enum kmr_read_only boot(const char *guests, const char *node,
                               const char *node1, const char *node2)
{
    json_auto_t *reference = reference_of(guests);
    json_auto_t *nodes =
        json_pack("{s:o*, s:o}", "node1", node1 ? list_of(node1) : NULL,
                  "node2", list_of(node2));

    return kmr_read_only_compare_for_boot(reference, node, nodes).state;
}

static void standby_needs_the_guests_content(void **state)
{
    (void)state;
    assert_int_equal(standby(GUESTS, COPY).state, EQUAL);
    assert_int_equal(standby(GUESTS, UNHASHED).state, PENDING);
    assert_int_equal(standby(GUESTS, UNREPORTED).state, PENDING);
    assert_int_equal(standby(UNHASHED, COPY).state, PENDING);
    assert_int_equal(standby(GUESTS, MISSING).state, DIFFERENT);
    assert_int_equal(standby(GUESTS, UPDATED).state, DIFFERENT);
    assert_string_equal(
        standby(GUESTS, UPDATED).text,
        "/image on node2 differs from the guest's image on node1");
}

static void standby_does_not_wait_in_vain(void **state)
{
    (void)state;
    assert_int_equal(standby(UNHASHED, UNHASHED).state, EQUAL);
    assert_int_equal(standby("{'stamp': '1', 'error': 'EIO'}", COPY).state,
                     EQUAL);
}

static void boot_needs_the_last_content(void **state)
{
    (void)state;
    assert_int_equal(boot(GUESTS, "node2", NULL, COPY), EQUAL);
    assert_int_equal(boot(GUESTS, "node2", NULL, UNHASHED), PENDING);
    assert_int_equal(boot(GUESTS, "node2", NULL, UPDATED), DIFFERENT);
    assert_int_equal(boot(GUESTS, "node2", GUESTS, UPDATED), DIFFERENT);
    assert_int_equal(boot(GUESTS, "node2", GUESTS, MISSING), EQUAL);
    assert_int_equal(boot(UNHASHED, "node2", NULL, UPDATED), EQUAL);
}

static void last_node_may_update_a_disk(void **state)
{
    (void)state;
    assert_int_equal(boot(GUESTS, "node1", UNHASHED, COPY), EQUAL);
    assert_int_equal(boot(GUESTS, "node2", UPDATED, UPDATED), EQUAL);
}

/* The guest last ran on node1, which is offline. node2 is to boot it. */
static enum kmr_read_only boot_with_third(const char *guests, const char *node2,
                                          const char *node3)
{
    json_auto_t *reference = reference_of(guests);
    json_auto_t *nodes = json_pack("{s:o, s:o}", "node2", list_of(node2),
                                   "node3", list_of(node3));

    return kmr_read_only_compare_for_boot(reference, "node2", nodes).state;
}

static void survivors_may_agree_on_an_update(void **state)
{
    (void)state;
    assert_int_equal(boot_with_third(GUESTS, UPDATED, UPDATED), EQUAL);
    assert_int_equal(boot_with_third(GUESTS, UNHASHED, UNHASHED), EQUAL);
    assert_int_equal(boot_with_third(GUESTS, UPDATED, COPY), DIFFERENT);
    assert_int_equal(boot_with_third(GUESTS, UPDATED, MISSING), DIFFERENT);
    assert_int_equal(boot_with_third(GUESTS, UPDATED, UNREPORTED), DIFFERENT);
    assert_int_equal(boot_with_third(GUESTS_BASE, UPDATED, UPDATED), DIFFERENT);
}

static void base_is_updated_on_all_nodes(void **state)
{
    (void)state;
    assert_int_equal(boot(GUESTS_BASE, "node1", UPDATED, COPY), DIFFERENT);
    assert_int_equal(boot(GUESTS_BASE, "node2", UPDATED, COPY), EQUAL);
    assert_int_equal(boot(GUESTS_BASE, "node1", UPDATED, UNREPORTED),
                     DIFFERENT);
    assert_int_equal(boot(GUESTS_BASE, "node1", UPDATED, UPDATED), EQUAL);
    assert_int_equal(boot(GUESTS_BASE, "node1", UPDATED, MISSING), EQUAL);
}

static struct kmr_stamped examine(struct kmr_stamp_poll *poll)
{
    kmr_stamp_poll_next(poll);
    assert_true(kmr_stamp_poll_wait(poll, 60000));
    return kmr_stamp_poll_results(poll)[0];
}

/* This process stands for the QEMU. */
static void open_file_counts(void **state)
{
    g_autofree char *directory = g_dir_make_tmp("kemari-XXXXXX", NULL);
    g_autofree char *path = g_build_filename(directory, "image", NULL);
    const char *const paths[] = { path, NULL };
    struct kmr_stamp_poll *by_path = kmr_stamp_poll_new(paths, 0, 0);
    struct kmr_stamp_poll *in_use = kmr_stamp_poll_new(paths, getpid(), 0);
    g_autofree char *content = NULL;
    struct kmr_stamped found;
    uint64_t stamp;
    int fd;

    (void)state;
    assert_int_equal(examine(by_path).err, -ENOENT);
    assert_true(g_file_set_contents(path, "old", -1, NULL));
    fd = open(path, O_RDWR | O_CLOEXEC);
    assert_false(examine(by_path).settled);
    assert_true(examine(by_path).settled);
    stamp = examine(by_path).stamp;

    /* This renames a new file over the open one, as rsync does. */
    assert_true(g_file_set_contents(path, "new", -1, NULL));
    assert_int_not_equal(examine(by_path).stamp, stamp);
    found = examine(in_use);
    assert_int_equal(found.stamp, stamp);
    assert_true(g_file_get_contents(found.elsewhere, &content, NULL, NULL));
    assert_string_equal(content, "old");

    assert_int_equal(write(fd, "longer", 6), 6);
    found = examine(in_use);
    assert_int_not_equal(found.stamp, stamp);
    close(fd);
    assert_int_equal(examine(in_use).stamp, found.stamp);

    kmr_stamp_poll_free(by_path);
    kmr_stamp_poll_free(in_use);
    g_unlink(path);
    g_rmdir(directory);
}

static void open_file_counts_after_its_link_has_changed(void **state)
{
    g_autofree char *directory = g_dir_make_tmp("kemari-XXXXXX", NULL);
    g_autofree char *old = g_build_filename(directory, "old", NULL);
    g_autofree char *path = g_build_filename(directory, "latest", NULL);
    const char *const paths[] = { path, NULL };
    struct kmr_stamp_poll *poll;
    uint64_t stamp;
    int fd;

    (void)state;
    assert_true(g_file_set_contents(old, "old", -1, NULL));
    assert_int_equal(symlink(old, path), 0);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    stamp = kmr_imagewatch_stat(path).stamp;
    assert_int_equal(g_unlink(path), 0);
    assert_true(g_file_set_contents(path, "new", -1, NULL));

    poll = kmr_stamp_poll_new(paths, getpid(), 0);
    kmr_stamp_poll_add_known(poll, 0, stamp);
    assert_int_equal(examine(poll).stamp, stamp);

    kmr_stamp_poll_free(poll);
    close(fd);
    g_unlink(old);
    g_unlink(path);
    g_rmdir(directory);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(standby_needs_the_guests_content),
        cmocka_unit_test(standby_does_not_wait_in_vain),
        cmocka_unit_test(boot_needs_the_last_content),
        cmocka_unit_test(last_node_may_update_a_disk),
        cmocka_unit_test(survivors_may_agree_on_an_update),
        cmocka_unit_test(base_is_updated_on_all_nodes),
        cmocka_unit_test(open_file_counts),
        cmocka_unit_test(open_file_counts_after_its_link_has_changed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
