/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests how kemari-mced finds out from sysfs whether a block device is
 * removable or redundant. A temporary directory stands in for sysfs.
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

#include "mce-monitor/blockdev.h"

/* This script creates the devices, and links to them by device number. */
static const char tree[] =
    "set -e; cd \"$0\"; mkdir -p dev/block block;"
    "device() { mkdir -p \"$2/holders\"; echo \"$1\" >\"$2/dev\";"
    "    ln -s \"../../$2\" \"dev/block/$1\"; }\n"
    "made_of() { upper=$1; shift; for lower; do"
    "    ln -s \"$PWD/$upper\" \"$lower/holders/\"; done; }\n"
    /* A multipath device has two paths, and holds a logical volume. */
    "device 8:96 scsi/sdg; device 8:112 scsi/sdh; device 253:3 block/dm-3;"
    "mkdir block/dm-3/dm; echo mpath-3600a0b80 >block/dm-3/dm/uuid;"
    "made_of block/dm-3 scsi/sdg scsi/sdh;"
    "device 253:5 block/dm-5; mkdir block/dm-5/dm;"
    "echo LVM-abc >block/dm-5/dm/uuid; made_of block/dm-5 block/dm-3;"
    /* Two disks hold a RAID 1. The second is also part of a RAID 0. */
    "for d in a:0 b:16; do n=${d#*:}; s=scsi/sd${d%:*}; device 8:$n $s;"
    "    for i in 1 2 3; do device 8:$((n + i)) $s/sd${d%:*}$i;"
    "        echo $i >$s/sd${d%:*}$i/partition; done; done;"
    "device 9:0 block/md0; mkdir block/md0/md; echo raid1 >block/md0/md/level;"
    "made_of block/md0 scsi/sda/sda2 scsi/sdb/sdb2;"
    "device 9:1 block/md1; mkdir block/md1/md; echo raid0 >block/md1/md/level;"
    "made_of block/md1 scsi/sdb/sdb3;"
    /* A USB stick and an eSATA disk both claim to be removable. */
    "device 8:64 usb1/sde; echo 1 >usb1/sde/removable;"
    "device 8:80 ata3/sdf; echo 1 >ata3/sdf/removable;"
    "echo 0 >scsi/sda/removable";

static char root[] = "/tmp/kemari-test-disks.XXXXXX";
static struct kmr_blockdev_cache disks;
static uint64_t now_us = 1;

static void run(const char *script)
{
    char command[8192];

    snprintf(command, sizeof(command), "bash -c '%s' %s", script, root);
    assert_int_equal(system(command), 0);
}

/* Returns "MAJ:MIN removable others", with "?" for an unknown value. */
static const char *describe(unsigned major, unsigned minor)
{
    static char text[64];
    struct kmr_hw_record record = { .event = KMR_HW_RQ };
    uint64_t dev;

    record.number[KMR_HW_DEV_AT] = (uint64_t)major << 20 | minor;
    kmr_blockdev_complete(&disks, root, now_us, &record);
    dev = record.number[KMR_HW_DEV_AT];
    snprintf(text, sizeof(text), "%u:%u %c %c", (unsigned)(dev >> 20),
             (unsigned)(dev & 0xfffff),
             record.have & 1u << KMR_HW_REMOVABLE_AT
                 ? (char)('0' + record.number[KMR_HW_REMOVABLE_AT])
                 : '?',
             record.have & 1u << KMR_HW_OTHERS_AT
                 ? (char)('0' + record.number[KMR_HW_OTHERS_AT])
                 : '?');
    return text;
}

static void test_topology(void **state)
{
    (void)state;
    assert_string_equal(describe(8, 96), "8:96 0 1");
    assert_string_equal(describe(8, 112), "8:112 0 1");
    /* The paths are redundant, but the multipath device itself is not. */
    assert_string_equal(describe(253, 3), "253:3 0 0");
    assert_string_equal(describe(253, 5), "253:5 0 0");
    /* A partition maps to its disk. */
    assert_string_equal(describe(8, 2), "8:0 0 1");
    assert_string_equal(describe(8, 0), "8:0 0 1");
    /* A member of a RAID 0 is not redundant. */
    assert_string_equal(describe(8, 16), "8:16 0 0");
    assert_string_equal(describe(9, 0), "9:0 0 0");
    assert_string_equal(describe(8, 64), "8:64 1 0");
    assert_string_equal(describe(8, 80), "8:80 0 0");
    assert_string_equal(describe(8, 208), "8:208 ? ?"); /* no such disk */
}

static void test_cache(void **state)
{
    struct kmr_hw_record record = { .event = KMR_HW_BIO };

    (void)state;
    /* A removed path keeps its entry. Other entries are refreshed on expiry. */
    run("rm \"$0/dev/block/8:96\" \"$0/scsi/sda/sda2/holders/md0\"");
    assert_string_equal(describe(8, 0), "8:0 0 1");
    now_us += KMR_BLOCKDEV_EXPIRY_US;
    assert_string_equal(describe(8, 96), "8:96 0 1");
    assert_string_equal(describe(8, 0), "8:0 0 0");
    /* A value that the record already has is kept. */
    record.number[KMR_HW_BIO_DEV_AT] = 8 << 20;
    record.number[KMR_HW_BIO_OTHERS_AT] = 1;
    record.have = 1u << KMR_HW_BIO_OTHERS_AT;
    kmr_blockdev_complete(&disks, root, now_us, &record);
    assert_int_equal(record.number[KMR_HW_BIO_OTHERS_AT], 1);
    /* Overflow the cache. */
    for (unsigned minor = 0; minor < 3 * KMR_BLOCKDEV_CACHE_MAX; minor++) {
        describe(65, minor);
    }
    assert_string_equal(describe(8, 112), "8:112 0 1");
}

static int set_up(void **state)
{
    (void)state;
    assert_non_null(mkdtemp(root));
    run(tree);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    run("rm -r \"$0\"");
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_topology),
        cmocka_unit_test(test_cache),
    };

    return cmocka_run_group_tests(tests, set_up, tear_down);
}
