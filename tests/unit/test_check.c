/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What `kemarictl check` says: of single elements, and of emulators. Whole
 * domains are in tests/check. */
#include "loop_help.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "kemarictl/check/domain.h"
#include "hypervisor/domxml.h"

#define HEAD                                                                   \
    "<domain type='qemu'>\n<name>vm0</name>\n<memory unit='MiB'>64</memory>\n" \
    "<features><acpi/></features>\n"

static struct kmr_domxml *parse(const char *text)
{
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom = NULL;

    if (kmr_domxml_read_text(text, strlen(text), "f.xml", &dom, &error)) {
        fail_msg("%s", error.text);
    }
    return dom;
}

static void has(const char *text, const char *part)
{
    if (!strstr(text, part)) {
        fail_msg("no %s in\n%s", part, text);
    }
}

static void lacks(const char *text, const char *part)
{
    if (strstr(text, part)) {
        fail_msg("%s in\n%s", part, text);
    }
}

static char findings[8192];

static void collect(const struct kmr_check_finding *f, void *user)
{
    size_t n = strlen(findings);

    (void)user;
    snprintf(findings + n, sizeof(findings) - n, "%s %d [%s] %s\n",
             f->error ? "E" : "w", f->line, f->element, f->text);
}

static unsigned check(const char *text)
{
    struct kmr_domxml *dom = parse(text);
    unsigned n;

    findings[0] = '\0';
    n = kmr_check_xml(dom, collect, NULL);
    kmr_domxml_free(dom);
    return n;
}

/* One device: exactly one error, at line 6, with this label and words. */
static void bad_device(const char *xml, const char *label, const char *part)
{
    char text[4096];

    snprintf(text, sizeof(text), HEAD "<devices>\n%s</devices></domain>", xml);
    if (check(text) != 1) {
        fail_msg("%s: not one error:\n%s", xml, findings);
    }
    has(findings, label);
    has(findings, part);
    has(findings, "E 6 [");
}

static void good_device(const char *xml)
{
    char text[4096];

    snprintf(text, sizeof(text), HEAD "<devices>\n%s</devices></domain>", xml);
    if (check(text) != 0) {
        fail_msg("%s: refused:\n%s", xml, findings);
    }
}

#define DISK(attrs, driver)                                                 \
    "<disk type='file' device='disk' " attrs "><driver name='qemu' " driver \
    "/><target dev='vda' bus='virtio'/></disk>"

#define VIRTIO_SCSI "<controller type='scsi' index='0' model='virtio-scsi'/>"

static void test_check_disks(void **state)
{
    (void)state;
    good_device(DISK("", "type='raw' cache='none'"));
    good_device(DISK("", "type='raw' cache='directsync' io='native'"));
    good_device(DISK("", "type='raw'"));
    good_device("<disk device='cdrom'><target dev='hda' bus='ide'/></disk>");
    good_device("<disk device='cdrom'><target dev='sda' bus='sata'/></disk>");
    good_device("<disk><target dev='vdb'/><readonly/></disk>");
    bad_device("<disk><target dev='hda' bus='ide'/><readonly/></disk>",
               "[disk hda]", "ide-hd: ");
    good_device(VIRTIO_SCSI "<disk device='cdrom'><target dev='sda' "
                            "bus='scsi'/></disk>");
    good_device("<disk><target dev='sda' bus='scsi'/></disk>" VIRTIO_SCSI);
    bad_device("<disk><target dev='sda' bus='scsi'/></disk>", "[disk sda]",
               "add <controller type='scsi' index='0' model='virtio-scsi'/> to "
               "<devices>");
    bad_device("<disk><target dev='sda' bus='scsi'/><address type='drive' "
               "controller='1'/></disk>" VIRTIO_SCSI,
               "[disk sda]", "index='1'");
    bad_device(
        "<disk device='lun'><target dev='sda' bus='scsi'/></disk>" VIRTIO_SCSI,
        "[disk sda]", "say device='disk'");
    good_device(DISK("", "type='qcow2'"));
    good_device(DISK("", "type='qcow2' cache='directsync'"));
    bad_device(DISK("", "type='qcow2' cache='none'"), "[disk vda]",
               "say cache='directsync'");
    bad_device(DISK("", "type='qcow2' cache='writethrough'"), "[disk vda]",
               "say cache='directsync'");
    bad_device(DISK("", "type='vmdk'"), "[disk vda]", "convert");
    bad_device(DISK("", "type='raw' cache='writeback'"), "[disk vda]",
               "cache='none'");
    bad_device(DISK("", "type='raw' cache='unsafe'"), "[disk vda]", "unsafe");
    bad_device(DISK("", "type='raw' io='io_uring'"), "[disk vda]", "native");
    good_device(DISK("", "type='raw' iothread='1'"));
    bad_device("<disk><driver><iothreads/></driver><target dev='vda'/></disk>",
               "[disk vda]", "iothread=");
    bad_device("<disk><target dev='sda' bus='usb'/></disk>", "[disk sda]",
               "usb-storage: ");
    bad_device("<disk><target dev='hda'/></disk>", "[disk hda]",
               "bus='ide' is QEMU's ide-hd: can't be protected: its writes "
               "can't be held: write <target dev='vda' bus='virtio'/>");
    bad_device("<disk device='floppy'><target dev='fda'/></disk>", "[disk fda]",
               "floppy");
    bad_device("<disk type='nvme'><target dev='vda'/></disk>", "[disk vda]",
               "nvme");
    bad_device("<disk><target dev='vda'/><transient/></disk>", "[disk vda]",
               "transient");
}

static void test_check_network(void **state)
{
    (void)state;
    good_device("<interface type='bridge'><model type='virtio'/>"
                "<driver name='qemu'/></interface>");
    good_device("<interface type='bridge'><model type='e1000'/></interface>");
    good_device("<interface type='bridge'><model type='e1000e'/></interface>");
    bad_device("<interface type='bridge'><model type='rtl8139'/></interface>",
               "[interface]", "type='virtio'");
    bad_device("<interface type='bridge'/>", "[interface]",
               "without type= it becomes QEMU's rtl8139, not tried");
    good_device("<interface type='user'><model type='virtio'/></interface>");
    has(findings, "w 6 [interface]");
    bad_device("<interface type='bridge'><mac address='52:54:00:1:2:3'/>"
               "<model type='virtio'/></interface>",
               "[interface 52:54:00:1:2:3]", "<driver name='qemu'/>");
    bad_device("<interface type='bridge'><model type='virtio'/>"
               "<driver name='vhost'/></interface>",
               "[interface]", "vhost");
    good_device("<interface type='bridge'><model type='virtio'/>"
                "<driver name='qemu' queues='2'/></interface>");
    bad_device("<interface type='hostdev'/>", "[interface]", "hostdev");
    bad_device("<interface type='vhostuser'/>", "[interface]", "vhostuser");
}

static void test_check_others(void **state)
{
    static const char *const devices[] = {
        "hostdev", "redirdev", "filesystem", "shmem",  "tpm",
        "vsock",   "memory",   "smartcard",  "crypto", "iommu",
        "nvram",   "sound",    "hub",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(devices) / sizeof(devices[0]); i++) {
        char xml[64], label[64];

        snprintf(xml, sizeof(xml), "<%s/>", devices[i]);
        snprintf(label, sizeof(label), "[%s]", devices[i]);
        bad_device(xml, label, "");
    }
    good_device("<memballoon model='none'/>");
    good_device("<memballoon model='virtio'/><rng model='virtio'/>");
    bad_device("<memballoon model='virtio-transitional'/>", "[memballoon]",
               "write <memballoon model='virtio'/> instead");
    good_device("<video><model type='vga'/></video><graphics type='vnc'/>");
    bad_device("<video><model type='qxl'/></video>", "[video]", "'vga'");
    bad_device("<graphics type='vnc'/>", "[graphics]", "vga");
    good_device("<channel><target type='virtio'/></channel>"
                "<controller type='virtio-serial'/>"
                "<console type='pty'><target type='virtio'/></console>");
    good_device("<controller type='scsi' model='virtio-scsi'/>");
    bad_device("<controller type='scsi' model='lsilogic'/>", "[controller]",
               "lsi53c895a: ");
    bad_device("<controller type='pci' model='pcie-switch-upstream-port'>"
               "<model name='x3130-upstream'/></controller>",
               "[controller]", "name='x3130-upstream': not tried");
    bad_device("<controller type='new'/>", "[controller]",
               "type='new': this version of Kemari does not know it");
    bad_device("<input type='tablet' bus='virtio'/>", "[input]",
               "type='tablet' is QEMU's virtio-tablet-pci: not tried with "
               "Kemari yet: write <input type='tablet' bus='usb'/> instead");
    bad_device("<input type='x' bus='xen'/>", "[input]", "does not know");
    bad_device("<panic model='hyperv'/>", "[panic]", "does not know");
    bad_device("<video><model type='bochs'/></video>", "[video]",
               "bochs-display: not tried");
    bad_device("<serial type='pty'><target type='pci-serial'/></serial>",
               "[serial]", "write <serial type='pty'/> instead");
    bad_device("<memory model='nvdimm'/>", "[memory]", "nvdimm");
    bad_device("<shmem name='a'><model type='ivshmem-doorbell'/></shmem>",
               "[shmem]", "ivshmem-doorbell'");
    bad_device("<sound model='virtio'/>", "[sound]",
               "virtio-sound-pci: can't be protected: QEMU can't save");
    bad_device("<controller type='usb' model='ehci'/>", "[controller]",
               "qemu-xhci");
    good_device("<controller type='usb' model='qemu-xhci'/>"
                "<controller type='pci' model='pcie-root'/>"
                "<input type='tablet' bus='usb'/><serial type='pty'/>"
                "<console type='pty'><target type='serial'/></console>"
                "<panic model='isa'/><panic model='pvpanic'/><panic/>"
                "<controller type='pci' model='pcie-root-port'>"
                "<model name='ioh3420'/></controller>"
                "<controller type='sata'/><controller type='ide'/>"
                "<controller type='pci' model='dmi-to-pci-bridge'/>"
                "<input type='keyboard' bus='ps2'/><input type='mouse'/>"
                "<parallel type='null'/><video><model type='none'/></video>");
    bad_device(
        "<controller type='scsi' model='virtio-scsi'><driver iothread='1'/>"
        "</controller>",
        "[controller]", "iothread");
    assert_int_equal(check(HEAD "<vcpu>9</vcpu><devices/></domain>"), 1);
    has(findings, "E 5 [vcpu] 9 vCPUs");
    assert_int_equal(check(HEAD "<vcpu current='1'>2</vcpu><devices/>"
                                "</domain>"),
                     1);
    assert_int_equal(check(HEAD "<vcpu>8</vcpu><devices/></domain>"), 0);
    assert_int_equal(check("<domain type='qemu'><name>a</name>"
                           "<memory>1</memory><features><acpi/><vmcoreinfo/>"
                           "<hyperv><synic state='on'/><vapic state='on'/>"
                           "</hyperv></features><devices/></domain>"),
                     2);
    has(findings, "<vmcoreinfo>: not tried");
    has(findings, "enlightenment <synic> was not tried");
    assert_int_equal(check(HEAD "<iothreads>1</iothreads><devices/>"
                                "</domain>"),
                     0);
    assert_int_equal(check(HEAD "<maxMemory>9</maxMemory><devices/>"
                                "</domain>"),
                     1);
    assert_int_equal(check(HEAD "</domain>"), 1);
    assert_int_equal(check("<domain type='qemu'><name>a</name>"
                           "<memory>1</memory><devices/></domain>"),
                     1);
    has(findings, "[features]");
}

#define UEFI(loader, nvram) \
    HEAD "<os><loader " loader ">x</loader>" nvram "</os><devices/></domain>"

static void test_check_firmware(void **state)
{
    (void)state;
    assert_int_equal(check(HEAD "<os firmware='efi'/><devices/></domain>"), 0);
    assert_int_equal(check(UEFI("type='rom'", "")), 0);
    assert_int_equal(check(UEFI("readonly='yes' type='pflash'", "")), 0);
    assert_int_equal(check(UEFI("readonly='yes' type='pflash'",
                                "<nvram template='t'>y</nvram>")),
                     0);
    assert_int_equal(check(UEFI("readonly='yes' type='pflash'",
                                "<nvram type='file' format='raw'>"
                                "<source file='y'/></nvram>")),
                     0);
    assert_int_equal(check(UEFI("type='pflash'", "<nvram>y</nvram>")), 1);
    has(findings, "[os] a loader in flash memory that can be written to");
    assert_int_equal(check(UEFI("readonly='yes' secure='yes' type='pflash'",
                                "<nvram>y</nvram>")),
                     1);
    has(findings, "[os] secure boot");
    assert_int_equal(check(UEFI("readonly='yes' type='pflash'",
                                "<nvram type='network'><source/></nvram>")),
                     1);
    has(findings, "[os] <nvram type='network'>");
    assert_int_equal(check(UEFI("readonly='yes' type='pflash'",
                                "<nvram format='qcow2'>y</nvram>")),
                     1);
    has(findings, "[os] the variables of UEFI are protected in raw files only");
}

/* ---- the emulator ---- */

static char *fake_emulator(const char *dir, const char *name,
                           const char *script)
{
    static char path[128];
    FILE *f;

    snprintf(path, sizeof(path), "%s/%s", dir, name);
    f = fopen(path, "w");
    assert_non_null(f);
    fprintf(f, "#!/bin/sh\n%s\n", script);
    fclose(f);
    chmod(path, 0755);
    return path;
}

#define QMP_START                                                      \
    "echo '{\"QMP\":{}}'; echo '{\"return\":{}}'; echo '{\"return\":{" \
    "\"qemu\":{\"micro\":3,\"minor\":2,\"major\":7},\"package\":\"\"}}';"
#define QMP_ANSWER(id, names) \
    "echo '{\"return\":[" names "],\"id\":\"" id "\"}';"

static unsigned check_with(const char *xml, const char *emulator)
{
    const struct kmr_check_options options = { .emulator = emulator };

    findings[0] = '\0';
    return kmr_check_file(xml, &options, collect, NULL);
}

static void write_xml(const char *path, const char *text)
{
    FILE *f = fopen(path, "w");

    assert_non_null(f);
    fputs(text, f);
    fclose(f);
}

static void test_check_file(void **state)
{
    char dir[] = "/tmp/kmr-test-XXXXXX", xml[64], text[512], command[64];
    char *emu;

    (void)state;
    assert_non_null(mkdtemp(dir));
    chmod(dir, 0755); /* for the user that an emulator is started as */
    snprintf(xml, sizeof(xml), "%s/vm0.xml", dir);
    assert_int_equal(check_with(xml, NULL), 1);
    has(findings, "No such file");
    write_xml(xml, HEAD "<os><type machine='pc-q35-9'>hvm</type></os><devices>"
                        "\n<serial/></devices></domain>");
    assert_true(check_with(xml, NULL) >= 1);
    has(findings, "neither kemari.conf nor the XML names one");
    assert_true(check_with(xml, "/nonexistent/qemu") >= 1);
    has(findings, "/nonexistent/qemu: No such file");
    has(findings, "qemu-patches/build");

    /* the XML is held against what it has; it has nothing of root's */
    snprintf(
        text, sizeof(text),
        "test $(id -u) = 0 && exit 5; test -z \"$SECRET\" || exit 6; " QMP_START
            QMP_ANSWER("commands", "{\"name\":\"query-kemari\"}")
                QMP_ANSWER("machines", "{\"name\":\"pc-q35-8\"}")
                    QMP_ANSWER("devices", "{\"name\":\"VGA\"}"));
    if (geteuid() == 0) { /* Other users have no privileges to drop. */
        setenv("SECRET", "x", 1);
    }
    emu = fake_emulator(dir, "patched", text);
    check_with(xml, emu);
    unsetenv("SECRET");
    lacks(findings, "[emulator]");
    has(findings, "E 5 [os] Kemari's emulator does not know machine='pc-q35-9'"
                  ": say machine='q35'");
    has(findings, "E 6 [serial] without type= it becomes QEMU's isa-serial, "
                  "this emulator does not have it");
    emu =
        fake_emulator(dir, "unpatched",
                      QMP_START QMP_ANSWER("commands", "{\"name\":\"stop\"}"));
    assert_true(check_with(xml, emu) >= 1);
    has(findings, "unpatched is unpatched (QEMU 7.2.3 without query-kemari)");
    emu = fake_emulator(dir, "mute", "exit 0");
    assert_true(check_with(xml, emu) >= 1);
    has(findings, "does not talk QMP");
    emu = fake_emulator(dir, "broken", "echo no such machine >&2; exit 1");
    assert_true(check_with(xml, emu) >= 1);
    has(findings, "exited with status 1: no such machine");

    /* a file alone can't have root start a program */
    emu = fake_emulator(dir, "named", "echo >$(dirname $0)/started");
    snprintf(text, sizeof(text),
             HEAD "<devices>\n<emulator>%s</emulator></devices></domain>", emu);
    write_xml(xml, text);
    chmod(dir, 0777);
    assert_true(check_with(xml, NULL) >= 1);
    has(findings, "E 6 [emulator]");
    has(findings, "was not asked what it has");
    snprintf(text, sizeof(text), "%s/started", dir);
    assert_int_equal(access(text, F_OK), -1);
    snprintf(command, sizeof(command), "rm -r %s", dir);
    assert_int_equal(system(command), 0);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_check_disks),
        cmocka_unit_test(test_check_network),
        cmocka_unit_test(test_check_others),
        cmocka_unit_test(test_check_firmware),
        cmocka_unit_test(test_check_file),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
