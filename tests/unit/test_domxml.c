/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the parsing and derivation of domain XML, and the matching of disks. */
#include "common/vm_id.h"
#include "loop_help.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/domxml.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/domxml_roms.h"
#include "hypervisor/live_domain.h"
#include "hypervisor/xmltree.h"

#define HEAD                                                                   \
    "<domain type='qemu'>\n<name>vm0</name>\n<memory unit='MiB'>64</memory>\n" \
    "<features><acpi/></features>\n"
#define INSTANCE "11111111-2222-4333-8444-555555555555"

static struct kmr_domxml *parse(const char *text)
{
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom = NULL;

    if (kmr_domxml_read_text(text, strlen(text), "f.xml", &dom, &error)) {
        fail_msg("%s", error.text);
    }
    return dom;
}

static void refused(const char *text, int line, const char *part)
{
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom = NULL;

    assert_int_equal(kmr_domxml_read_text(text, strlen(text), "f.xml", &dom,
                                          &error),
                     -EBADMSG);
    assert_null(dom);
    assert_int_equal(error.line, line);
    assert_non_null(strstr(error.text, "f.xml"));
    if (!strstr(error.text, part)) {
        fail_msg("'%s' lacks '%s'", error.text, part);
    }
}

static void test_refused(void **state)
{
    struct kmr_domxml_error error;
    struct kmr_domxml *dom = NULL;
    size_t len = KMR_DOMXML_TEXT_MAX + 1;
    char *big = calloc(1, len);

    (void)state;
    refused("", 0, "empty");
    refused("<domain type='kvm'>\n<name>a</name>\n<oops>\n</domain>\n", 4,
            "f.xml:4: ");
    refused("<network/>", 1, "<network>");
    refused("<domain type='xen'/>", 1, "type='kvm'");
    refused("<domain type='kvm'>\n<name>a/b</name></domain>", 2, "<name>");
    refused("<domain type='kvm'>\n<name>a&#10;b</name></domain>", 2, "<name>");
    refused("<domain type='kvm'>\n\n<uuid/></domain>", 1, "<name>");
    refused("<domain type='kvm'><name>a</name>\n<uuid>zz</uuid></domain>", 2,
            "UUID");
    refused("<domain type='kvm'><name>a</name></domain>", 1, "<memory>");
    refused("<domain type='kvm'><name>a</name>\n<memory>-5</memory></domain>",
            2, "<memory>");
    refused("<domain type='kvm'><name>a</name><memory>5000</memory>\n"
            "<vcpu>two</vcpu></domain>",
            2, "<vcpu>");
    refused("<!DOCTYPE domain [<!ENTITY a 'b'>]><domain type='kvm'>"
            "<name>&a;</name></domain>",
            0, "DOCTYPE");
    assert_int_equal(kmr_domxml_read_text(big, len, "f.xml", &dom, &error),
                     -E2BIG);
    assert_int_equal(kmr_domxml_read_file("/nonexistent/x.xml", &dom, &error),
                     -ENOENT);
    assert_string_equal(error.text,
                        "/nonexistent/x.xml: No such file or directory");
    assert_true(kmr_domxml_read_file("/tmp", &dom, &error) < 0);
    free(big);
}

static void test_accessors(void **state)
{
    struct kmr_domxml *dom =
        parse("<domain type='kvm'><name>vm-0.a</name>"
              "<uuid>6B656D61-7269-5D00-8000-6E616D657300</uuid>"
              "<memory unit='GiB'>2</memory><vcpu current='1'>4</vcpu>"
              "<devices><emulator>/usr/bin/q</emulator></devices></domain>");

    (void)state;
    assert_string_equal(kmr_domxml_name(dom), "vm-0.a");
    assert_string_equal(kmr_domxml_uuid(dom),
                        "6b656d61-7269-5d00-8000-6e616d657300");
    assert_string_equal(kmr_domxml_emulator(dom), "/usr/bin/q");
    assert_int_equal(kmr_domxml_vcpus(dom), 4);
    kmr_domxml_free(dom);

    /* The UUID that is derived from a name must never change. */
    dom = parse(HEAD "<devices/></domain>");
    assert_string_equal(kmr_domxml_uuid(dom),
                        "11b34898-238f-54e3-b7e8-5314a2d3fa06");
    assert_null(kmr_domxml_emulator(dom));
    kmr_domxml_free(dom);
}

#define NAME_32 "abcdefghabcdefghabcdefghabcdefgh"

/* Stored data has these IDs, so they must never change. */
static void test_ids(void **state)
{
    static const char *const cases[][2] = {
        { "101-web", "101-web" },
        { "Windows 10", "Windows_10.b31d8319" },
        { " web ", "web.5a3ec7c4" },
        { "-web.example", "web_example.86faa0b5" },
        { "\xe4\xbc\x9a", "vm.5ba1e3c0" },
        { NAME_32 NAME_32, NAME_32 NAME_32 },
        { NAME_32 NAME_32 "x", NAME_32 ".29d9ea95" },
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        g_autofree char *xml =
            g_strconcat("<domain type='kvm'><name>", cases[i][0],
                        "</name><memory>1</memory></domain>", NULL);
        struct kmr_domxml *dom = parse(xml);
        g_autofree char *name = kmr_vm_id_name(cases[i][1]);

        assert_string_equal(kmr_domxml_name(dom), cases[i][1]);
        assert_string_equal(kmr_domxml_domain_name(dom), cases[i][0]);
        assert_string_equal(name, cases[i][0]);
        assert_true(kmr_vm_id_is(cases[i][1], cases[i][1]));
        kmr_domxml_free(dom);
    }
}

/* Memory units are parsed as libvirt parses them. */
static void test_memory(void **state)
{
    static const struct {
        const char *unit, *size;
        uint64_t kib; /* 0 if the size is invalid */
    } sizes[] = {
        { "mib", "64", 64 << 10 },
        { "g", "1", 1 << 20 },
        { "MB", "1", 977 },
        { "Bytes", "1025", 2 },
        { "EiB", "1", 1ULL << 50 },
        { "EiB", "17", 0 },
        { "", "1", 0 },
        { "MiBs", "1", 0 },
        { "x", "1", 0 },
    };
    struct kmr_domxml_error error;
    struct kmr_domxml *dom;
    char text[256];

    (void)state;
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        int err;

        snprintf(text, sizeof(text),
                 "<domain type='kvm'><name>a</name><memory unit='%s'>%s"
                 "</memory></domain>",
                 sizes[i].unit, sizes[i].size);
        err = kmr_domxml_read_text(text, strlen(text), "f", &dom, &error);
        assert_int_equal(err, sizes[i].kib ? 0 : -EBADMSG);
        if (err == 0) {
            kmr_domxml_free(dom);
        }
    }
}

static char *derive(const char *text, enum kmr_domxml_role role,
                    const char *emulator)
{
    struct kmr_domxml_pair pair = { .role = role,
                                    .instance = INSTANCE,
                                    .generation = 12 };
    struct kmr_domxml *dom = parse(text);
    char *ret = NULL;

    if (role == KMR_DOMXML_STANDBY) {
        strcpy(pair.peer, "21111111-2222-4333-8444-555555555555");
    }
    assert_int_equal(kmr_domxml_derive(dom, emulator, &pair, &ret), 0);
    kmr_domxml_free(dom);
    return ret;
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

static const char full[] =
    "<domain type='qemu' id='7'"
    " xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>"
    "<!-- mine --><name>vm0</name><memory>65536</memory>"
    "<metadata><my:own xmlns:my='urn:x'>kept &amp; safe</my:own></metadata>"
    "<on_poweroff>preserve</on_poweroff><on_crash>coredump-restart</on_crash>"
    "<devices><emulator>/usr/bin/old</emulator>"
    "<disk type='network' device='disk'><driver name='qemu' type='raw'/>"
    "<source protocol='nbd' name='vm0'><host name='10.77.3.100'/></source>"
    "<target dev='vda' bus='virtio'/></disk>"
    "<disk type='file'><driver name='qemu' type='raw' cache='directsync'/>"
    "<target dev='vdb' bus='virtio'/></disk>"
    "<disk type='file'><driver name='qemu' type='qcow2'/>"
    "<target dev='vdc' bus='virtio'/></disk>"
    "<disk type='file'><driver name='qemu' type='raw' io='threads'/>"
    "<target dev='vdd' bus='virtio'/></disk>"
    "<disk type='block'><driver name='qemu' type='raw' io='threads'/>"
    "<target dev='vde' bus='virtio'/></disk>"
    "<disk type='file' device='cdrom'><driver name='qemu'/>"
    "<target dev='sda'/></disk>"
    "<watchdog model='i6300esb' action='poweroff'/>"
    "<watchdog model='itco' action='reset'/></devices>"
    "<seclabel type='dynamic' model='dac'/><seclabel type='none' model='x'/>"
    "<qemu:commandline><qemu:arg value='-L'/><qemu:arg value='/fw'/>"
    "</qemu:commandline></domain>";

static void test_itco_keeps_its_action(void **state)
{
    char *primary = derive(full, KMR_DOMXML_PRIMARY, NULL);
    g_autoptr(GString) live = g_string_new(primary);
    char *standby, *plain;

    (void)state;
    has(primary, "\"-watchdog-action\"/>\n    <qemu:arg value=\"pause\"/>");
    /* Since 9.1, libvirt adds its default element to the running domain. */
    g_string_replace(live, "value=\"pause\"", "value=\"none\"", 1);
    g_string_replace(live, "</devices>",
                     "<watchdog model='itco' action='reset'/></devices>", 1);
    standby = derive(live->str, KMR_DOMXML_STANDBY, NULL);
    has(standby, "\"-watchdog-action\"/>\n    <qemu:arg value=\"none\"/>");
    has(standby, "ICH9-LPC.noreboot=off");
    plain = derive(standby, KMR_DOMXML_PLAIN, NULL);
    has(plain, "\"-watchdog-action\"/>\n    <qemu:arg value=\"none\"/>");
    free(primary);
    free(standby);
    free(plain);
}

static void test_derive(void **state)
{
    char *primary = derive(full, KMR_DOMXML_PRIMARY, "/opt/new&better");
    char *standby = derive(full, KMR_DOMXML_STANDBY, "/opt/new&better");
    char *chain, *again, *p;

    (void)state;
    has(primary, "<emulator>/opt/new&amp;better</emulator>");
    has(primary, "<uuid>11b34898-238f-54e3-b7e8-5314a2d3fa06</uuid>");
    has(primary, "<on_poweroff>destroy</on_poweroff>");
    has(primary, "<on_reboot>restart</on_reboot>");
    has(primary, "<on_crash>preserve</on_crash>");
    has(primary, "<driver name=\"qemu\" type=\"raw\" error_policy=\"stop\" "
                 "rerror_policy=\"stop\" cache=\"none\"/>");
    has(primary, "cache=\"directsync\" error_policy=\"stop\" "
                 "rerror_policy=\"stop\" io=\"native\"/>");
    has(primary, "type=\"qcow2\" error_policy=\"stop\" "
                 "rerror_policy=\"stop\" cache=\"none\" io=\"native\"/>");
    /* A file may be on NFS, but a block device cannot. */
    has(primary, "type=\"raw\" io=\"native\" error_policy");
    has(primary, "type=\"raw\" io=\"threads\" error_policy");
    has(primary, "<watchdog model=\"i6300esb\" action=\"pause\"/>");
    assert_null(strstr(primary, "itco"));    /* built into q35 */
    has(primary, "<driver name=\"qemu\"/>"); /* The CD-ROM is unchanged. */
    lacks(primary, "memballoon"); /* The guest gets libvirt's default. */
    has(primary, "kept &amp; safe");
    has(primary, "<!-- mine -->");
    has(primary, "instance=\"" INSTANCE "\"");
    has(primary, "generation=\"12\"");
    has(primary,
        "<qemu:arg value=\"socket,id=kemari,path=/run/kemari/monitor/" INSTANCE
        ",server=on,wait=off\"/>");
    has(primary, "<qemu:arg value=\"chardev=kemari,mode=control\"/>");
    has(primary, "<qemu:arg value=\"migration.x-kemari-pin-disks=on\"/>");
    has(standby, "<qemu:arg value=\"migration.x-kemari-pin-disks=on\"/>");
    lacks(primary, "-incoming");
    lacks(primary, " id=\"7\"");
    lacks(primary, "dynamic");
    has(primary, "<seclabel type=\"none\"");
    has(standby, "<qemu:arg value=\"/fw\"/>");
    p = strstr(standby, "<qemu:arg value=\"-incoming\"/>");
    assert_non_null(p);
    has(p, "<qemu:arg value=\"defer\"/>");
    p = strstr(standby, "chardev=kemari,");
    assert_non_null(p);
    lacks(p + 1, "chardev=kemari,");

    /* Deriving from a derived XML equals deriving from the original. */
    chain = derive(standby, KMR_DOMXML_PRIMARY, NULL);
    assert_string_equal(chain, primary);
    again = derive(chain, KMR_DOMXML_STANDBY, NULL);
    assert_string_equal(again, standby);

    has(standby, "role=\"standby\"");
    has(standby, "peer=\"21111111-2222-4333-8444-555555555555\"");
    free(primary);
    free(standby);
    free(chain);
    free(again);
}

static void test_derive_minimal(void **state)
{
    char *text = derive(HEAD "</domain>", KMR_DOMXML_STANDBY, "/e");
    char *plain;

    (void)state;
    has(text, "<qemu:commandline xmlns:qemu=\"http://libvirt.org/schemas/"
              "domain/qemu/1.0\">");
    has(text, "<emulator>/e</emulator>");
    plain = derive(text, KMR_DOMXML_PLAIN, NULL);
    lacks(plain, "incoming");
    lacks(plain, "-chardev");
    lacks(plain, "metadata");
    free(text);
    free(plain);
}

static void test_rom_sizes(void **state)
{
    struct kmr_domxml *dom =
        parse(HEAD "<override xmlns='" KMR_DOMXML_QEMU_NS "'>"
                   "<device alias='ua-own'><frontend><property name='x'/>"
                   "</frontend></device></override></domain>");
    xmlNode *root = xmlDocGetRootElement(kmr_domxml_doc(dom));
    json_auto_t *old = json_pack("{s:i}", "net0", 1024);
    json_auto_t *new = json_pack("{s:i}", "net1", 262144);
    char *text, *plain;

    (void)state;
    kmr_domxml_roms_set_sizes(root, old);
    kmr_domxml_roms_set_sizes(root, new);
    text = kmr_xml_dump(kmr_domxml_doc(dom), NULL);
    lacks(text, "net0");
    has(text, "262144");
    plain = derive(text, KMR_DOMXML_PLAIN, NULL);
    lacks(plain, "romsize");
    has(plain, "ua-own");
    free(text);
    free(plain);
    kmr_domxml_free(dom);
}

/* Both nodes have /dev/sdb and /dev/sdc. This is the standby's /dev/sdc. */
static struct kmr_shareddisk standby_sdc;

static int find_on_primary(const char *path, const char *sys,
                           struct kmr_shareddisk *ret_disk)
{
    (void)sys;
    memset(ret_disk, 0, sizeof(*ret_disk));
    snprintf(ret_disk->id, sizeof(ret_disk->id), "naa.%c", path[7]);
    snprintf(ret_disk->media, sizeof(ret_disk->media), "%c", path[7]);
    ret_disk->sectors = 2048;
    return 0;
}

static int find_on_standby(const char *path, const char *sys,
                           struct kmr_shareddisk *ret_disk)
{
    find_on_primary(path, sys, ret_disk);
    if (strcmp(path, "/dev/sdc") == 0) {
        *ret_disk = standby_sdc;
        return standby_sdc.sectors ? 0 : -ENOENT;
    }
    return 0;
}

static void compare(const char *xml, const char *expected)
{
    struct kmr_domxml *dom = parse(xml);
    char why[512] = "";
    int err = kmr_domxml_compare_disks(dom, find_on_standby, why, sizeof(why));

    assert_int_equal(err, expected ? -ESTALE : 0);
    if (expected && !strstr(why, expected)) {
        fail_msg("%s", why);
    }
    kmr_domxml_free(dom);
}

static void test_disks(void **state)
{
    static const char xml[] = HEAD
        "<devices>"
        "<disk type='block'><source dev='/dev/sdb'/><target dev='vda'/></disk>"
        "<disk type='file'><source file='/a'/><target dev='vdb'/>"
        "<backingStore type='block'><source dev='/dev/sdc'/></backingStore>"
        "</disk></devices></domain>";
    char *annotated, *again;

    (void)state;
    assert_int_equal(kmr_domxml_annotate_disks(xml, find_on_primary, NULL, NULL,
                                               NULL, &annotated),
                     0);
    find_on_primary("/dev/sdc", NULL, &standby_sdc);
    compare(annotated, NULL);
    standby_sdc.sectors++;
    compare(annotated, "disk vdb: /dev/sdc has 2049 sectors here, and 2048 on");
    find_on_primary("/dev/sdd", NULL, &standby_sdc);
    compare(annotated, "identifier is 'naa.d', but 'naa.c' on the primary's");
    standby_sdc.sectors = 0;
    compare(annotated,
            "disk vdb: cannot find block device /dev/sdc on this node");
    compare(xml, NULL); /* Without annotations, nothing is compared. */
    /* A promoted standby replaces the annotations with its own. */
    assert_int_equal(kmr_domxml_annotate_disks(annotated, find_on_primary, NULL,
                                               NULL, NULL, &again),
                     0);
    assert_string_equal(annotated, again);
    free(annotated);
    free(again);
}

static void test_look_alike_disk(void **state)
{
    static const char xml[] = HEAD
        "<devices>"
        "<disk type='block'><source dev='/dev/sdc'/><target dev='vda'/></disk>"
        "</devices></domain>";
    char *annotated;

    (void)state;
    assert_int_equal(kmr_domxml_annotate_disks(xml, find_on_primary, NULL, NULL,
                                               NULL, &annotated),
                     0);
    find_on_primary("/dev/sdc", NULL, &standby_sdc);
    compare(annotated, NULL);
    standby_sdc.media[0] = 'x';
    compare(annotated, "/dev/sdc is on other disks than on the primary's node");
    standby_sdc.media[0] = '\0';
    compare(annotated, "/dev/sdc has no WWID or serial number");
    free(annotated);
}

/* Checks the standby's <nvram> if this node's XML contains `local_nvram`. */
static void check_nvram(const char *local_nvram, const char *expected)
{
    g_autofree char *xml =
        g_strconcat(HEAD "<os>", local_nvram, "</os></domain>", NULL);
    struct kmr_domxml *local = parse(xml);
    struct kmr_domxml *dom =
        parse(HEAD "<os><nvram template='/t'>/theirs</nvram></os></domain>");
    xmlChar *text;
    char why[512];
    int len;

    assert_int_equal(kmr_domxml_use_local_disks(dom, local, why, sizeof(why)),
                     0);
    xmlDocDumpMemory(kmr_domxml_doc(dom), &text, &len);
    if (!strstr((char *)text, expected) || strstr((char *)text, "/theirs")) {
        fail_msg("%s", text);
    }
    xmlFree(text);
    kmr_domxml_free(dom);
    kmr_domxml_free(local);
}

static void test_nvram(void **state)
{
    (void)state;
    check_nvram("<nvram template='/u'>/ours</nvram>", "template=\"/u\">/ours<");
    check_nvram("<nvram>/ours</nvram>", "template=\"/t\">/ours<");
    check_nvram("", "<nvram template=\"/t\"/>");
}

/* `expected` is the list for kemari-reserve, or a prefix of the error. */
static void check_reservable(const char *disks, const char *expected)
{
    g_autofree char *xml =
        g_strconcat(HEAD "<devices>", disks, "</devices></domain>", NULL);
    struct kmr_domxml_pair pair = { .role = KMR_DOMXML_PRIMARY,
                                    .instance = "new",
                                    .reserved = true };
    struct kmr_domxml *dom = parse(xml);
    g_autofree char *list = NULL;
    char *derived, why[256];

    assert_int_equal(kmr_domxml_derive(dom, NULL, &pair, &derived), 0);
    if (kmr_domxml_reservable(derived, &list, why, sizeof(why)) == 0) {
        assert_string_equal(list, expected);
    } else if (!g_str_has_prefix(why, expected)) {
        fail_msg("%s", why);
    }
    free(derived);
    kmr_domxml_free(dom);
}

static void test_reserved(void **state)
{
    (void)state;
    check_reservable(
        "<disk type='block'><source dev='/dev/sdb'/></disk>"
        "<disk device='cdrom'><source file='/cd'/></disk>"
        "<disk type='network'><source protocol='nbd' name='a b@old'>"
        "<host name='fd00::1'/></source></disk>",
        "/dev/sdb\nnbd://[fd00::1]:10809/a%20b@new\n");
    check_reservable("<disk><source file='/a'/><target dev='vdb'/></disk>",
                     "disk vdb:");
    check_reservable(
        "<disk type='block'><source dev='/dev/sdb'/><target dev='vdc'/>"
        "<shareable/></disk>",
        "disk vdc:");
    check_reservable("<disk><source protocol='rbd' name='pool/a b'/></disk>",
                     "rbd:pool/a%20b\n");
    check_reservable("", "there is no disk");
}

static bool has_async_teardown(bool replicated, unsigned gib, const char *more)
{
    struct kmr_domxml_pair pair = { .role = KMR_DOMXML_PRIMARY,
                                    .instance = INSTANCE,
                                    .replicated = replicated,
                                    .kept_memory_ms = 7 };
    char xml[256], *derived = NULL, *plain;
    struct kmr_domxml *dom;
    bool found;

    snprintf(xml, sizeof(xml),
             "<domain type='kvm'><name>a</name>"
             "<memory unit='GiB'>%u</memory>%s</domain>",
             gib, more);
    dom = parse(xml);
    assert_int_equal(kmr_domxml_derive(dom, NULL, &pair, &derived), 0);
    found = strstr(derived, "async-teardown=on");
    plain = derive(derived, KMR_DOMXML_PLAIN, NULL);
    lacks(plain, "-run-with");
    assert_non_null(strstr(derived, "kemari-memory.keep-ms=7"));
    lacks(plain, "kemari-memory");
    kmr_domxml_free(dom);
    free(derived);
    free(plain);
    return found;
}

#define KVM_HEAD "<domain type='kvm'><name>a</name><memory>65536</memory>"

static void test_hard_limits_get_headroom_once(void **state)
{
    const char *xml = KVM_HEAD
        "<memtune><hard_limit unit='G'>2</hard_limit>"
        "<swap_hard_limit>3000000</swap_hard_limit></memtune></domain>";
    g_autofree char *primary = derive(xml, KMR_DOMXML_PRIMARY, NULL);
    g_autofree char *standby = derive(primary, KMR_DOMXML_STANDBY, NULL);
    g_autofree char *plain = derive(standby, KMR_DOMXML_PLAIN, NULL);

    (void)state;
    assert_non_null(strstr(standby, "KiB\">3211264</hard_limit>"));
    assert_non_null(strstr(standby, ">4114112</swap_hard_limit>"));
    assert_non_null(strstr(plain, ">2097152</hard_limit>"));
}

static void test_async_teardown(void **state)
{
    const char *huge = "<memoryBacking><hugepages/></memoryBacking>";

    (void)state;
    assert_true(has_async_teardown(true, 4, ""));
    assert_false(has_async_teardown(true, 3, ""));
    assert_false(has_async_teardown(false, 4, ""));
    assert_false(has_async_teardown(true, 4, huge));
}

/* Returns the derived XML, to free(). */
static char *derive_with_ring(const char *text, enum kmr_domxml_role role,
                              uint32_t size)
{
    struct kmr_domxml_pair pair = { .role = role,
                                    .instance = INSTANCE,
                                    .dirty_ring_size = size };
    struct kmr_domxml *dom = parse(text);
    char *derived = NULL;

    assert_int_equal(kmr_domxml_derive(dom, NULL, &pair, &derived), 0);
    kmr_domxml_free(dom);
    return derived;
}

static void test_dirty_ring_is_chosen_for_each_qemu(void **state)
{
    g_autofree char *primary =
        derive_with_ring(KVM_HEAD "</domain>", KMR_DOMXML_PRIMARY, 4096);
    g_autofree char *smaller =
        derive_with_ring(primary, KMR_DOMXML_STANDBY, 1024);
    g_autofree char *without = derive_with_ring(primary, KMR_DOMXML_STANDBY, 0);
    g_autofree char *plain = derive_with_ring(primary, KMR_DOMXML_PLAIN, 4096);

    (void)state;
    has(primary, "kvm-accel.dirty-ring-size=4096");
    lacks(primary, "<features"); /* libvirt would see another ABI. */
    has(smaller, "kvm-accel.dirty-ring-size=1024");
    lacks(smaller, "size=4096");
    lacks(without, "dirty-ring");
    lacks(plain, "-global");
}

static void test_domain_overrules_dirty_ring(void **state)
{
    static const char *const domains[] = {
        HEAD "</domain>",
        KVM_HEAD "<features><kvm><dirty-ring state='off'/></kvm></features>"
                 "</domain>",
        KVM_HEAD "<features><kvm><dirty-ring state='on' size='8192'/></kvm>"
                 "</features></domain>",
    };

    (void)state;
    for (size_t i = 0; i < G_N_ELEMENTS(domains); i++) {
        g_autofree char *derived =
            derive_with_ring(domains[i], KMR_DOMXML_PRIMARY, 4096);

        lacks(derived, "kvm-accel");
    }
}

static void assert_display(const char *graphics, const char *expected)
{
    g_autofree char *xml =
        g_strconcat("<domain><devices>", graphics, "</devices></domain>", NULL);
    g_autoptr(xmlDoc) doc = kmr_xml_parse(xml, strlen(xml));
    g_autofree char *uri = kmr_live_domain_display(xmlDocGetRootElement(doc));

    assert_string_equal(uri ? uri : "none", expected);
}

static void test_display(void **state)
{
    g_autofree char *here =
        g_strconcat("vnc://", g_get_host_name(), ":5900", NULL);

    (void)state;
    assert_display("", "none");
    assert_display("<graphics type='vnc' port='-1'><listen type='none'/>"
                   "</graphics>",
                   "none");
    assert_display("<graphics type='vnc' port='5900'>"
                   "<listen address='0.0.0.0'/></graphics>",
                   here);
    assert_display("<graphics type='spice' port='5901' tlsPort='5902' "
                   "passwd='secret'><listen address='::1'/></graphics>",
                   "spice://[::1]:5901?tls-port=5902");
    assert_display("<graphics type='vnc'><listen socket='/run/vnc'/>"
                   "</graphics>",
                   "vnc+unix:///run/vnc");
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_refused),
        cmocka_unit_test(test_accessors),
        cmocka_unit_test(test_ids),
        cmocka_unit_test(test_memory),
        cmocka_unit_test(test_derive),
        cmocka_unit_test(test_itco_keeps_its_action),
        cmocka_unit_test(test_derive_minimal),
        cmocka_unit_test(test_disks),
        cmocka_unit_test(test_look_alike_disk),
        cmocka_unit_test(test_reserved),
        cmocka_unit_test(test_nvram),
        cmocka_unit_test(test_rom_sizes),
        cmocka_unit_test(test_hard_limits_get_headroom_once),
        cmocka_unit_test(test_async_teardown),
        cmocka_unit_test(test_dirty_ring_is_chosen_for_each_qemu),
        cmocka_unit_test(test_domain_overrules_dirty_ring),
        cmocka_unit_test(test_display),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
