/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Inspects images that QEMU's own tools made, and hostile ones. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>
#include <glib.h>

#include "storage/image.h"

#define SCAN_MS 60000u

static struct kmr_image image;
static char why[KMR_IMAGE_WHY_MAX];

/* Runs a script that can use `new`, `put` and `poke` on the image "i". */
static void run_script(const char *script)
{
    g_autofree char *all = g_strconcat(
        "set -e; new() { qemu-img create -q -f qcow2 \"$@\" i 64M; };"
        "put() { qemu-io -t unsafe -f qcow2 -c \"write -q $*\" i; };"
        "poke() { printf $2 | dd of=i bs=1 seek=$1 "
        "conv=notrunc status=none; };",
        script, NULL);

    assert_int_equal(system(all), 0);
}

static int inspect(const char *format, const char *script)
{
    unlink("i");
    run_script(script);
    return kmr_image_inspect("i", format, SCAN_MS, &image, why);
}

static void expect(const char *script, enum kmr_image_data data)
{
    if (inspect("qcow2", script) != 0 || image.data != data) {
        fail_msg("%s: %d, not %d; %s", script, image.data, data, why);
    }
    assert_int_equal(image.virtual_bytes, 64 << 20);
}

static void raw_images_are_searched_to_the_end(void **state)
{
    (void)state;
    assert_int_equal(inspect("raw", "truncate -s 1T i; chmod 600 i"), 0);
    assert_int_equal(image.data, KMR_IMAGE_EMPTY);
    assert_int_equal(image.virtual_bytes, UINT64_C(1) << 40);
    assert_true(image.allocated_bytes < 1 << 20);
    assert_int_equal(inspect("raw", "poke 1T x"), 0);
    assert_int_equal(image.data, KMR_IMAGE_DATA);
    /* A guest can write a qcow2 header to its raw disk. */
    assert_int_equal(inspect("raw", "new"), 0);
    assert_int_equal(image.data, KMR_IMAGE_DATA);
}

static void each_qcow2_layout_is_understood(void **state)
{
    static const char *const layouts[] = {
        "compat=1.1",      "compat=0.10",    "cluster_size=512",
        "cluster_size=2M", "extended_l2=on", "preallocation=metadata",
    };

    (void)state;
    run_script("yes | head -c 64k >base; truncate -s 64M base");
    for (size_t i = 0; i < G_N_ELEMENTS(layouts); i++) {
        setenv("O", layouts[i], 1);
        expect("new -o $O", KMR_IMAGE_EMPTY);
        expect("new -o $O; put -P 0 1M 1M", KMR_IMAGE_EMPTY);
        expect("new -o $O; put -P 0 0 1M; put 67108863 1", KMR_IMAGE_DATA);
    }
    expect("new; put 0 1M; put -z 0 1M", KMR_IMAGE_EMPTY);
    expect("new; put -c 1M 64k", KMR_IMAGE_DATA);
    expect("new; put 0 1M; qemu-img snapshot -c s i; put -z 0 1M",
           KMR_IMAGE_DATA);
    assert_false(image.has_backing);
    expect("new -F raw -b base", KMR_IMAGE_EMPTY);
    assert_true(image.has_backing);
    expect("new -F raw -b base; put -z 0 64k", KMR_IMAGE_DATA);
    expect("new -F raw -b base -o extended_l2=on; put -z 0 2k", KMR_IMAGE_DATA);
}

/* Reading this image with `qemu-io -r` copies the payload into the victim. */
static void a_backing_name_is_not_followed(void **state)
{
    (void)state;
    expect("echo original >victim; yes | head -c 1M >payload;"
           "qemu-img create -q -f qcow2 -o data_file=dummy mid 1M;"
           "qemu-img rebase -u -F raw -b $PWD/payload mid;"
           "new -u -F raw -b 'json:{\"driver\":\"raw\",\"read-only\":false,"
           "\"file\":{\"driver\":\"copy-on-read\",\"file\":{"
           "\"driver\":\"qcow2\","
           "\"file\":{\"driver\":\"file\",\"filename\":\"mid\"},"
           "\"data-file\":{\"driver\":\"file\",\"filename\":\"victim\"}}}}'",
           KMR_IMAGE_EMPTY);
    run_script("grep -q original victim");
}

static void bad_images_are_refused(void **state)
{
    /* These are the offsets of the version, cluster size, disk size, L1 size,
     * L1 offset, features and first L1 entry. */
    static const char *const fields[] = { "7",  "23", "24",    "36",
                                          "40", "72", "196610" };

    (void)state;
    assert_int_equal(inspect("qcow2", "new -o data_file=dummy"), -ENOTSUP);
    assert_non_null(strstr(why, "external data file"));
    assert_int_equal(inspect("vmdk", "new"), -ENOTSUP);
    assert_int_equal(inspect("qcow2", "truncate -s 1M i"), -EBADMSG);
    assert_int_equal(inspect("qcow2", "new; truncate -s 1k i"), -EBADMSG);
    assert_int_equal(inspect("raw", "mkfifo i"), -ESPIPE);
    for (size_t i = 0; i < G_N_ELEMENTS(fields); i++) {
        setenv("AT", fields[i], 1);
        assert_int_equal(inspect("qcow2", "new; poke $AT z"), -EBADMSG);
    }
}

/* All L1 entries name the same table, so the search would read 256 GiB. */
static void an_endless_search_gives_no_answer(void **state)
{
    const uint64_t entry = GUINT64_TO_BE(16 << 20);
    FILE *file;

    (void)state;
    run_script(
        "rm -f i; new -o cluster_size=2M; truncate -s 18M i; poke 37 '\\2'");
    file = fopen("i", "r+");
    assert_non_null(file);
    fseek(file, 6 << 20, SEEK_SET);
    for (unsigned i = 0; i < 1u << 17; i++) {
        fwrite(&entry, sizeof(entry), 1, file);
    }
    fclose(file);
    assert_int_equal(kmr_image_inspect("i", "qcow2", 50, &image, why), 0);
    assert_int_equal(image.data, KMR_IMAGE_UNKNOWN);
}

static void a_writer_is_noticed(void **state)
{
    FILE *writer;

    (void)state;
    expect("new", KMR_IMAGE_EMPTY);
    assert_false(image.in_use);
    writer = popen("qemu-io -f qcow2 i >/dev/null", "w");
    for (unsigned i = 0; i < 3000 && !image.in_use; i++) {
        usleep(10000);
        assert_int_equal(kmr_image_inspect("i", "qcow2", 0, &image, why), 0);
    }
    pclose(writer);
    assert_true(image.in_use);
}

static void only_trusted_links_are_followed(void **state)
{
    (void)state;
    assert_int_equal(inspect("raw", "echo >f; ln -s $PWD d; ln -s d/f i"), 0);
    assert_int_equal(inspect("raw", "ln -s i i"), -ELOOP);
    if (geteuid() == 0) {
        assert_int_equal(inspect("raw", "ln -s f i; chown -h 1 i"), -ELOOP);
        assert_int_equal(inspect("raw", "ln -s d/f i; chown -h 1 d"), -ELOOP);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(raw_images_are_searched_to_the_end),
        cmocka_unit_test(each_qcow2_layout_is_understood),
        cmocka_unit_test(a_backing_name_is_not_followed),
        cmocka_unit_test(bad_images_are_refused),
        cmocka_unit_test(an_endless_search_gives_no_answer),
        cmocka_unit_test(a_writer_is_noticed),
        cmocka_unit_test(only_trusted_links_are_followed),
    };
    g_autofree char *tool = g_find_program_in_path("qemu-img");
    char directory[] = "/tmp/kemari-image-XXXXXX";
    g_autofree char *remove = NULL;
    int failed;

    if (!tool) {
        puts("no qemu-img");
        return 77;
    }
    if (!mkdtemp(directory) || chdir(directory) < 0) {
        return 1;
    }
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    remove = g_strconcat("rm -r ", directory, NULL);
    return system(remove) != 0 || failed;
}
