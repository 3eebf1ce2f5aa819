/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests how a stream's TLS key is written to a domain's private directory. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "hypervisor/streamkey.h"

static char top[] = "/tmp/kemari-streamkey-XXXXXX";
static const uint8_t key[KMR_STREAMKEY_BYTES] = { 0x4b, 0xff };
static const char line[] = "kemari:4bff000000000000000000000000000000000000"
                           "000000000000000000000000\n";

static int find_and_write(const char *run_dir, const char *domain,
                          const uint8_t *secret, char *ret_dir, size_t size)
{
    int err = kmr_streamkey_find_dir(run_dir, domain, ret_dir, size);

    return err ? err : kmr_streamkey_write(ret_dir, secret);
}

static void write_status_file(const char *content)
{
    char path[128];
    FILE *file;

    snprintf(path, sizeof(path), "%s/vm0.xml", top);
    file = fopen(path, "w");
    assert_non_null(file);
    assert_true(fputs(content, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

static void assert_key(const char *path)
{
    char text[128] = "";
    struct stat info;
    FILE *file = fopen(path, "r");

    assert_non_null(file);
    assert_int_equal(fread(text, 1, sizeof(text), file), strlen(line));
    assert_string_equal(text, line);
    assert_int_equal(fstat(fileno(file), &info), 0);
    assert_int_equal(info.st_mode & 0777, 0400);
    fclose(file);
}

static void written(void **state)
{
    char status_xml[256], dir[128], path[160], victim[160];
    FILE *file;

    (void)state;
    snprintf(status_xml, sizeof(status_xml),
             "<domstatus state='paused' pid='7'><taint flag='x'/>"
             "<libDir path='%s'/></domstatus>",
             top);
    write_status_file(status_xml);
    assert_int_equal(find_and_write(top, "vm0", key, dir, sizeof(dir)), 0);
    assert_string_equal(dir, top);
    snprintf(path, sizeof(path), "%s/keys.psk", top);
    assert_key(path);

    /* The next key must not be written through a link that QEMU has planted. */
    snprintf(victim, sizeof(victim), "%s/victim", top);
    file = fopen(victim, "w");
    assert_non_null(file);
    fclose(file);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(symlink(victim, path), 0);
    assert_int_equal(find_and_write(top, "vm0", key, dir, sizeof(dir)), 0);
    assert_key(path);
    file = fopen(victim, "r");
    assert_non_null(file);
    assert_int_equal(fgetc(file), EOF);
    fclose(file);
    assert_int_equal(unlink(victim), 0);
    assert_int_equal(unlink(path), 0);
}

static void refused(void **state)
{
    static const struct {
        const char *status_xml;
        int err;
    } cases[] = {
        { "<domstatus", -EBADMSG },
        { "<domstatus/>", -EBADMSG },
        { "<domstatus><libDir path='here'/></domstatus>", -EBADMSG },
        { "<domstatus><libDir path='/nonexistent'/></domstatus>", -ENOENT },
    };
    char dir[128];

    (void)state;
    assert_int_equal(find_and_write(top, "vm1", key, dir, sizeof(dir)),
                     -ENOENT);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        write_status_file(cases[i].status_xml);
        assert_int_equal(find_and_write(top, "vm0", key, dir, sizeof(dir)),
                         cases[i].err);
    }
}

static int setup(void **state)
{
    (void)state;
    return mkdtemp(top) ? 0 : -1;
}

static int teardown(void **state)
{
    char path[128];

    (void)state;
    snprintf(path, sizeof(path), "%s/vm0.xml", top);
    unlink(path);
    return rmdir(top);
}

static void short_write(void **state)
{
    char text[256], dir[128];
    struct rlimit old;
    int err;

    (void)state;
    snprintf(text, sizeof(text), "<domstatus><libDir path='%s'/></domstatus>",
             top);
    write_status_file(text);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &old), 0);
    setrlimit(RLIMIT_FSIZE, &(struct rlimit){ 8, old.rlim_max });
    err = find_and_write(top, "vm0", key, dir, sizeof(dir));
    setrlimit(RLIMIT_FSIZE, &old);
    snprintf(text, sizeof(text), "%s/keys.psk", top);
    unlink(text);
    assert_int_equal(err, -EIO);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(written),
        cmocka_unit_test(refused),
        cmocka_unit_test(short_write),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
