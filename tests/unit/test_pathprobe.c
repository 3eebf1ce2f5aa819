/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests what a probe concludes from a bad sector and from block statistics. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include <glib.h>

#include "common/file.h"
#include "storage/pathprobe.h"
#include "loop_help.h"

#define IMAGE_BYTES (1 << 20)
#define TIMEOUT_MS 60000

/*
 * This is /sys/block/dm-1/stat of Linux 6.1.0-61-amd64, without its padding.
 * The device below that linear volume was suspended, three writes were
 * submitted a second apart, and the device was resumed.
 */
static const char *const hung[] = {
    "0 0 0 0 2 0 16 4 1 1028 4 0 0 0 0 0 0\n",
    "0 0 0 0 3 0 24 4 2 2076 4 0 0 0 0 0 0\n",
    "0 0 0 0 4 0 32 4 3 3136 4 0 0 0 0 0 0\n",
};
static const char resumed[] = "0 0 0 0 4 0 32 6372 0 3180 6372 0 0 0 0 0 0\n";

/* A slow loop device has written the first of several writes with FUA. */
static const char *const slow[] = {
    "735 0 174190 166100 13 0 42 56116 6 27180 223555 0 0 0 0 9 1338\n",
    "735 0 174190 166100 13 0 50 56116 6 28252 223555 0 0 0 0 9 1338\n",
};

static const char *stat_text;
static off_t readable_from;
static char image[] = "/var/tmp/kemari-probe-XXXXXX";

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker chooses the names. */
ssize_t __wrap_kmr_file_read(char *ret_text, size_t size, const char *format,
                             ...);
ssize_t __wrap_pread(int fd, void *data, size_t size, off_t offset);

ssize_t __wrap_kmr_file_read(char *ret_text, size_t size,
                             const char *format G_GNUC_UNUSED, ...)
{
    return (ssize_t)g_strlcpy(ret_text, stat_text, size);
}

ssize_t __wrap_pread(int fd G_GNUC_UNUSED, void *data G_GNUC_UNUSED,
                     size_t size, off_t offset)
{
    errno = EIO;
    return offset < readable_from ? -1 : (ssize_t)size;
}
/* NOLINTEND(bugprone-reserved-identifier) */

static void ignore(void *user G_GNUC_UNUSED)
{
}

static bool has_verdict(void *probe)
{
    return kmr_pathprobe_poll(probe, 1) ||
           kmr_pathprobe_state(probe) == KMR_PATHPROBE_FAILS;
}

static struct kmr_pathprobe *probe_image(off_t first_readable)
{
    static struct kmr_pathprobe_listener listener = { .done = ignore };
    struct kmr_pathprobe *probe = kmr_pathprobe_new(image, false, &listener);

    readable_from = first_readable;
    assert_true(run_until(has_verdict, probe, TIMEOUT_MS));
    return probe;
}

static void test_submitted_writes_are_no_progress(void **state G_GNUC_UNUSED)
{
    struct kmr_pathprobe *probe = probe_image(0);

    for (size_t i = 0; i < G_N_ELEMENTS(hung); i++) {
        stat_text = hung[i];
        assert_int_equal(kmr_pathprobe_progress_ms(probe), 0);
    }
    stat_text = resumed;
    assert_int_not_equal(kmr_pathprobe_progress_ms(probe), 0);
    kmr_pathprobe_free(probe);
}

static void test_data_before_its_flush_is_progress(void **state G_GNUC_UNUSED)
{
    struct kmr_pathprobe *probe = probe_image(0);

    stat_text = slow[0];
    assert_int_equal(kmr_pathprobe_progress_ms(probe), 0);
    stat_text = slow[1];
    assert_int_not_equal(kmr_pathprobe_progress_ms(probe), 0);
    kmr_pathprobe_free(probe);
}

static void test_bad_first_sector_is_no_failed_path(void **state G_GNUC_UNUSED)
{
    struct kmr_pathprobe *probe = probe_image(512);

    assert_int_equal(kmr_pathprobe_state(probe), KMR_PATHPROBE_WORKS);
    kmr_pathprobe_free(probe);
    probe = probe_image(IMAGE_BYTES);
    assert_int_equal(kmr_pathprobe_state(probe), KMR_PATHPROBE_FAILS);
    kmr_pathprobe_free(probe);
}

static int setup(void **state G_GNUC_UNUSED)
{
    g_autofree char *data = g_strnfill(IMAGE_BYTES, 'x');
    int fd = mkstemp(image);

    if (fd < 0 || write(fd, data, IMAGE_BYTES) != IMAGE_BYTES) {
        return -1;
    }
    close(fd);
    return 0;
}

static int teardown(void **state G_GNUC_UNUSED)
{
    return unlink(image);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_submitted_writes_are_no_progress),
        cmocka_unit_test(test_data_before_its_flush_is_progress),
        cmocka_unit_test(test_bad_first_sector_is_no_failed_path),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
