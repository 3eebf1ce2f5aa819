/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a domain says outside of <devices>. */
#include "kemarictl/check/context.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define VCPUS_MAX 8u

/* ---- processors ---- */

static unsigned attr_number(const xmlNode *node, const char *attr)
{
    char value[KMR_CHECK_VALUE_MAX];

    return kmr_xml_prop(node, attr, value, sizeof(value))
               ? (unsigned)strtoul(value, NULL, 10)
               : 1;
}

/* The highest number in a list as "0-3,8"; 0 for an empty one. */
static unsigned highest(const char *list)
{
    unsigned high = 0;

    while (*list) {
        unsigned n = (unsigned)strtoul(list, NULL, 10);

        high = n > high ? n : high;
        list += strspn(list, "0123456789");
        list += *list != '\0';
    }
    return high;
}

/* What else speaks of vCPUs, and would not fit `count` of them: libvirt refuses
 * the domain then. */
static void find_misfits(const xmlNode *root, unsigned count, char *ret_text,
                         size_t size)
{
    const xmlNode *cpu = kmr_xml_child(root, "cpu");
    const xmlNode *topology = kmr_xml_child(cpu, "topology");
    const xmlNode *numa = kmr_xml_child(cpu, "numa");
    char cpus[KMR_CHECK_VALUE_MAX];
    bool cells = false;

    ret_text[0] = '\0';
    if (topology && attr_number(topology, "sockets") *
                            attr_number(topology, "dies") *
                            attr_number(topology, "clusters") *
                            attr_number(topology, "cores") *
                            attr_number(topology, "threads") !=
                        count) {
        snprintf(ret_text, size, ", remove <topology>");
    }
    for (const xmlNode *n = numa ? numa->children : NULL; n; n = n->next) {
        cells |= kmr_xml_prop(n, "cpus", cpus, sizeof(cpus)) &&
                 highest(cpus) >= count;
    }
    if (cells) {
        size_t len = strlen(ret_text);

        snprintf(ret_text + len, size - len, ", remove <numa>%s",
                 kmr_xml_child(kmr_xml_child(root, "numatune"), "memnode")
                     ? ", remove <numatune>"
                     : "");
    }
    if (kmr_xml_child(root, "vcpus")) {
        size_t len = strlen(ret_text);

        snprintf(ret_text + len, size - len, ", remove <vcpus>");
    }
}

/* As it is, but for the number of them. */
static void write_vcpu(const xmlNode *vcpu, unsigned count, char *ret_text,
                       size_t size)
{
    size_t len = (size_t)snprintf(ret_text, size, "<vcpu");
    static const char *const kept[] = { "placement", "cpuset" };
    char value[KMR_CHECK_VALUE_MAX];

    for (size_t i = 0; i < G_N_ELEMENTS(kept); i++) {
        if (kmr_xml_prop(vcpu, kept[i], value, sizeof(value))) {
            len += (size_t)snprintf(ret_text + len, size - len, " %s='%s'",
                                    kept[i], value);
        }
    }
    snprintf(ret_text + len, size - len, ">%u</vcpu>", count);
}

static void check_vcpus(struct kmr_check *check, const struct kmr_domxml *dom)
{
    const xmlNode *vcpu = kmr_xml_child(check->root, "vcpu");
    char current[KMR_CHECK_VALUE_MAX], text[3 * KMR_CHECK_VALUE_MAX],
        others[KMR_CHECK_VALUE_MAX];
    unsigned most = kmr_domxml_vcpus(dom), count = most;

    if (kmr_xml_prop(vcpu, "current", current, sizeof(current))) {
        count = (unsigned)strtoul(current, NULL, 10);
    }
    if (count == most && count <= VCPUS_MAX) {
        return;
    }
    if (count == 0 || count > VCPUS_MAX) {
        count = VCPUS_MAX;
    }
    write_vcpu(vcpu, count, text, sizeof(text));
    find_misfits(check->root, count, others, sizeof(others));
    if (kmr_xml_prop(vcpu, "current", current, sizeof(current))) {
        kmr_check_say(check, true, vcpu, "vcpu",
                      "vCPUs that are plugged in later (%s of %u are there) "
                      "can't be protected: write %s instead%s",
                      current, most, text, others);
    } else {
        kmr_check_say(check, true, vcpu, "vcpu",
                      "%u vCPUs can't be protected yet, at most %u: write %s "
                      "instead%s",
                      most, VCPUS_MAX, text, others);
    }
}

static const xmlNode *find_timer(const xmlNode *root, const char *name)
{
    const xmlNode *clock = kmr_xml_child(root, "clock");

    for (const xmlNode *n = clock ? clock->children : NULL; n; n = n->next) {
        if (kmr_xml_is(n, "timer") && kmr_xml_prop_is(n, "name", name)) {
            return n;
        }
    }
    return NULL;
}

/* With a fixed frequency the guest may see the TSC of another host. */
static bool tsc_is_fixed(const struct kmr_check *check)
{
    char value[KMR_CHECK_VALUE_MAX];

    return kmr_xml_prop(find_timer(check->root, "tsc"), "frequency", value,
                        sizeof(value));
}

static void check_cpu(struct kmr_check *check)
{
    const xmlNode *cpu = kmr_xml_child(check->root, "cpu");
    bool host = kmr_xml_prop_is(cpu, "mode", "host-passthrough") ||
                kmr_xml_prop_is(cpu, "mode", "maximum");

    for (const xmlNode *n = cpu ? cpu->children : NULL; n; n = n->next) {
        if (kmr_xml_is(n, "feature") && kmr_xml_prop_is(n, "name", "invtsc") &&
            !kmr_xml_prop_is(n, "policy", "disable") &&
            !kmr_xml_prop_is(n, "policy", "forbid") && !tsc_is_fixed(check)) {
            kmr_check_say(check, true, n, "cpu",
                          "with invtsc the guest trusts this host's TSC, which "
                          "another host hasn't: remove it");
        }
    }
    if (host && kmr_xml_prop_is(cpu, "migratable", "off")) {
        kmr_check_say(check, true, cpu, "cpu",
                      "migratable='off' gives the guest what no other host can "
                      "go on with: remove migratable=");
    }
    if (host || kmr_xml_prop_is(cpu, "mode", "host-model")) {
        kmr_check_say(check, false, cpu, "cpu",
                      "the guest gets this host's processor, so every node "
                      "needs the same: else name a model that all have "
                      "(`virsh hypervisor-cpu-baseline` finds it)");
    }
}

/* ---- memory ---- */

static void check_memory(struct kmr_check *check)
{
    const xmlNode *node = kmr_xml_child(check->root, "maxMemory");

    if (node) {
        kmr_check_say(check, true, node, "maxMemory",
                      "memory that is plugged in later can't be protected: "
                      "remove it");
    }
    node = kmr_xml_child(check->root, "launchSecurity");
    if (node) {
        kmr_check_say(check, true, node, "launchSecurity",
                      "encrypted guest memory can't be copied: remove it");
    }
}

/* ---- features ---- */

/* Those that hold no state, or one that is in every checkpoint. */
static const char *const features[] = {
    "acpi", "apic", "hap", "hyperv", "ioapic",     "kvm",    "msrs",
    "pae",  "pmu",  "smm", "tcg",    "vmcoreinfo", "vmport",
};
static const char *const enlightenments[] = {
    "frequencies", "ipi",         "relaxed",   "reset",   "runtime",
    "spinlocks",   "tlbflush",    "vapic",     "vpindex", "avic",
    "vendor_id",   "emsr_bitmap", "xmm_input",
};

static bool is_on(const xmlNode *node)
{
    return node->type == XML_ELEMENT_NODE &&
           !kmr_xml_prop_is(node, "state", "off");
}

static bool is_known(const xmlNode *node, const char *const *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (kmr_xml_is(node, list[i])) {
            return true;
        }
    }
    return false;
}

static void check_hyperv(struct kmr_check *check, const xmlNode *hyperv)
{
    if (kmr_xml_prop_is(hyperv, "mode", "passthrough")) {
        kmr_check_say(check, true, hyperv, "features",
                      "mode='passthrough' gives the guest what no other host "
                      "may have: write <hyperv><relaxed state='on'/><vapic "
                      "state='on'/><spinlocks state='on' retries='8191'/>"
                      "<vpindex state='on'/></hyperv> instead");
        return;
    }
    for (const xmlNode *n = hyperv ? hyperv->children : NULL; n; n = n->next) {
        if (!is_on(n) ||
            is_known(n, enlightenments, G_N_ELEMENTS(enlightenments)) ||
            (kmr_xml_is(n, "reenlightenment") && tsc_is_fixed(check))) {
            continue;
        }
        kmr_check_say(check, true, n, "features",
                      "the enlightenment <%s> was not tried with Kemari, or "
                      "needs this host's clock: remove it",
                      (const char *)n->name);
    }
}

static void check_features(struct kmr_check *check)
{
    const xmlNode *all = kmr_xml_child(check->root, "features");
    char why[KMR_DEVICE_TEXT_MAX], instead[KMR_DEVICE_TEXT_MAX];

    if (!kmr_xml_child(all, "acpi")) {
        kmr_check_say(check, true, all ? all : check->root, "features",
                      "without ACPI the guest can't be shut down, and libvirt "
                      "gives QEMU an option that it no longer has: write %s",
                      all ? "<acpi/>" : "<features><acpi/></features>");
    }
    for (const xmlNode *n = all ? all->children : NULL; n; n = n->next) {
        if (!is_on(n)) {
            continue;
        }
        if (!is_known(n, features, G_N_ELEMENTS(features))) {
            kmr_check_say(check, true, n, "features",
                          "<%s> was not tried with Kemari: remove it",
                          (const char *)n->name);
        } else if (kmr_xml_is(n, "vmcoreinfo") &&
                   !kmr_check_type(check, "vmcoreinfo", why, instead)) {
            kmr_check_say(check, true, n, "features", "<vmcoreinfo>: %s: %s",
                          why, instead);
        }
    }
    check_hyperv(check, kmr_xml_child(all, "hyperv"));
}

/* ---- board and firmware ---- */

bool kmr_check_is_q35(const struct kmr_check *check)
{
    char machine[KMR_CHECK_VALUE_MAX];

    kmr_xml_prop(kmr_xml_child(kmr_xml_child(check->root, "os"), "type"),
                 "machine", machine, sizeof(machine));
    return strstr(machine, "q35") != NULL; /* q35, pc-q35-10.0 */
}

/* true: the rest of the XML may be looked at. */
static bool check_board(struct kmr_check *check)
{
    const xmlNode *type =
        kmr_xml_child(kmr_xml_child(check->root, "os"), "type");
    char arch[KMR_CHECK_VALUE_MAX], machine[KMR_CHECK_VALUE_MAX];
    const char *instead = kmr_check_is_q35(check) ? "q35" : "pc";

    if (kmr_xml_prop(type, "arch", arch, sizeof(arch)) &&
        strcmp(arch, "x86_64") != 0) {
        kmr_check_say(check, true, type, "os",
                      "arch='%s': Kemari protects guests of x86_64 only", arch);
        return false;
    }
    if (!kmr_xml_prop(type, "machine", machine, sizeof(machine))) {
        return true;
    }
    if (strcmp(machine, "pc") != 0 && strcmp(machine, "q35") != 0 &&
        strncmp(machine, "pc-", 3) != 0) {
        kmr_check_say(check, true, type, "os",
                      "machine='%s' is no PC, or another emulator's name of "
                      "one: say machine='%s'",
                      machine, instead);
    } else if (check->emulator &&
               !kmr_emulator_has_machine(check->emulator, machine)) {
        kmr_check_say(check, true, type, "os",
                      "Kemari's emulator does not know machine='%s': say "
                      "machine='%s'",
                      machine, instead);
    }
    return true;
}

/* Firmware that was built for secure boot, by its usual names: its path without
 * that. */
static bool plain_firmware(const char *path, char *ret_path, size_t size)
{
    static const char *const marks[] = { ".ms", ".secboot", ".snakeoil" };

    for (size_t i = 0; i < G_N_ELEMENTS(marks); i++) {
        const char *mark = strstr(path, marks[i]);

        if (mark) {
            snprintf(ret_path, size, "%.*s%s", (int)(mark - path), path,
                     mark + strlen(marks[i]));
            return true;
        }
    }
    snprintf(ret_path, size, "%s", path);
    return false;
}

/* A template belongs to one firmware, and has to go when that is replaced. */
static void check_template(struct kmr_check *check, const xmlNode *nvram)
{
    if (nvram && xmlHasProp(nvram, BAD_CAST "template")) {
        kmr_check_say(check, true, nvram, "os",
                      "libvirt chooses the template together with the new "
                      "firmware: remove template=%s",
                      xmlHasProp(nvram, BAD_CAST "templateFormat")
                          ? ", templateFormat="
                          : "");
    }
}

/* Where libvirt chooses the firmware, it takes one with secure boot for a q35,
 * if nothing is said against it. */
static void check_chosen(struct kmr_check *check, const xmlNode *os)
{
    const xmlNode *firmware = kmr_xml_child(os, "firmware");
    const xmlNode *loader = kmr_xml_child(os, "loader");
    bool without = false, secure = kmr_xml_prop_is(loader, "secure", "yes");

    for (const xmlNode *n = firmware ? firmware->children : NULL; n;
         n = n->next) {
        if (kmr_xml_is(n, "feature") &&
            kmr_xml_prop_is(n, "name", "secure-boot")) {
            without = kmr_xml_prop_is(n, "enabled", "no");
            secure |= !without;
        }
    }
    without |= kmr_xml_prop_is(loader, "secure", "no");
    if (secure || (!without && kmr_check_is_q35(check))) {
        kmr_check_say(check, true, os, "os",
                      "%ssecure boot (system management mode) was not tried "
                      "with Kemari: write <firmware><feature enabled='no' "
                      "name='secure-boot'/></firmware>%s",
                      secure ? ""
                             : "libvirt chooses firmware for it here, and ",
                      loader ? ", remove <loader>" : "");
        check_template(check, kmr_xml_child(os, "nvram"));
    }
}

/*
 * UEFI: its code is read-only flash memory, its variables go to a file
 * of each node's own, or to one that both have: a takeover writes all of it.
 */
static void check_loader(struct kmr_check *check, const xmlNode *loader)
{
    char *path = kmr_xml_text(loader), other[KMR_CHECK_TEXT_MAX / 2];
    bool secure = plain_firmware(path ? path : "", other, sizeof(other)) ||
                  kmr_xml_prop_is(loader, "secure", "yes");

    free(path);
    if (secure) {
        kmr_check_say(check, true, loader, "os",
                      "secure boot (system management mode) was not tried with "
                      "Kemari: write <loader readonly='yes' type='pflash'>%s"
                      "</loader> instead",
                      other);
    } else if (kmr_xml_prop_is(loader, "type", "pflash") &&
               !kmr_xml_prop_is(loader, "readonly", "yes")) {
        kmr_check_say(check, true, loader, "os",
                      "a loader in flash memory that can be written to was not "
                      "tried: say readonly='yes'");
    }
}

static void check_firmware(struct kmr_check *check)
{
    const xmlNode *os = kmr_xml_child(check->root, "os");
    const xmlNode *nvram = kmr_xml_child(os, "nvram");
    char value[KMR_CHECK_VALUE_MAX];

    if (kmr_xml_prop_is(os, "firmware", "efi")) {
        check_chosen(check, os);
    } else if (kmr_xml_child(os, "loader")) {
        check_loader(check, kmr_xml_child(os, "loader"));
    }
    if (kmr_xml_prop(nvram, "type", value, sizeof(value)) &&
        strcmp(value, "file") != 0) {
        kmr_check_say(check, true, nvram, "os",
                      "<nvram type='%s'> was not tried, only a file, of each "
                      "node's own or shared: remove it, and libvirt makes one",
                      value);
    }
    if (kmr_xml_prop(nvram, "format", value, sizeof(value)) &&
        strcmp(value, "raw") != 0) {
        kmr_check_say(check, true, nvram, "os",
                      "the variables of UEFI are protected in raw files only, "
                      "not in %s: remove it, and libvirt makes one",
                      value);
    }
}

bool kmr_check_machine(struct kmr_check *check, const struct kmr_domxml *dom)
{
    if (!check_board(check)) {
        return false;
    }
    check_vcpus(check, dom);
    check_memory(check);
    check_features(check);
    check_cpu(check);
    check_firmware(check);
    return true;
}
