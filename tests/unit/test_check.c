/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests the domain checker on single elements and with fake emulators.
 * tests/check has the tests with complete domains.
 */
#include "loop_help.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "kemarictl/check/domain.h"
#include "kemarictl/check/edit.h"
#include "kemarictl/check/finding.h"
#include "kemarictl/util/scratch.h"
#include "hypervisor/xmltree.h"
#include "hypervisor/domxml.h"

#define HEAD                                                                   \
    "<domain type='qemu'>\n<name>vm0</name>\n<memory unit='MiB'>64</memory>\n" \
    "<features><acpi/></features>\n"

static void assert_has(const char *text, const char *part)
{
    if (!strstr(text, part)) {
        fail_msg("no %s in\n%s", part, text);
    }
}

static void assert_lacks(const char *text, const char *part)
{
    if (strstr(text, part)) {
        fail_msg("%s in\n%s", part, text);
    }
}

static char findings[8192];

/* Formats `list` into `findings`, frees it, and returns its error count. */
static unsigned collect(GPtrArray *list)
{
    unsigned errors = kmr_finding_count_errors(list);

    findings[0] = '\0';
    for (unsigned i = 0; i < list->len; i++) {
        const struct kmr_finding *f = list->pdata[i];
        g_autofree char *text = kmr_finding_text(f);
        size_t n = strlen(findings);

        snprintf(findings + n, sizeof(findings) - n, "%s %d [%s] %s\n",
                 f->error ? "E" : "w", f->line, f->label, text);
    }
    g_ptr_array_unref(list);
    return errors;
}

static unsigned check(const char *text)
{
    KMR_CTL_SCRATCH_SCOPE;
    struct kmr_ctl_domain *domain = NULL;

    if (kmr_ctl_domain_parse(text, "f.xml", &domain) != 0) {
        fail_msg("%s", kmr_ctl_last_error());
    }
    return collect(kmr_check_domain_xml(domain));
}

/* Expects exactly one error for the device, with `label` and `part`. */
static void rejects(const char *xml, const char *label, const char *part)
{
    char text[4096];

    snprintf(text, sizeof(text), HEAD "<devices>\n%s</devices></domain>", xml);
    if (check(text) != 1) {
        fail_msg("%s: not one error:\n%s", xml, findings);
    }
    assert_has(findings, label);
    assert_has(findings, part);
    assert_has(findings, "E 6 [");
}

static void accepts(const char *xml)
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
    accepts(DISK("", "type='raw' cache='none'"));
    accepts(DISK("", "type='raw' cache='directsync' io='native'"));
    accepts(DISK("", "type='raw'"));
    accepts("<disk device='cdrom'><target dev='hda' bus='ide'/></disk>");
    accepts("<disk device='cdrom'><target dev='sda' bus='sata'/></disk>");
    accepts("<disk><target dev='vdb'/><readonly/></disk>");
    rejects("<disk><target dev='hda' bus='ide'/><readonly/></disk>",
            "[disk hda]", "no read-only disks");
    accepts(VIRTIO_SCSI "<disk device='cdrom'><target dev='sda' "
                        "bus='scsi'/></disk>");
    accepts("<disk><target dev='sda' bus='scsi'/></disk>" VIRTIO_SCSI);
    rejects("<disk><target dev='sda' bus='scsi'/></disk>", "[disk sda]",
            "add <controller type='scsi' index='0' model='virtio-scsi'/> to "
            "<devices>");
    rejects("<disk><target dev='sda' bus='scsi'/><address type='drive' "
            "controller='1'/></disk>" VIRTIO_SCSI,
            "[disk sda]", "index='1'");
    rejects(
        "<disk device='lun'><target dev='sda' bus='scsi'/></disk>" VIRTIO_SCSI,
        "[disk sda]", "set device='disk'");
    accepts(DISK("", "type='qcow2'"));
    accepts(DISK("", "type='qcow2' cache='directsync'"));
    rejects(DISK("", "type='vmdk'"), "[disk vda]", "convert");
    accepts(DISK("", "type='qcow2' cache='unsafe' io='io_uring'"));
    accepts(DISK("", "type='raw' iothread='1' copy_on_read='on'"));
    rejects("<disk><target dev='sda' bus='usb'/></disk>", "[disk sda]",
            "usb-storage) is ");
    accepts("<disk><target dev='hda'/></disk>");
    accepts("<disk device='floppy'><target dev='fda'/></disk>");
    rejects(
        "<disk device='floppy'><source file='/a'/><target dev='fda'/></disk>",
        "[disk fda]", "specify <readonly/>");
    rejects("<disk><source><slices/></source><target dev='vda'/></disk>",
            "[disk vda]", "copy the slice");
    rejects("<disk type='nvme'><target dev='vda'/></disk>", "[disk vda]",
            "nvme");
    rejects("<disk><target dev='vda'/><transient/></disk>", "[disk vda]",
            "transient");
}

static void test_check_network(void **state)
{
    (void)state;
    accepts("<interface type='bridge'><model type='virtio'/>"
            "<driver name='qemu'/></interface>");
    accepts("<interface type='bridge'><model type='e1000'/></interface>");
    accepts("<interface type='bridge'><model type='e1000e'/></interface>");
    rejects("<interface type='bridge'><mac address='52:54:00:1:2:3'/>"
            "<model type='pcnet'/></interface>",
            "[interface 52:54:00:1:2:3]", "type='virtio'");
    accepts("<interface type='user'><model type='virtio'/></interface>");
    assert_has(findings, "w 6 [interface]");
    accepts("<interface type='bridge'><model type='virtio'/>"
            "<driver name='vhost' queues='2'/></interface>");
    rejects("<interface type='hostdev'/>", "[interface]", "hostdev");
    rejects("<interface type='vhostuser'/>", "[interface]", "vhostuser");
}

static void test_check_others(void **state)
{
    static const char *const devices[] = {
        "hostdev", "redirdev",  "filesystem", "shmem", "tpm",   "vsock",
        "memory",  "smartcard", "crypto",     "iommu", "nvram",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(devices) / sizeof(devices[0]); i++) {
        char xml[64], label[64];

        snprintf(xml, sizeof(xml), "<%s/>", devices[i]);
        snprintf(label, sizeof(label), "[%s]", devices[i]);
        rejects(xml, label, "");
    }
    accepts("<memballoon model='none'/>");
    accepts("<memballoon model='virtio'/><rng model='virtio'/>");
    rejects("<hostdev><source><address bus='0x0a' slot='0' function='1'/>"
            "</source></hostdev>",
            "[hostdev PCI 0000:0a:00.1]", "cannot be replicated");
    rejects("<hostdev><source><vendor id='0x46d'/><product id='0xc52b'/>"
            "</source></hostdev>",
            "[hostdev USB 046d:c52b]", "cannot be replicated");
    rejects("<hostdev><source><address bus='1' device='4'/></source></hostdev>",
            "[hostdev USB bus 1 device 4]", "cannot be replicated");
    rejects("<serial type='dev'><source path='/dev/ttyS0'/></serial>",
            "[serial /dev/ttyS0]", "passed through");
    rejects("<filesystem><source dir='/srv'/></filesystem>",
            "[filesystem /srv]", "cannot be buffered");
    accepts("<channel><target type='virtio'/></channel>"
            "<controller type='virtio-serial'/>"
            "<console type='pty'><target type='virtio'/></console>");
    accepts("<controller type='scsi' model='virtio-scsi'/>");
    rejects("<controller type='scsi' model='lsilogic'/>", "[controller]",
            "lsi53c895a) is ");
    rejects("<controller type='new'/>", "[controller]",
            "type='new' is unknown to this version of Kemari");
    rejects("<input type='evdev'><source dev='/dev/a'/></input>",
            "[input /dev/a]", "passed through");
    rejects("<input type='x' bus='xen'/>", "[input]", "is unknown");
    rejects("<panic model='s390'/>", "[panic]", "is unknown");
    rejects("<serial type='pty'><target type='usb-serial'/></serial>",
            "[serial]", "replace this element with <serial type='pty'/>");
    rejects("<memory model='nvdimm'/>", "[memory]", "nvdimm");
    rejects("<shmem name='a'><model type='ivshmem-doorbell'/></shmem>",
            "[shmem]", "ivshmem-doorbell'");
    rejects("<sound model='virtio'/>", "[sound]",
            "virtio-sound-pci) is not supported: QEMU cannot save");
    rejects("<controller type='usb' model='pci-ohci'/>", "[controller]",
            "qemu-xhci");
    accepts("<controller type='usb' model='qemu-xhci'/>"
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
}

static void test_check_desktop(void **state)
{
    (void)state;
    accepts("<video><model type='vga'/></video><graphics type='vnc'/>");
    accepts("<graphics type='spice'/><channel type='spicevmc'/>"
            "<redirdev type='spicevmc'/><sound model='ich9'/>");
    accepts("<audio type='pipewire'/>");
    assert_has(findings, "w 6 [audio]");
    rejects("<video><model type='qxl'/></video>", "[video]",
            "<model type='vga'/>");
    rejects("<video/><video><model type='qxl'/></video>", "[video]",
            "'virtio'");
    rejects("<video/><video><model type='qxl' primary='yes'/></video>",
            "[video]", "'vga' primary");
    rejects("<video><model type='virtio'><acceleration accel3d='yes'/></model>"
            "</video>",
            "[video]", "3D");
    rejects("<video><model type='virtio' blob='on'/></video>", "[video]",
            "blob");
    rejects("<video><driver name='vhostuser'/></video>", "[video]",
            "vhost-user");
    rejects("<graphics type='spice'><gl enable='yes'/></graphics>",
            "[graphics]", "OpenGL");
    rejects("<graphics type='sdl'/>", "[graphics]", "type='vnc'");
    rejects("<graphics type='egl-headless'/><graphics type='spice'/>",
            "[graphics]", "remove this");
    rejects("<redirdev type='tcp'/>", "[redirdev]", "cannot be replicated");
    rejects("<channel type='qemu-vdagent'/>", "[channel]", "set type='pty'");
}

static void test_check_machine(void **state)
{
    (void)state;
    assert_int_equal(check(HEAD "<vcpu>65</vcpu><devices/></domain>"), 1);
    assert_has(findings, "E 5 [vcpu] 65 vCPUs");
    assert_int_equal(check(HEAD "<vcpu current='1'>240</vcpu><devices/>"
                                "</domain>"),
                     0);
    assert_int_equal(check(HEAD "<vcpu>64</vcpu><devices/></domain>"), 0);
    assert_int_equal(check("<domain type='qemu'><name>a</name>"
                           "<memory>1</memory><features><acpi/><new/>"
                           "<hyperv><synic state='on'/><reenlightenment/>"
                           "</hyperv></features><devices/></domain>"),
                     2);
    assert_has(findings, "<new> is not tested");
    assert_has(findings, "<reenlightenment> cannot migrate");
    assert_int_equal(check(HEAD "<iothreads>1</iothreads><devices/>"
                                "</domain>"),
                     0);
    assert_int_equal(check(HEAD "<launchSecurity/><devices/>"
                                "</domain>"),
                     1);
    assert_int_equal(check(HEAD "</domain>"), 1);
    assert_int_equal(check("<domain type='qemu'><name>a</name>"
                           "<memory>1</memory><devices/></domain>"),
                     1);
    assert_has(findings, "[features]");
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
    assert_has(findings, "[os] a writable pflash loader");
    assert_int_equal(check(UEFI("readonly='yes' secure='yes' type='pflash'",
                                "<nvram>y</nvram>")),
                     0);
    assert_int_equal(check(UEFI("readonly='yes' type='pflash'",
                                "<nvram type='network'><source/></nvram>")),
                     1);
    assert_has(findings, "[os] <nvram type='network'>");
    assert_int_equal(check(UEFI("readonly='yes' type='pflash'",
                                "<nvram format='qcow2'>y</nvram>")),
                     1);
    assert_has(findings, "[os] <nvram format='qcow2'> is not supported");
}

/* Punctuation in an operand must not affect how an edit is applied. */
static void test_edits(void **state)
{
    static const char xml[] = "<domain>\n<disk><source/></disk></domain>";
    static const char path[] = "/a: remove it, and <b> & 'c'";
    xmlDoc *doc = kmr_xml_parse(xml, strlen(xml));
    xmlNode *disk = kmr_xml_child(xmlDocGetRootElement(doc), "disk");
    json_auto_t *edits = json_array();

    (void)state;
    assert_false(kmr_edit_is_automatic(edits));
    kmr_edit_set_child(edits, "<source file='%s'/>", path);
    assert_true(kmr_edit_is_automatic(edits));
    assert_false(kmr_edit_apply(edits, doc, 3));
    assert_true(kmr_edit_apply(edits, doc, 2));
    assert_true(kmr_xml_prop_is(kmr_xml_child(disk, "source"), "file", path));
    kmr_edit_manual(edits, "remove it");
    assert_false(kmr_edit_is_automatic(edits));
    xmlFreeDoc(doc);
}

/* ---- The emulator ---- */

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

    return collect(kmr_check_domain_file(xml, &options));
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
    chmod(dir, 0755); /* The emulator runs as another user. */
    snprintf(xml, sizeof(xml), "%s/vm0.xml", dir);
    assert_int_equal(check_with(xml, NULL), 1);
    assert_has(findings, "No such file");
    write_xml(xml, HEAD "<os><type machine='pc-q35-9'>hvm</type></os><devices>"
                        "\n<serial/></devices></domain>");
    assert_true(check_with(xml, NULL) >= 1);
    assert_has(findings, "Kemari's emulator is not installed");
    assert_true(check_with(xml, "/nonexistent/qemu") >= 1);
    assert_has(findings, "/nonexistent/qemu: No such file");
    assert_has(findings, "qemu-patches/build");

    /* The probe drops root's privileges, and its result applies to the XML. */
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
    assert_lacks(findings, "[emulator]");
    assert_has(findings,
               "E 5 [os] Kemari's emulator does not know machine='pc-q35-9'"
               "; set machine='q35'");
    assert_has(findings, "E 6 [serial] the default type (QEMU device "
                         "isa-serial) is not built into the emulator");
    emu =
        fake_emulator(dir, "unpatched",
                      QMP_START QMP_ANSWER("commands", "{\"name\":\"stop\"}"));
    assert_true(check_with(xml, emu) >= 1);
    assert_has(findings,
               "unpatched is unpatched (QEMU 7.2.3 without query-kemari)");
    emu = fake_emulator(dir, "mute", "exit 0");
    assert_true(check_with(xml, emu) >= 1);
    assert_has(findings, "no valid QMP response");
    emu = fake_emulator(dir, "broken", "echo no such machine >&2; exit 1");
    assert_true(check_with(xml, emu) >= 1);
    assert_has(findings, "exited with status 1: no such machine");

    /* A domain XML must not be able to make root run a program. */
    emu = fake_emulator(dir, "named", "echo >$(dirname $0)/started");
    snprintf(text, sizeof(text),
             HEAD "<devices>\n<emulator>%s</emulator></devices></domain>", emu);
    write_xml(xml, text);
    chmod(dir, 0777);
    assert_true(check_with(xml, NULL) >= 1);
    assert_has(findings, "E 6 [emulator]");
    assert_has(findings, "was not probed");
    snprintf(text, sizeof(text), "%s/started", dir);
    assert_int_equal(access(text, F_OK), -1);
    snprintf(command, sizeof(command), "rm -r %s", dir);
    assert_int_equal(system(command), 0);
}

static void test_suggested_target_is_free(void **state)
{
    g_autoptr(GString) text = g_string_new(HEAD "<devices>");

    (void)state;
    for (char letter = 'a'; letter <= 'z'; letter++) {
        g_string_append_printf(text, "<disk><target dev='vd%c'/></disk>",
                               letter);
    }
    g_string_append(text, "<disk><target dev='sda' bus='usb'/></disk>"
                          "<disk><target dev='sdb' bus='usb'/></disk>"
                          "</devices></domain>");
    check(text->str);
    assert_has(findings, "<target dev='vdaa' bus='virtio'/>");
    assert_has(findings, "<target dev='vdab' bus='virtio'/>");
}

static void test_ide_disk_on_q35(void **state)
{
    (void)state;
    check(HEAD "<os><type machine='q35'>hvm</type></os><devices>"
               "<disk><target dev='hda' bus='ide'/></disk></devices></domain>");
    assert_has(findings, "<target dev='sda' bus='sata'/>");
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_check_disks),
        cmocka_unit_test(test_check_network),
        cmocka_unit_test(test_check_others),
        cmocka_unit_test(test_check_desktop),
        cmocka_unit_test(test_check_machine),
        cmocka_unit_test(test_check_firmware),
        cmocka_unit_test(test_check_file),
        cmocka_unit_test(test_edits),
        cmocka_unit_test(test_suggested_target_is_free),
        cmocka_unit_test(test_ide_disk_on_q35),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
