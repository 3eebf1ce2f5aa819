/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests how kemari-mced classifies hardware error records. The expected results
 * follow Intel's and AMD's manuals, and the kernel's enums.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "mce-monitor/decode.h"

static struct kmr_hw_record record;
static struct kmr_hw_finding finding;

static void decode(const char *line)
{
    if (!kmr_hw_record_parse(line, &record)) {
        fail_msg("not a record: %s", line);
    }
    memset(&finding, 0xa5, sizeof(finding));
    kmr_hw_decode(&record, &finding);
}

/* These are the bits of MCi_STATUS, named as in the manuals. */
struct bits {
    const char *name;
    uint64_t bit;
};
static const struct bits bits[] = {
    { "VAL", 63 },    { "OVER", 62 },  { "UC", 61 },     { "EN", 60 },
    { "MISCV", 59 },  { "ADDRV", 58 }, { "PCC", 57 },    { "S", 56 },
    { "AR", 55 },     { "TCC", 55 },   { "SYNDV", 53 },  { "CECC", 46 },
    { "UECC", 45 },   { "DEF", 44 },   { "POISON", 43 }, { "SCRUB", 40 },
    { "YELLOW", 54 }, { "GREEN", 53 },
};

/* Builds an MCi_STATUS from space-separated bit names and an error code. */
static uint64_t status_of(const char *names, unsigned code)
{
    uint64_t status = code;

    while (*(names += strspn(names, " "))) {
        size_t len = strcspn(names, " ");
        bool found = false;

        for (size_t i = 0; i < sizeof(bits) / sizeof(bits[0]); i++) {
            if (strlen(bits[i].name) == len &&
                memcmp(bits[i].name, names, len) == 0) {
                status |= UINT64_C(1) << bits[i].bit;
                found = true;
            }
        }
        assert_true(found);
        names += len;
    }
    return status;
}

#define SER 0x1000c14 /* MCG_CAP: SER_P, TES_P, CMCI_P, 20 banks */
#define OLD 0x14      /* MCG_CAP: no features, 20 banks */

static void test_machine_checks(void **state)
{
    static const struct {
        unsigned vendor;
        uint64_t cap;
        const char *bits;
        unsigned code;
        enum kmr_hw_class class;
        enum kmr_hw_kind kind;
    } table[] = {
        /* These cases follow table 16-7 of Intel's SDM. */
        { 0, SER, "VAL EN ADDRV MISCV", 0x9f, KMR_HW_CORRECTED,
          KMR_HW_K_CHANNEL },
        { 0, SER, "VAL UC EN PCC S AR", 0x134, KMR_HW_FATAL, KMR_HW_K_BANK },
        { 0, SER, "VAL UC EN PCC", 0x134, KMR_HW_FATAL, KMR_HW_K_BANK },
        { 0, SER, "VAL UC EN S AR ADDRV MISCV", 0x134, KMR_HW_REQUIRED,
          KMR_HW_K_BANK },
        { 0, SER, "VAL UC EN S AR ADDRV MISCV", 0x150, KMR_HW_REQUIRED,
          KMR_HW_K_BANK },
        { 0, SER, "VAL UC EN S ADDRV MISCV", 0xc0, KMR_HW_OPTIONAL,
          KMR_HW_K_CHANNEL },
        { 0, SER, "VAL UC EN S ADDRV MISCV", 0x17a, KMR_HW_OPTIONAL,
          KMR_HW_K_BANK },
        { 0, SER, "VAL UC S", 0xcf, KMR_HW_OPTIONAL, KMR_HW_K_CHANNEL },
        { 0, SER, "VAL UC EN ADDRV MISCV", 0x9f, KMR_HW_DEFERRED,
          KMR_HW_K_CHANNEL },
        { 0, SER, "VAL OVER UC", 0xa1, KMR_HW_DEFERRED, KMR_HW_K_CHANNEL },
        { 0, SER, "VAL UC AR", 0x134, KMR_HW_UNKNOWN, KMR_HW_K_UNKNOWN },
        { 0, SER, "VAL UC S AR", 0x134, KMR_HW_UNKNOWN, KMR_HW_K_UNKNOWN },
        { 0, SER, "VAL EN PCC", 0x134, KMR_HW_UNKNOWN, KMR_HW_K_UNKNOWN },
        { 0, SER, "UC EN S AR", 0x134, KMR_HW_UNKNOWN, KMR_HW_K_UNKNOWN },
        /* Without software error recovery, S and AR have no meaning. */
        { 0, OLD, "VAL UC EN", 0x134, KMR_HW_FATAL, KMR_HW_K_BANK },
        { 0, OLD, "VAL UC EN AR", 0x134, KMR_HW_FATAL, KMR_HW_K_BANK },
        { 0, OLD, "VAL EN S AR", 0x134, KMR_HW_CORRECTED, KMR_HW_K_BANK },
        /* mce-inject does not set MCG_CAP. */
        { 0, 0, "VAL UC EN S", 0xc0, KMR_HW_OPTIONAL, KMR_HW_K_CHANNEL },
        /* The error code selects the component; the filter bit is ignored. */
        { 0, SER, "VAL", 0x108f, KMR_HW_CORRECTED, KMR_HW_K_CHANNEL },
        { 0, SER, "VAL", 0x0285, KMR_HW_CORRECTED, KMR_HW_K_CHANNEL },
        { 0, SER, "VAL", 0x1019, KMR_HW_CORRECTED, KMR_HW_K_BANK },
        { 0, SER, "VAL", 0x0e0b, KMR_HW_CORRECTED, KMR_HW_K_BANK },
        { 0, SER, "VAL", 0x0400, KMR_HW_CORRECTED, KMR_HW_K_BANK },
        { 0, SER, "VAL", 0x0005, KMR_HW_CORRECTED, KMR_HW_K_BANK },
        /* AMD */
        { 2, 0x117, "VAL EN", 0x135, KMR_HW_CORRECTED, KMR_HW_K_BANK },
        { 2, 0x117, "VAL EN SYNDV ADDRV DEF", 0x135, KMR_HW_DEFERRED,
          KMR_HW_K_BANK },
        { 2, 0x117, "VAL EN DEF POISON", 0x135, KMR_HW_DEFERRED,
          KMR_HW_K_BANK },
        { 2, 0x117, "VAL UC EN TCC POISON", 0x135, KMR_HW_REQUIRED,
          KMR_HW_K_BANK },
        { 2, 0x117, "VAL UC EN", 0x135, KMR_HW_REQUIRED, KMR_HW_K_BANK },
        { 2, 0x117, "VAL UC EN PCC TCC", 0x135, KMR_HW_FATAL, KMR_HW_K_BANK },
        { 2, 0x117, "VAL UC DEF", 0x135, KMR_HW_UNKNOWN, KMR_HW_K_UNKNOWN },
        { 2, 0x117, "VAL POISON", 0x135, KMR_HW_UNKNOWN, KMR_HW_K_UNKNOWN },
        { 2, 0x117, "VAL PCC", 0x135, KMR_HW_UNKNOWN, KMR_HW_K_UNKNOWN },
        { 2, 0x117, "EN", 0x135, KMR_HW_UNKNOWN, KMR_HW_K_UNKNOWN },
        /* Hygon is decoded like AMD. Other vendors are unknown. */
        { 9, 0x117, "VAL DEF", 0x135, KMR_HW_DEFERRED, KMR_HW_K_BANK },
        { 5, SER, "VAL", 0x135, KMR_HW_UNKNOWN, KMR_HW_K_UNKNOWN },
        { 255, SER, "VAL", 0x135, KMR_HW_UNKNOWN, KMR_HW_K_UNKNOWN },
    };

    (void)state;
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        char line[256];

        snprintf(line, sizeof(line),
                 "1.5 mce:mce_record cpu=3 bank=7 cpuvendor=%u mcgcap=0x%llx "
                 "status=0x%llx",
                 table[i].vendor, (unsigned long long)table[i].cap,
                 (unsigned long long)status_of(table[i].bits, table[i].code));
        decode(line);
        if (finding.class != table[i].class || finding.kind != table[i].kind) {
            fail_msg("%u %s 0x%x: %s, %s", table[i].vendor, table[i].bits,
                     table[i].code, kmr_hw_class_text(finding.class),
                     kmr_hw_kind_text(finding.kind));
        }
        /* Exactly the unknown records have an explanation. */
        assert_int_equal(finding.why[0] != '\0',
                         finding.class == KMR_HW_UNKNOWN);
        assert_int_equal(finding.class == KMR_HW_UNKNOWN
                             ? false
                             : strstr(table[i].bits, "OVER") != NULL,
                         finding.overflow);
    }
}

static void mce(const char *bits_, unsigned code, const char *fields)
{
    char line[512];

    snprintf(line, sizeof(line), "1.5 mce:mce_record status=0x%llx %s",
             (unsigned long long)status_of(bits_, code), fields);
    decode(line);
}

static void test_bank_numbers(void **state)
{
    (void)state;
    mce("VAL", 0x135, "cpu=3 bank=19 cpuvendor=0 mcgcap=0x14");
    assert_int_equal(finding.class, KMR_HW_CORRECTED);
    mce("VAL", 0x135, "cpu=3 bank=20 cpuvendor=0 mcgcap=0x14");
    assert_int_equal(finding.class, KMR_HW_UNKNOWN);
    assert_string_equal(finding.why, "no such bank");
    /* Bank 255 marks an error that the firmware has reported. */
    mce("VAL EN ADDRV", 0x9f, "cpu=0 bank=255 cpuvendor=0 mcgcap=0x14");
    assert_int_equal(finding.kind, KMR_HW_K_CHANNEL);
}

/* Stale or bogus errors are unknown, while similar real ones are decoded. */
static void test_stale_errors(void **state)
{
    static const struct {
        const char *fields; /* fields besides cpu=3 bank=7 */
        const char *bits;
        unsigned code;
        enum kmr_hw_class class;
    } table[] = {
        /* An error without EN is stale, unless it is recoverable. */
        { "cpuvendor=0 mcgcap=0xc09", "VAL UC", 0x10a, KMR_HW_UNKNOWN },
        { "cpuvendor=0 mcgcap=0xc09", "VAL UC EN", 0x10a, KMR_HW_FATAL },
        { "cpuvendor=0 mcgcap=0x1000c14", "VAL UC PCC", 0x10a, KMR_HW_UNKNOWN },
        { "cpuvendor=0 mcgcap=0x1000c14", "VAL UC", 0x90, KMR_HW_DEFERRED },
        /* With a machine check in progress (MCIP), EN does not matter. */
        { "cpuvendor=0 mcgcap=0xc09 mcgstatus=5", "VAL UC PCC", 0x10a,
          KMR_HW_FATAL },
        { "cpuvendor=0 mcgcap=0xc09 mcgstatus=0", "VAL UC EN PCC", 0x10a,
          KMR_HW_UNKNOWN },
        /* A record without a TSC value was found by polling. */
        { "cpuvendor=0 mcgcap=0x1000c14 mcgstatus=0 tsc=0", "VAL UC EN S AR",
          0x134, KMR_HW_UNKNOWN },
        { "cpuvendor=0 mcgcap=0x1000c14 mcgstatus=0 tsc=9", "VAL UC EN S AR",
          0x134, KMR_HW_REQUIRED },
        { "cpuvendor=0 mcgcap=0x1000c14 mcgstatus=0 tsc=0", "VAL UC EN", 0x90,
          KMR_HW_DEFERRED },
        /* The SDM defines code 0 as "no error". */
        { "cpuvendor=0 mcgcap=0x100010a", "VAL UC", 0, KMR_HW_UNKNOWN },
        /* From AMD family 17h on, a real bank has a nonzero MCA_IPID. */
        { "cpuvendor=2 mcgcap=0x11c ipid=0 cpuid=0xa20f12", "VAL UC EN", 0x135,
          KMR_HW_UNKNOWN },
        { "cpuvendor=2 mcgcap=0x11c ipid=0 cpuid=0xa20f12", "VAL", 0x135,
          KMR_HW_UNKNOWN },
        { "cpuvendor=2 mcgcap=0x11c ipid=0xb000000000 cpuid=0xa20f12",
          "VAL UC EN", 0x135, KMR_HW_REQUIRED },
        { "cpuvendor=9 mcgcap=0x11c ipid=0 cpuid=0x900f02", "VAL UC EN", 0x135,
          KMR_HW_UNKNOWN },
        { "cpuvendor=2 mcgcap=0x10a ipid=0 cpuid=0x600f12", "VAL UC EN", 0x135,
          KMR_HW_REQUIRED },
        /* A virtual CPU has SER_P, but no MCA_IPID. */
        { "cpuvendor=2 mcgcap=0x100010a ipid=0 cpuid=0x800f12", "VAL UC EN",
          0x135, KMR_HW_REQUIRED },
        { "cpuvendor=2 mcgcap=0x117 ipid=0xb000000000", "VAL UC", 0x135,
          KMR_HW_UNKNOWN },
        /*
         * Deferred errors have a separate register without EN. They are known
         * to be bogus only on the first of these processors.
         */
        { "cpuvendor=2 mcgcap=0x117 ipid=0x700b020350000 cpuid=0xa50f00",
          "VAL DEF", 0, KMR_HW_UNKNOWN },
        { "cpuvendor=2 mcgcap=0x117 ipid=0x700b020350000 cpuid=0xa20f12",
          "VAL DEF", 0, KMR_HW_DEFERRED },
    };

    (void)state;
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        char fields[256];

        snprintf(fields, sizeof(fields), "cpu=3 bank=7 %s", table[i].fields);
        mce(table[i].bits, table[i].code, fields);
        if (finding.class != table[i].class) {
            fail_msg("%s %s: %s, %s", table[i].fields, table[i].bits,
                     kmr_hw_class_text(finding.class), finding.why);
        }
    }
}

/* Firmware-first records are decoded alike for all CPU vendors. */
static void test_firmware_first(void **state)
{
    static const struct {
        const char *bits;
        enum kmr_hw_class class;
    } table[] = {
        { "VAL EN ADDRV MISCV", KMR_HW_CORRECTED },
        { "VAL EN ADDRV MISCV UC", KMR_HW_OPTIONAL },
        { "VAL EN ADDRV MISCV UC PCC", KMR_HW_FATAL },
    };
    static const unsigned vendors[] = { KMR_HW_INTEL, KMR_HW_AMD, KMR_HW_HYGON,
                                        10 };
    uint64_t key = 0, page = 0;

    (void)state;
    for (size_t i = 0; i < 12; i++) {
        char fields[256], name[KMR_HW_NAME_MAX], detail[96];

        snprintf(fields, sizeof(fields),
                 "cpu=%zu socketid=%zu bank=255 cpuvendor=%u mcgcap=0x117 "
                 "ipid=0 cpuid=0xa20f12 addr=0x12345000 misc=0x8c",
                 i, i % 2, vendors[i % 4]);
        mce(table[i / 4].bits, 0x9f, fields);
        assert_int_equal(finding.class, table[i / 4].class);
        assert_int_equal(finding.kind, KMR_HW_K_CHANNEL);
        assert_true(finding.has_page);
        assert_true(i == 0 || (finding.key == key && finding.page == page));
        key = finding.key;
        page = finding.page;
        kmr_hw_name(&record, &finding, name, sizeof(name));
        assert_string_equal(name, "(unidentified)");
        kmr_hw_detail(&record, detail, sizeof(detail));
        assert_string_equal(detail, "memory, read");
    }
}

static void test_error_counts(void **state)
{
    (void)state;
    /* With CMCI_P, bits 38 to 52 count the corrected errors. */
    mce("VAL", 0x135, "cpu=3 bank=1 cpuvendor=0 mcgcap=0xc14");
    assert_int_equal(finding.count, 1);
    decode("1.0 mce:mce_record cpu=3 bank=1 cpuvendor=0 mcgcap=0xc14 "
           "status=0x8000014000000135");
    assert_int_equal(finding.count, 5);
    decode("1.0 mce:mce_record cpu=3 bank=1 cpuvendor=0 mcgcap=0x14 "
           "status=0x8000014000000135");
    assert_int_equal(finding.count, 1);
    decode("1.0 mce:mce_record cpu=3 bank=1 cpuvendor=2 mcgcap=0xc14 "
           "status=0x8000014000000135");
    assert_int_equal(finding.count, 1);
    decode("1.0 mce:mce_record cpu=3 bank=1 cpuvendor=0 mcgcap=0xc14 "
           "status=0x801fffc000000135");
    assert_int_equal(finding.count, 0x7fff);
    /* With TES_P, the value 2 in bits 53 and 54 means yellow. */
    mce("VAL YELLOW", 0x135, "cpu=3 bank=1 cpuvendor=0 mcgcap=0xc14");
    assert_true(finding.warned);
    mce("VAL GREEN", 0x135, "cpu=3 bank=1 cpuvendor=0 mcgcap=0xc14");
    assert_false(finding.warned);
    mce("VAL YELLOW GREEN", 0x135, "cpu=3 bank=1 cpuvendor=0 mcgcap=0xc14");
    assert_false(finding.warned);
    mce("VAL YELLOW", 0x135, "cpu=3 bank=1 cpuvendor=0 mcgcap=0x414");
    assert_false(finding.warned);
    mce("VAL UC EN YELLOW S", 0x135,
        "cpu=3 bank=1 cpuvendor=0 mcgcap=0x1000c14");
    assert_false(finding.warned);
}

static void test_error_location(void **state)
{
    char name[KMR_HW_NAME_MAX], detail[96];
    uint64_t key;

    (void)state;
    /* Intel's records identify a memory channel and a physical page. */
    mce("VAL ADDRV MISCV", 0x91,
        "cpu=9 socketid=1 bank=7 cpuvendor=0 mcgcap=0x14 addr=0x12345678 "
        "misc=0x86");
    kmr_hw_name(&record, &finding, name, sizeof(name));
    assert_string_equal(name, "socket 1 bank 7 channel 1");
    assert_true(finding.has_page);
    key = finding.key;
    mce("VAL ADDRV MISCV", 0x92,
        "cpu=9 socketid=1 bank=7 cpuvendor=0 mcgcap=0x14 addr=0x12345678 "
        "misc=0x46");
    assert_int_not_equal(finding.key, key);
    assert_false(finding.has_page); /* MISC marks the address as linear. */
    mce("VAL MISCV", 0x92,
        "cpu=9 socketid=1 bank=7 cpuvendor=0 mcgcap=0x14 addr=0x12345678");
    assert_false(finding.has_page);
    kmr_hw_detail(&record, detail, sizeof(detail));
    assert_string_equal(detail, "memory, read");
    /* On AMD, MCA_IPID gives the type of the bank. */
    mce("VAL ADDRV SYNDV CECC", 0x11b,
        "cpu=4 socketid=0 bank=17 cpuvendor=2 mcgcap=0x117 "
        "ipid=0x9600150f00 addr=0x1000");
    kmr_hw_name(&record, &finding, name, sizeof(name));
    assert_int_equal(finding.kind, KMR_HW_K_CHANNEL);
    assert_string_equal(name, "socket 0 bank 17 channel 1");
    assert_true(finding.has_page);
    mce("VAL", 0x11b,
        "cpu=4 bank=2 cpuvendor=2 mcgcap=0x117 "
        "ipid=0x200b000000000");
    assert_int_equal(finding.kind, KMR_HW_K_BANK);
    kmr_hw_detail(&record, detail, sizeof(detail));
    assert_string_equal(detail, "L2 cache, cache generic generic, read");
    kmr_hw_name(&record, &finding, name, sizeof(name));
    assert_string_equal(name, "CPU 4 bank 2");
    /* Older AMD CPUs report memory errors as northbridge ECC errors. */
    mce("VAL CECC", 0x0813, "cpu=0 bank=4 cpuvendor=2 mcgcap=0x106");
    assert_int_equal(finding.kind, KMR_HW_K_CHANNEL);
    mce("VAL CECC", 0x0823, "cpu=0 bank=4 cpuvendor=2 mcgcap=0x106");
    kmr_hw_detail(&record, detail, sizeof(detail));
    assert_string_equal(detail, "memory, write");
    mce("VAL", 0x0813, "cpu=0 bank=4 cpuvendor=2 mcgcap=0x106");
    assert_int_equal(finding.kind, KMR_HW_K_BANK);
}

static void test_other_tracepoints(void **state)
{
    static const struct {
        const char *line;
        enum kmr_hw_class class;
        enum kmr_hw_kind kind;
        const char *name;
    } table[] = {
        { "1.0 ras:mc_event error_type=0 error_count=2 label=DIMM_A1",
          KMR_HW_CORRECTED, KMR_HW_K_DIMM, "DIMM_A1" },
        { "1.0 ras:mc_event error_type=1 error_count=1 mc_index=2 top_layer=1 "
          "middle_layer=0 lower_layer=-1",
          KMR_HW_OPTIONAL, KMR_HW_K_DIMM, "mc2 1:0:-1" },
        { "1.0 ras:mc_event error_type=2 error_count=1", KMR_HW_DEFERRED,
          KMR_HW_K_DIMM, "mc0 0:0:0" },
        /* Intel's EDAC drivers report a patrol scrub error as fatal. */
        { "1.0 ras:mc_event error_type=3 error_count=1", KMR_HW_OPTIONAL,
          KMR_HW_K_DIMM, "mc0 0:0:0" },
        { "1.0 ras:mc_event error_type=4 error_count=1", KMR_HW_INFO,
          KMR_HW_K_DIMM, "mc0 0:0:0" },
        { "1.0 ras:mc_event error_type=5 error_count=1", KMR_HW_UNKNOWN,
          KMR_HW_K_UNKNOWN, "" },
        { "1.0 ras:memory_failure_event pfn=0x1234 result=0", KMR_HW_OPTIONAL,
          KMR_HW_K_MEMORY, "" },
        { "1.0 ras:memory_failure_event pfn=0x1234 result=1", KMR_HW_OPTIONAL,
          KMR_HW_K_MEMORY, "" },
        { "1.0 ras:memory_failure_event pfn=0x1234 result=2", KMR_HW_DEFERRED,
          KMR_HW_K_MEMORY, "" },
        { "1.0 ras:memory_failure_event pfn=0x1234 result=3 type=99",
          KMR_HW_DEFERRED, KMR_HW_K_MEMORY, "" },
        { "1.0 ras:memory_failure_event pfn=0x1234 result=4", KMR_HW_UNKNOWN,
          KMR_HW_K_UNKNOWN, "" },
        { "1.0 ras:memory_failure_event pfn=0 result=0", KMR_HW_UNKNOWN,
          KMR_HW_K_UNKNOWN, "" },
        { "1.0 ras:memory_failure_event pfn=0x1234 result=-1", KMR_HW_UNKNOWN,
          KMR_HW_K_UNKNOWN, "" },
        { "1.0 ras:aer_event status=1 severity=2 dev_name=0000:03:00.0",
          KMR_HW_CORRECTED, KMR_HW_K_PCI, "0000:03:00.0" },
        { "1.0 ras:aer_event status=0x1000 severity=0 dev_name=0000:03:00.0",
          KMR_HW_DEFERRED, KMR_HW_K_PCI, "0000:03:00.0" },
        { "1.0 ras:aer_event status=0x40000 severity=1 dev_name=0000:03:00.0",
          KMR_HW_FATAL, KMR_HW_K_PCI, "0000:03:00.0" },
        { "1.0 ras:aer_event status=1 severity=3", KMR_HW_UNKNOWN,
          KMR_HW_K_UNKNOWN, "" },
        /* Software causes Unsupported Request and ACS Violation. */
        { "1.0 ras:aer_event status=0x300000 severity=0 dev_name=0000:03:00.0",
          KMR_HW_REFUSED, KMR_HW_K_PCI, "0000:03:00.0" },
        { "1.0 ras:aer_event status=0x100000 severity=1 dev_name=0000:03:00.0",
          KMR_HW_REFUSED, KMR_HW_K_PCI, "0000:03:00.0" },
        /* An additional Completion Timeout is a hardware error. */
        { "1.0 ras:aer_event status=0x104000 severity=0 dev_name=0000:03:00.0",
          KMR_HW_DEFERRED, KMR_HW_K_PCI, "0000:03:00.0" },
        /* Bit 20 is not Unsupported Request in a corrected error. */
        { "1.0 ras:aer_event status=0x100000 severity=2 dev_name=0000:03:00.0",
          KMR_HW_CORRECTED, KMR_HW_K_PCI, "0000:03:00.0" },
        { "1.0 ras:aer_event status=0 severity=0 dev_name=0000:03:00.0",
          KMR_HW_DEFERRED, KMR_HW_K_PCI, "0000:03:00.0" },
        { "1.0 ras:extlog_mem_event sev=0 pa=0x1000 fru_text=P1-DIMM2",
          KMR_HW_OPTIONAL, KMR_HW_K_DIMM, "P1-DIMM2" },
        { "1.0 ras:extlog_mem_event sev=1", KMR_HW_OPTIONAL, KMR_HW_K_DIMM,
          "(unlabeled)" },
        { "1.0 ras:extlog_mem_event sev=2", KMR_HW_CORRECTED, KMR_HW_K_DIMM,
          "(unlabeled)" },
        { "1.0 ras:extlog_mem_event sev=3", KMR_HW_INFO, KMR_HW_K_DIMM,
          "(unlabeled)" },
        { "1.0 ras:extlog_mem_event sev=200", KMR_HW_UNKNOWN, KMR_HW_K_UNKNOWN,
          "" },
        { "1.0 block:block_rq_error dev=0x800010 error=-5 rwbs=WS",
          KMR_HW_OPTIONAL, KMR_HW_K_DISK, "8:16" },
        { "1.0 block:block_rq_error dev=0x800010 error=-61 rwbs=R",
          KMR_HW_OPTIONAL, KMR_HW_K_DISK, "8:16" },
        { "1.0 block:block_rq_error dev=0x800010 error=-5 rwbs=RA", KMR_HW_INFO,
          KMR_HW_K_DISK, "8:16" },
        { "1.0 block:block_rq_error dev=0x800010 error=-95 rwbs=D", KMR_HW_INFO,
          KMR_HW_K_DISK, "8:16" },
        { "1.0 block:block_bio_complete dev=0xfd00003 error=-5 rwbs=W",
          KMR_HW_OPTIONAL, KMR_HW_K_DISK, "253:3" },
        { "1.0 block:block_bio_complete dev=0xfd00003 error=0 rwbs=W",
          KMR_HW_UNKNOWN, KMR_HW_K_UNKNOWN, "" },
        { "1.0 block:block_rq_error dev=0xfd00003 error=-5000", KMR_HW_UNKNOWN,
          KMR_HW_K_UNKNOWN, "" },
        /* ENOLINK is only a path failure, unless no other path exists. */
        { "1.0 block:block_rq_error dev=0x800010 error=-67 rwbs=W",
          KMR_HW_CORRECTED, KMR_HW_K_DISK, "8:16" },
        { "1.0 block:block_rq_error dev=0x800010 error=-67 rwbs=W others=0",
          KMR_HW_OPTIONAL, KMR_HW_K_DISK, "8:16" },
        { "1.0 block:block_rq_error dev=0x800010 error=-5 rwbs=W others=1",
          KMR_HW_CORRECTED, KMR_HW_K_DISK, "8:16" },
        { "1.0 block:block_bio_complete dev=0x900000 error=-5 rwbs=W others=1",
          KMR_HW_CORRECTED, KMR_HW_K_DISK, "9:0" },
        { "1.0 block:block_rq_error dev=0xb00000 error=-5 rwbs=R", KMR_HW_INFO,
          KMR_HW_K_DISK, "11:0" },
        { "1.0 block:block_rq_error dev=0x800010 error=-5 removable=1",
          KMR_HW_INFO, KMR_HW_K_DISK, "8:16" },
    };

    (void)state;
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        char name[KMR_HW_NAME_MAX];

        decode(table[i].line);
        kmr_hw_name(&record, &finding, name, sizeof(name));
        if (finding.class != table[i].class || finding.kind != table[i].kind ||
            strcmp(name, table[i].name) != 0) {
            fail_msg("%s: %s, %s, '%s'", table[i].line,
                     kmr_hw_class_text(finding.class),
                     kmr_hw_kind_text(finding.kind), name);
        }
    }
}

static void test_page_identity(void **state)
{
    uint64_t edac;

    (void)state;
    decode("1.0 ras:mc_event error_type=0 error_count=1 address=0x12345678");
    assert_true(finding.has_page);
    edac = finding.page;
    decode("1.0 ras:mc_event error_type=0 error_count=1 address=0x12345fff");
    assert_int_equal(finding.page, edac);
    decode("1.0 ras:mc_event error_type=0 error_count=1 address=0");
    assert_false(finding.has_page);
    /* The firmware may report the same error, so it is counted separately. */
    decode("1.0 ras:extlog_mem_event sev=2 pa=0x12345678");
    assert_true(finding.has_page);
    assert_int_not_equal(finding.page, edac);
}

/* Random field values must yield a valid finding, and overflow no buffer. */
static void test_random_records(void **state)
{
    char name[KMR_HW_NAME_MAX], detail[96];
    uint64_t x = 88172645463325252u;

    (void)state;
    for (unsigned i = 0; i < 200000; i++) {
        memset(&record, 0, sizeof(record));
        record.event = (enum kmr_hw_event)(i % KMR_HW_EVENT_COUNT);
        for (unsigned k = 0; k < KMR_HW_NUMBERS_MAX; k++) {
            x ^= x << 13;
            x ^= x >> 7;
            x ^= x << 17;
            record.number[k] = x >> (x & 63);
        }
        record.have = (uint32_t)x;
        memset(record.text, 'x', sizeof(record.text) - 1);
        kmr_hw_decode(&record, &finding);
        assert_true(finding.class < KMR_HW_CLASS_COUNT);
        assert_true(finding.kind < KMR_HW_KIND_COUNT);
        assert_true(finding.count > 0);
        kmr_hw_name(&record, &finding, name, sizeof(name));
        kmr_hw_detail(&record, detail, sizeof(detail));
        assert_true(detail[0] != '\0');
    }
}

/* A printed record parses to the same record. Invalid text is rejected. */
static void test_text_round_trip(void **state)
{
    static const char *const invalid[] = {
        "",
        "mce:mce_record",
        "x mce:mce_record",
        "1.0 mce:other",
        "1.0 mce:mce_record status",
        "1.0 mce:mce_record status=",
        "1.0 mce:mce_record status=1x",
        "1.0 mce:mce_record status=0x1ffffffffffffffff",
        "1.0 mce:mce_record nonsense=1",
    };
    struct kmr_hw_record other;
    char line[1024], again[1024];

    (void)state;
    decode("12.345678 ras:mc_event error_type=0 error_count=2 top_layer=-1 "
           "address=0x1000 label=CPU_SrcID#0_Ha#0_Chan#1");
    assert_int_equal(record.time_us, 12345678);
    kmr_hw_record_print(&record, line, sizeof(line));
    assert_true(kmr_hw_record_parse(line, &other));
    assert_memory_equal(&record, &other, sizeof(record));
    kmr_hw_record_print(&other, again, sizeof(again));
    assert_string_equal(line, again);
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++) {
        if (kmr_hw_record_parse(invalid[i], &other)) {
            fail_msg("accepted an invalid record: %s", invalid[i]);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_machine_checks),
        cmocka_unit_test(test_bank_numbers),
        cmocka_unit_test(test_stale_errors),
        cmocka_unit_test(test_firmware_first),
        cmocka_unit_test(test_error_counts),
        cmocka_unit_test(test_error_location),
        cmocka_unit_test(test_other_tracepoints),
        cmocka_unit_test(test_page_identity),
        cmocka_unit_test(test_random_records),
        cmocka_unit_test(test_text_round_trip),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
