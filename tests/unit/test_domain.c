/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the domain and its disks as kemarictl's commands see them. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/util/scratch.h"

#define DISK(target, inside) "<disk><target dev='" target "'/>" inside "</disk>"
#define BASE(inside) "<backingStore>" inside "</backingStore>"

static struct kmr_ctl_domain *make(const char *more, const char *devices)
{
    return kmr_ctl_domain_try(kmr_ctl_text(
        "<domain type='kvm'><name>vm0</name><memory unit='M'>64</memory>%s"
        "<devices>%s</devices></domain>",
        more, devices));
}

static void test_fields(void **)
{
    KMR_CTL_SCRATCH_SCOPE;
    struct kmr_ctl_domain *domain = make(
        "<vcpu>3</vcpu><genid/><os firmware='efi'/>",
        "<interface><mac address='52:54:0:A:BC:2'/></interface><tpm/>" DISK(
            "hda", "<readonly/>")
            DISK("vda", "<driver type='qcow2'/><source dev='/dev/a'/>" BASE(
                            "<source file='/base'/>" BASE("")))
                DISK("vdtpm", "<source file='/tpm'/>"));
    struct kmr_ctl_disk *vda = kmr_ctl_domain_disk(domain, "vda");

    assert_int_equal(domain->memory_bytes, 64 << 20);
    assert_int_equal(domain->vcpus, 3);
    assert_string_equal(domain->genid, "");
    assert_string_equal(domain->nvram,
                        "/var/lib/libvirt/qemu/nvram/vm0_VARS.fd");
    assert_string_equal(domain->macs[0], "52:54:00:0a:bc:02");
    assert_string_equal(domain->tpm_image->path, "/tpm");
    assert_int_equal(domain->disks->kind, KMR_CTL_DISK_EMPTY);
    assert_ptr_equal(kmr_ctl_domain_writable(domain->disks), vda);
    assert_int_equal(vda->kind, KMR_CTL_DISK_BLOCK);
    assert_string_equal(vda->format, "qcow2");
    assert_string_equal(vda->backing->format, "raw");
    assert_null(vda->backing->backing);

    kmr_ctl_domain_set_replicated(domain, true);
    assert_true(vda->replicated);
    assert_false(vda->backing->replicated || domain->disks->replicated);
}

static const char *uses(const char *disk, const char *image)
{
    return kmr_ctl_disk_uses(
        make("", kmr_ctl_text(DISK("vda", "%s"), disk))->disks,
        make("", kmr_ctl_text(DISK("sdb", "%s"), image))->disks);
}

static void test_identity(void **)
{
    KMR_CTL_SCRATCH_SCOPE;

    assert_string_equal(uses("<source file='/a//b'/>",
                             "<source dev='/a/./b'/>"),
                        "the image /a/b");
    assert_non_null(uses("<source file='/a'/>" BASE("<source file='/b'/>"),
                         "<source file='/b'/>"));
    assert_null(uses("<source file='/b'/>",
                     "<source file='/a'/>" BASE("<source file='/b'/>")));
    assert_null(uses("", ""));
    assert_string_equal(
        uses("<source protocol='nbd' name='x'><host name='h'/></source>",
             "<source protocol='nbd' name='x'><host name='g'/>"
             "<host name='h' port='10809'/></source>"),
        "the export h/x");
    assert_null(uses("<source protocol='rbd' name='p/x'/>",
                     "<source protocol='rbd' name='p/y'/>"));
}

static void test_edit_of_a_copy(void **)
{
    KMR_CTL_SCRATCH_SCOPE;
    struct kmr_ctl_domain *domain =
        make("",
             DISK("vda", "<source file='/a'/>" BASE("<source file='/b'/>")));
    struct kmr_ctl_domain *copy = kmr_ctl_domain_copy(domain);

    kmr_ctl_disk_set_source(copy->disks, KMR_CTL_DISK_BLOCK, "/dev/<c>",
                            "qcow2");
    struct kmr_ctl_disk *disk =
        kmr_ctl_domain_try(kmr_ctl_domain_dump(copy))->disks;

    assert_int_equal(disk->kind, KMR_CTL_DISK_BLOCK);
    assert_string_equal(disk->path, "/dev/<c>");
    assert_null(disk->backing);
    assert_string_equal(domain->disks->path, "/a");

    xmlNodeSetContent(kmr_xml_child(copy->root, "name"), BAD_CAST "vm1");
    assert_int_equal(kmr_ctl_domain_refresh(copy), 0);
    kmr_xml_drop_all(copy->root, "memory");
    assert_int_equal(kmr_ctl_domain_refresh(copy), -EBADMSG);
    assert_string_equal(copy->name, "vm1");
    assert_string_equal(domain->name, "vm0");
}

/* The hook must see the disks of a domain that Kemari itself would refuse. */
static void test_foreign(void **)
{
    KMR_CTL_SCRATCH_SCOPE;
    const char *xml =
        "<domain type='hvf'><name>x</name><vcpu>9999</vcpu><devices>" DISK(
            "vda", "<source file='/a'/>") "</devices></domain>";

    assert_null(kmr_ctl_domain_try(xml));
    assert_string_equal(kmr_ctl_domain_try_foreign(xml)->disks->path, "/a");
    assert_null(kmr_ctl_domain_try_foreign("<domain"));
}

static struct kmr_ctl_domain *with_devices(unsigned count)
{
    g_autoptr(GString) devices = g_string_new(NULL);

    while (count-- > 0) {
        g_string_append(devices, "<hub/>");
    }
    return make("", devices->str);
}

/* libvirt adds devices to a definition, and the result must still parse. */
static void test_limits(void **)
{
    KMR_CTL_SCRATCH_SCOPE;

    assert_int_equal(kmr_ctl_domain_check_limits(with_devices(512)), 0);
    assert_int_equal(kmr_ctl_domain_check_limits(with_devices(513)), -E2BIG);
    assert_non_null(with_devices(1024));
    assert_null(with_devices(1025));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_fields),         cmocka_unit_test(test_identity),
        cmocka_unit_test(test_edit_of_a_copy), cmocka_unit_test(test_foreign),
        cmocka_unit_test(test_limits),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
