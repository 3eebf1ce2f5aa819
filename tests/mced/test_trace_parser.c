/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests kemari-mced's parser for ftrace ring buffer pages. Pages from a real
 * kernel must parse as they do with libtraceevent's kbuffer. Truncated and
 * corrupt pages must be handled safely.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <kbuffer.h>

#include "mce-monitor/decode.h"
#include "mce-monitor/trace_parser.h"
#include "mce-monitor/replay.h"
#include "mce-monitor/ring_page.h"

#define PAGE 4096
#define RECORDED TESTS "/mced/recorded/6.1"
#define NEWER TESTS "/mced/formats/6.12"

static const struct kmr_ring_page_layout layout = { 8, 8, 16, PAGE };
static const char *const recordings[] = {
    RECORDED "/a/cpu0.raw",
    RECORDED "/a/cpu1.raw",
    RECORDED "/b/cpu0.raw",
    RECORDED "/b/cpu1.raw",
};
#define RECORDINGS (sizeof(recordings) / sizeof(recordings[0]))

static uint8_t page[PAGE + 64];
static char lines[65536];

static void load(const char *path)
{
    FILE *file = fopen(path, "re");

    assert_non_null(file);
    memset(page, 0, sizeof(page));
    assert_int_equal(fread(page, 1, PAGE, file), PAGE);
    fclose(file);
}

static void put(size_t at, uint64_t number, size_t size)
{
    memcpy(page + at, &number, size);
}

/*
 * Asserts that kbuffer finds the same records in `page`. Returns their count.
 */
static unsigned compare(void)
{
    struct kbuffer *kbuf =
        kbuffer_alloc(KBUFFER_LSIZE_8, KBUFFER_ENDIAN_LITTLE);
    unsigned long long time;
    struct kmr_ring_page ours;
    const uint8_t *record;
    unsigned count = 0;
    uint64_t time_ns;
    uint8_t *theirs;
    size_t size;

    assert_non_null(kbuf);
    assert_int_equal(kbuffer_load_subbuffer(kbuf, page), 0);
    assert_true(kmr_ring_page_open(&ours, &layout, page, PAGE));
    for (theirs = kbuffer_read_event(kbuf, &time); theirs;
         theirs = kbuffer_next_event(kbuf, &time)) {
        assert_true(kmr_ring_page_next(&ours, &record, &size, &time_ns));
        assert_ptr_equal(record, theirs);
        assert_int_equal(size, kbuffer_event_size(kbuf));
        assert_int_equal(time_ns, time);
        count++;
    }
    assert_false(kmr_ring_page_next(&ours, &record, &size, &time_ns));
    assert_false(ours.broken);
    kbuffer_free(kbuf);
    return count;
}

static void test_matches_kbuffer(void **state)
{
    unsigned count = 0;

    (void)state;
    for (size_t i = 0; i < RECORDINGS; i++) {
        load(recordings[i]);
        count += compare();
    }
    assert_int_equal(count, 17);
}

/* Covers entry types that the recordings lack, such as discarded records. */
static void test_synthetic_entries(void **state)
{
    struct kmr_ring_page ours;
    const uint8_t *record;
    unsigned count = 0;
    uint64_t time_ns;
    size_t at = 16, size;

    (void)state;
    memset(page, 0, sizeof(page));
    put(0, UINT64_C(5000000000), 8);
    put(at, 2 | 100 << 5, 4); /* 8 bytes, 100 ns later */
    at += 12;
    put(at, 30 | UINT64_C(7) << 5, 4); /* time extension: 7 + (3 << 27) ns */
    put(at + 4, 3, 4);
    at += 8;
    put(at, 0 | 50 << 5, 4); /* explicit length: 4 + 16 bytes */
    put(at + 4, 20, 4);
    at += 4 + 20;
    put(at, 29 | 1 << 5, 4); /* discarded record: 12 bytes */
    put(at + 4, 12, 4);
    at += 16;
    put(at, 1 | 9 << 5, 4);
    at += 8;
    /* absolute time: 11 + (60 << 27) ns */
    put(at, 31 | UINT64_C(11) << 5, 4);
    put(at + 4, 60, 4);
    at += 8;
    put(at, 1 | 1 << 5, 4);
    at += 8;
    put(8, at - 16, 8);
    assert_int_equal(compare(), 4);
    /* kbuffer finds records in trailing padding, so it is not compared here. */
    put(at, 29, 4);
    put(8, at - 16 + 40, 8);
    assert_true(kmr_ring_page_open(&ours, &layout, page, PAGE));
    while (kmr_ring_page_next(&ours, &record, &size, &time_ns)) {
        count++;
    }
    assert_int_equal(count, 4);
    assert_false(ours.broken);
}

static void on_line(const struct kmr_hw_record *record, void *user)
{
    size_t used = strlen(lines);

    (void)user;
    if (record->broken) {
        snprintf(lines + used, sizeof(lines) - used, "broken ");
        used = strlen(lines);
    }
    kmr_hw_record_print(record, lines + used, sizeof(lines) - used - 2);
    strcat(lines, "\n");
}

static struct kmr_trace_parser *open_parser(const char *dir)
{
    struct kmr_trace_parser *parser;
    char events[512];

    snprintf(events, sizeof(events), "%s/events", dir);
    assert_int_equal(kmr_trace_parser_new(events, &parser), 0);
    lines[0] = '\0';
    return parser;
}

static void assert_line(const char *line)
{
    if (!strstr(lines, line)) {
        fail_msg("'%s' is not in\n%s", line, lines);
    }
}

/* Checks the field values in pages that Linux 6.1 has written. */
static void test_linux_6_1(void **state)
{
    struct kmr_trace_parser *parser = open_parser(RECORDED);

    (void)state;
    assert_null(kmr_trace_parser_error(parser, KMR_HW_MCE));
    for (size_t i = 0; i < 2; i++) {
        load(recordings[i]);
        kmr_trace_parser_read(parser, page, PAGE, on_line, NULL);
    }
    assert_line(
        "44.714338 ras:mc_event error_type=0x0 error_count=0x3 "
        "mc_index=0x0 top_layer=0x0 middle_layer=0x1 "
        "lower_layer=0xffffffffffffffff address=0x1234040 grain_bits=0x3 "
        "syndrome=0x5a label=FAKE_DIMM_1\n");
    assert_line("46.010285 ras:memory_failure_event pfn=0xf0ae type=0xd "
                "result=0x3\n");
    assert_line("block:block_rq_error dev=0x800000 sector=0x60 nr_sector=0x8 "
                "error=0xffffffffffffffc3 rwbs=RS\n");
    assert_line("block:block_bio_complete dev=0xfd00000 sector=0x0 "
                "nr_sector=0x20 error=0xfffffffffffffffb rwbs=RA\n");
    assert_line("57.640551 ras:aer_event status=0x1000 severity=0x0 "
                "tlp_header_valid=0x1 dev_name=0000:03:00.0\n");
    assert_line("58.199235 mce:mce_record mcgcap=0x100010a mcgstatus=0x5 "
                "status=0xbd00000000000174 addr=0x3f000000 misc=0x8c ");
    assert_int_equal(kmr_trace_parser_stats(parser)->records, 10);
    assert_int_equal(kmr_trace_parser_stats(parser)->broken, 0);
    kmr_trace_parser_free(parser);
}

/* Linux 6.12 has other offsets and event IDs, and the new field ppin. */
static void test_linux_6_12(void **state)
{
    struct kmr_trace_parser *parser = open_parser(NEWER);
    unsigned at, size;
    bool dynamic;

    (void)state;
    assert_non_null(
        kmr_trace_parser_error(parser, KMR_HW_BIO)); /* no format file */
    assert_null(kmr_trace_parser_error(parser, KMR_HW_RQ));
    assert_true(kmr_trace_parser_locate(parser, KMR_HW_MCE, "cpu", &at, &size,
                                        &dynamic));
    assert_int_equal(at, 96);
    memset(page, 0, sizeof(page));
    put(0, UINT64_C(7000000000), 8);
    put(16, 0, 4);
    put(20, 4 + 120, 4);
    put(24, 113, 2);                     /* mce_record */
    put(24 + 24, 0xbd000000000000c0, 8); /* status */
    put(24 + 80, 0x1122334455667788, 8); /* ppin */
    put(24 + 96, 5, 4);                  /* cpu */
    put(24 + 113, 7, 1);                 /* bank */
    put(24 + 116, 0xabcd, 4);            /* microcode */
    put(8, 8 + 120, 8);
    kmr_trace_parser_read(parser, page, PAGE, on_line, NULL);
    assert_line("7.000000 mce:mce_record ");
    assert_line("status=0xbd000000000000c0");
    assert_line("ppin=0x1122334455667788");
    assert_line(" cpu=0x5 ");
    assert_line(" bank=0x7 ");
    assert_line("microcode=0xabcd");
    kmr_trace_parser_free(parser);
}

static void on_decode(const struct kmr_hw_record *record, void *user)
{
    struct kmr_hw_finding finding;
    uint64_t *unknown = user;
    char text[256];

    kmr_hw_decode(record, &finding);
    kmr_hw_name(record, &finding, text, sizeof(text));
    kmr_hw_detail(record, text, sizeof(text));
    *unknown += finding.class == KMR_HW_UNKNOWN;
}

static void test_truncation(void **state)
{
    struct kmr_trace_parser *parser = open_parser(RECORDED);
    uint64_t unknown = 0;

    (void)state;
    /* This mce_record has only 60 of its 120 bytes. */
    memset(page, 0, sizeof(page));
    put(16, 15, 4);
    put(20, 113, 2);
    put(8, 64, 8);
    kmr_trace_parser_read(parser, page, PAGE, on_line, NULL);
    assert_int_equal(strncmp(lines, "broken ", 7), 0);
    assert_int_equal(kmr_trace_parser_stats(parser)->broken, 1);
    kmr_trace_parser_read(parser, page, PAGE, on_decode, &unknown);
    assert_int_equal(unknown, 1);
    /* This string's offset points outside its record. */
    lines[0] = '\0';
    memset(page, 0, sizeof(page));
    put(16, 15, 4);
    put(20, 1227, 2); /* mc_event */
    put(20 + 16, 0xffffffff, 4);
    put(8, 64, 8);
    kmr_trace_parser_read(parser, page, PAGE, on_line, NULL);
    assert_int_equal(strncmp(lines, "broken ", 7), 0);
    /* Truncate a page at each possible length. */
    for (size_t size = 0; size < PAGE; size++) {
        /* A sanitizer detects overreads. */
        uint8_t *copy = malloc(size + 1);

        load(recordings[0]);
        memcpy(copy, page, size);
        kmr_trace_parser_read(parser, copy, size, on_decode, &unknown);
        free(copy);
    }
    kmr_trace_parser_free(parser);
}

/* Flips random bits in the recorded pages. */
static void test_bit_flips(void **state)
{
    struct kmr_trace_parser *parser = open_parser(RECORDED);
    uint64_t x = 88172645463325252u, unknown = 0;

    (void)state;
    for (unsigned i = 0; i < 100000; i++) {
        uint8_t *copy = malloc(PAGE);

        if (i % 1000 == 0) {
            load(recordings[i / 1000 % RECORDINGS]);
        }
        memcpy(copy, page, PAGE);
        for (unsigned k = 0; k <= i % 16; k++) {
            x ^= x << 13;
            x ^= x >> 7;
            x ^= x << 17;
            copy[x % 600] ^= (uint8_t)(1u << (x >> 32) % 8);
        }
        kmr_trace_parser_read(parser, copy, PAGE, on_decode, &unknown);
        free(copy);
    }
    assert_true(unknown > 0);
    assert_true(kmr_trace_parser_stats(parser)->broken > 0);
    assert_true(kmr_trace_parser_stats(parser)->foreign > 0);
    kmr_trace_parser_free(parser);
}

static void test_lost_records(void **state)
{
    struct kmr_trace_parser *parser = open_parser(RECORDED);

    (void)state;
    load(recordings[0]);
    page[8 + 3] |= 0x80; /* An unknown number of records was lost. */
    kmr_trace_parser_read(parser, page, PAGE, on_line, NULL);
    assert_line("trace:lost records=0x1\n");
    lines[0] = '\0';
    load(recordings[0]);
    page[8 + 3] |= 0xc0; /* The number of lost records follows the data. */
    put(16 + 0xd8, 1234, 8);
    kmr_trace_parser_read(parser, page, PAGE, on_line, NULL);
    assert_line("trace:lost records=0x4d2\n");
    assert_int_equal(kmr_trace_parser_stats(parser)->lost, 1235);
    kmr_trace_parser_free(parser);
}

static void write_file(const char *path, const char *text)
{
    FILE *file = fopen(path, "we");

    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

/* An invalid format file only disables its event, with an error message. */
static void test_invalid_formats(void **state)
{
    static const char *const texts[] = {
        "\n",
        "name: mce_record\n",
        "name: mce_record\nID: 113\nformat:\n",
        "name: mce_record\nID: 113\nformat:\n\tfield:unsigned short "
        "common_type;\toffset:0;\tsize:2;\tsigned:0;\n\n\tfield:u64 status;"
        "\toffset:8;\tsize:8;\tsigned:0;\n\nprint fmt: \"x\"\n",
        "name: mce_record\nID: 0\nformat:\n\tfield:unsigned short common_type;",
        "ID: 99999999999999\n",
        "\xff\xfe garbage { ; } field:",
    };
    char dir[] = "/tmp/kemari-test-formats.XXXXXX", path[256], command[256];
    struct kmr_trace_parser *parser;

    (void)state;
    assert_non_null(mkdtemp(dir));
    snprintf(command, sizeof(command), "mkdir -p %s/mce/mce_record", dir);
    assert_int_equal(system(command), 0);
    /* The file header_page is missing. */
    assert_int_not_equal(kmr_trace_parser_new(dir, &parser), 0);
    snprintf(path, sizeof(path), "%s/header_page", dir);
    write_file(path, "\tfield: u64 timestamp;\toffset:0;\tsize:8;\n");
    assert_int_not_equal(kmr_trace_parser_new(dir, &parser), 0);
    write_file(path, "\tfield: local_t commit;\toffset:8;\tsize:8;\n"
                     "\tfield: char data;\toffset:16;\tsize:99999999;\n");
    assert_int_not_equal(kmr_trace_parser_new(dir, &parser), 0);
    write_file(path, "\tfield: local_t commit;\toffset:8;\tsize:8;\n"
                     "\tfield: char data;\toffset:16;\tsize:4080;\n");
    assert_int_equal(kmr_trace_parser_new(dir, &parser), 0);
    assert_string_equal(kmr_trace_parser_error(parser, KMR_HW_MCE),
                        "not in this kernel");
    kmr_trace_parser_free(parser);
    snprintf(path, sizeof(path), "%s/mce/mce_record/format", dir);
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        write_file(path, texts[i]);
        assert_int_equal(kmr_trace_parser_new(dir, &parser), 0);
        assert_non_null(kmr_trace_parser_error(parser, KMR_HW_MCE));
        load(recordings[0]);
        kmr_trace_parser_read(parser, page, PAGE, on_line, NULL);
        kmr_trace_parser_free(parser);
    }
    snprintf(command, sizeof(command), "rm -r %s", dir);
    assert_int_equal(system(command), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_matches_kbuffer),
        cmocka_unit_test(test_synthetic_entries),
        cmocka_unit_test(test_linux_6_1),
        cmocka_unit_test(test_linux_6_12),
        cmocka_unit_test(test_truncation),
        cmocka_unit_test(test_bit_flips),
        cmocka_unit_test(test_lost_records),
        cmocka_unit_test(test_invalid_formats),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
