/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the classification of file systems and block devices as shared or
 * local. A fake /proc and /sys stand in for an NFS server and a SAN. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "storage/shareddisk.h"
#include "storage/sharedfs.h"

static char top[] = "/tmp/kemari-test-shared.XXXXXX";

static void run_script(const char *script)
{
    char command[4096];

    snprintf(command, sizeof(command), "cd %s && { %s ; }", top, script);
    assert_int_equal(system(command), 0);
}

static int setup(void **state)
{
    (void)state;
    return mkdtemp(top) ? 0 : -1;
}

static int teardown(void **state)
{
    char command[128];

    (void)state;
    snprintf(command, sizeof(command), "rm -rf %s", top);
    return system(command);
}

/* Classifies the test directory as if its file system had this type. */
static struct kmr_sharedfs file_on(const char *type, const char *options)
{
    struct kmr_sharedfs fs = { 0 };
    struct statx status;
    char script[512];

    assert_int_equal(statx(AT_FDCWD, top, 0, STATX_MNT_ID, &status), 0);
    snprintf(script, sizeof(script),
             "mkdir -p self && printf '1 0 8:1 / / rw - ext4 /dev/sda1 rw\\n"
             "%llu 1 0:9 / /a\\040b rw,x shared:5 - %s srv:/vm %s\\n' "
             ">self/mountinfo",
             (unsigned long long)status.stx_mnt_id, type, options);
    run_script(script);
    assert_int_equal(kmr_sharedfs_find(top, top, &fs), 0);
    assert_string_equal(fs.type, type);
    return fs;
}

static void files(void **state)
{
    struct kmr_sharedfs fs;

    (void)state;
    fs = file_on("nfs4", "rw");
    assert_int_equal(fs.shared, KMR_SHARED_YES);
    fs = file_on("gfs2", "rw");
    assert_int_equal(fs.shared, KMR_SHARED_YES);
    fs = file_on("xfs", "rw");
    assert_int_equal(fs.shared, KMR_SHARED_NO);
    fs = file_on("fuse.new", "rw");
    assert_int_equal(fs.shared, KMR_SHARED_UNKNOWN);
    assert_int_equal(kmr_sharedfs_find("/nonexistent", top, &fs), -ENOENT);
    run_script("echo >self/mountinfo");
    assert_int_equal(kmr_sharedfs_find(top, top, &fs), -ESTALE);
    /* This call uses the real /proc. */
    assert_int_equal(kmr_sharedfs_find("/proc", NULL, &fs), 0);
    assert_string_equal(fs.type, "proc");
}

static void nfs_options(void **state)
{
    (void)state;
    assert_null(
        file_on("nfs4", "rw,hard,softreval,local_lock=none").unsafe_option);
    assert_string_equal(file_on("nfs4", "rw,soft,retrans=2").unsafe_option,
                        "soft");
    assert_string_equal(file_on("nfs", "hard,nolock").unsafe_option, "nolock");
    assert_null(file_on("cifs", "soft").unsafe_option);
    assert_false(file_on("nfs4", "rw,soft,lookupcache=none").hides_changes);
    assert_true(file_on("nfs4", "rw,soft,retrans=2").hides_changes);
    assert_true(file_on("nfs", "rw,softreval,lookupcache=none").hides_changes);
    assert_false(file_on("xfs", "rw").hides_changes);
}

static void check_disk(const char *number, enum kmr_shared shared,
                       const char *what, const char *id)
{
    struct kmr_shareddisk found = { 0 };
    unsigned major, minor;

    assert_int_equal(sscanf(number, "%u:%u", &major, &minor), 2);
    assert_int_equal(kmr_shareddisk_find_by_number(major, minor, top, &found),
                     0);
    if (found.shared != shared || strcmp(found.what, what) != 0 ||
        strcmp(found.id, id) != 0) {
        fail_msg("%s: %d '%s' '%s'", number, (int)found.shared, found.what,
                 found.id);
    }
}

static void disks(void **state)
{
    struct kmr_shareddisk found;

    (void)state;
    run_script(
        "add() { mkdir -p devices/$2; "
        "ln -s ../../devices/$2 dev/block/$1; }; mkdir -p dev/block && "
        "add 8:0 pci0/ata1/host0/target0:0:0/0:0:0:0/block/sda && "
        "add 8:16 platform/host3/session1/target3:0:0/3:0:0:1/block/sdb && "
        "add 8:32 pci0/host5/rport-5:0-0/target5:0:0/5:0:0:1/block/sdc && "
        "add 8:48 pci0/host6/target6:2:0/6:2:0:0/block/sdd && "
        "add 8:17 platform/host3/session1/target3:0:0/3:0:0:1/block/sdb/sdb1 "
        "&& add 259:0 pci0/nvme/nvme0/nvme0n1 && "
        "add 259:1 virtual/nvme-fabrics/ctl/nvme1/nvme1n1 && "
        "add 147:0 virtual/block/drbd0 && add 7:0 virtual/block/loop0 && "
        "add 252:0 virtual/block/dm-0 && add 252:1 virtual/block/dm-1 && "
        "add 252:2 virtual/block/dm-2 && cd dev/block && "
        "mkdir 8:16/device 252:0/dm 252:1/dm 259:0/device 259:1/device "
        "147:0/slaves 252:0/slaves 252:1/slaves 252:2/slaves && "
        "echo naa.6001405 >8:16/device/wwid && echo 1 >8:17/partition && "
        "echo pcie >259:0/device/transport && echo eui.1 >259:0/wwid && "
        "echo tcp >259:1/device/transport && echo uuid.2 >259:1/wwid && "
        "echo LVM-vg0db1 >252:0/dm/uuid && echo LVM-vg1 >252:1/dm/uuid && "
        "l() { ln -s $(readlink -f $2) $1/slaves/$3; } && "
        "l 147:0 8:0 sda && l 252:0 8:17 sdb1 && "
        "l 252:1 8:16 sdb && l 252:1 8:0 sda && l 252:2 8:32 sdc && "
        "l 252:2 8:48 sdd");
    check_disk("8:0", KMR_SHARED_NO, "SATA", "");
    check_disk("8:16", KMR_SHARED_YES, "iSCSI", "naa.6001405");
    check_disk("8:17", KMR_SHARED_YES, "iSCSI", "naa.6001405-part1");
    check_disk("8:32", KMR_SHARED_YES, "Fibre Channel", "");
    check_disk("8:48", KMR_SHARED_UNKNOWN, "", ""); /* a RAID controller */
    check_disk("259:0", KMR_SHARED_UNKNOWN, "NVMe", "eui.1");
    check_disk("259:1", KMR_SHARED_YES, "NVMe over tcp", "uuid.2");
    /* The local backing disk of DRBD does not matter. */
    check_disk("147:0", KMR_SHARED_YES, "DRBD", "");
    check_disk("7:0", KMR_SHARED_NO, "a loop device", "");
    check_disk("252:0", KMR_SHARED_YES, "iSCSI", "LVM-vg0db1");
    /* One local physical volume makes the logical volume local. */
    check_disk("252:1", KMR_SHARED_NO, "SATA", "LVM-vg1");
    check_disk("252:2", KMR_SHARED_UNKNOWN, "", "");
    assert_int_equal(kmr_shareddisk_find_by_number(9, 9, top, &found), -ENOENT);
    assert_int_equal(kmr_shareddisk_find("/dev/null", top, &found), -ENOTBLK);
    assert_int_equal(kmr_shareddisk_find("/dev/nothing", top, &found), -ENOENT);
}

static struct kmr_shareddisk found_at(unsigned major, unsigned minor)
{
    struct kmr_shareddisk found;

    assert_int_equal(kmr_shareddisk_find_by_number(major, minor, top, &found),
                     0);
    return found;
}

static void nvme_with_native_multipath(void **state)
{
    (void)state;
    run_script("s=devices/virtual/nvme-subsystem/nvme-subsys2 && "
               "c=devices/virtual/nvme-fabrics/ctl/nvme2 && "
               "mkdir -p dev/block $s/nvme2n1 $c && echo rdma >$c/transport && "
               "ln -s $PWD/$c $s/nvme2 && ln -s .. $s/nvme2n1/device && "
               "echo uuid.3 >$s/nvme2n1/wwid && "
               "ln -s ../../$s/nvme2n1 dev/block/259:2");
    check_disk("259:2", KMR_SHARED_YES, "NVMe over rdma", "uuid.3");
    run_script("echo pcie >devices/virtual/nvme-fabrics/ctl/nvme2/transport");
    check_disk("259:2", KMR_SHARED_UNKNOWN, "NVMe", "uuid.3");
}

static void look_alikes(void **state)
{
    struct kmr_shareddisk one_path, two_paths, clone, zvol, on_zvol;

    (void)state;
    run_script("add() { n=$1; d=devices/$2; mkdir -p dev/block $d/slaves $d/dm "
               "&& ln -s ../../$d dev/block/$n && echo $4 >$d/$3 && shift 4 && "
               "for s; do ln -s $PWD/dev/block/$s $d/slaves/$s; done; } && "
               "add 65:0 pci1/block/sdq wwid naa.1 && "
               "add 65:16 pci2/block/sdr wwid naa.1 && "
               "add 65:32 pci3/block/sds wwid naa.2 && "
               "add 230:0 virtual/block/zd0 size 8 && "
               "add 253:0 virtual/block/dm-10 dm/uuid LVM-a 65:0 && "
               "add 253:1 virtual/block/dm-11 dm/uuid LVM-a 65:0 65:16 && "
               "add 253:2 virtual/block/dm-12 dm/uuid LVM-a 65:32 && "
               "add 253:3 virtual/block/dm-13 dm/uuid LVM-a 65:0 230:0");
    one_path = found_at(253, 0);
    two_paths = found_at(253, 1);
    clone = found_at(253, 2);
    zvol = found_at(230, 0);
    on_zvol = found_at(253, 3);
    assert_true(kmr_shareddisk_is_identifiable(&one_path));
    assert_string_equal(one_path.media, two_paths.media);
    assert_string_equal(one_path.id, clone.id);
    assert_string_not_equal(one_path.media, clone.media);
    assert_false(kmr_shareddisk_is_identifiable(&zvol));
    assert_false(kmr_shareddisk_is_identifiable(&on_zvol));
}

/* Describes a logical volume on drbd7, whose data has this generation. */
static struct kmr_shareddisk on_drbd(const char *generation)
{
    char script[128];

    snprintf(script, sizeof(script),
             "echo 0x%s >kernel/debug/drbd/minors/7/ed_gen_id", generation);
    run_script(script);
    return found_at(254, 7);
}

static void drbd_is_proved_and_nbd_is_not(void **state)
{
    struct kmr_shareddisk found, primary;

    (void)state;
    run_script("b=devices/virtual/block && mkdir -p dev/block $b/drbd7 $b/nbd0 "
               "$b/dm-7/slaves kernel/debug/drbd/minors/7 && "
               "ln -s ../../drbd7 $b/dm-7/slaves && "
               "ln -s ../../$b/dm-7 dev/block/254:7 && "
               "ln -s ../../$b/nbd0 dev/block/43:0");
    found = found_at(43, 0);
    assert_false(kmr_shareddisk_is_identifiable(&found));
    found = found_at(254, 7); /* debugfs is not mounted. */
    assert_false(kmr_shareddisk_is_identifiable(&found));
    found = on_drbd("0000000000000005");
    assert_false(kmr_shareddisk_is_identifiable(&found));

    primary = on_drbd("E0C1A4D27B3F9A11");
    assert_true(kmr_shareddisk_is_identifiable(&primary));
    found = on_drbd("E0C1A4D27B3F9A10");
    assert_string_equal(found.media, primary.media);
    found = on_drbd("70C1A4D27B3F9A11");
    assert_string_not_equal(found.media, primary.media);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(files),
        cmocka_unit_test(nfs_options),
        cmocka_unit_test(disks),
        cmocka_unit_test(nvme_with_native_multipath),
        cmocka_unit_test(look_alikes),
        cmocka_unit_test(drbd_is_proved_and_nbd_is_not),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
