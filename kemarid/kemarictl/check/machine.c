/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks a domain's machine type, CPUs, memory and hypervisor features. As for
 * live migration, the guest must not depend on anything that only one host has.
 *
 * The kmr_edit_*() calls change nothing here. They attach a fix to the error,
 * for `kemarictl check` to print and `kemarictl import` to apply (edit.h).
 */
#include "kemarictl/check/parts.h"

#include <stdlib.h>
#include <string.h>

/* The patched QEMU refuses to protect a machine with more vCPUs. */
#define VCPUS_MAX 64u

#define ENABLED "*[not(@state='off')]"

/* ---- CPUs ---- */

/* Returns the number of vCPUs that a <topology> describes. */
static unsigned topology_vcpus(const xmlNode *topology)
{
    static const char *const levels[] = { "sockets", "dies", "clusters",
                                          "cores", "threads" };
    unsigned count = 1;

    for (size_t i = 0; i < G_N_ELEMENTS(levels); i++) {
        count *= (unsigned)strtoul(kmr_check_attr(topology, levels[i], "1"),
                                   NULL, 10);
    }
    return count;
}

/* Returns the highest number in a CPU list such as "0-3,8", or 0. */
static unsigned highest_cpu(const char *list)
{
    unsigned highest = 0;

    while (*list) {
        unsigned cpu = (unsigned)strtoul(list, NULL, 10);

        highest = MAX(highest, cpu);
        list += strspn(list, "0123456789");
        list += *list != '\0'; /* Skip the separator. */
    }
    return highest;
}

/* Adds edits that remove what libvirt would reject with `count` vCPUs. */
static void remove_conflicts(json_t *edits, const xmlNode *root, unsigned count)
{
    const xmlNode *topology = kmr_xml_find(root, "cpu/topology");
    bool numa_conflicts = false;

    if (topology && topology_vcpus(topology) != count) {
        kmr_edit_remove_all(edits, "topology", NULL);
    }
    KMR_XML_EACH(cell, root, "cpu/numa/*[@cpus]") {
        numa_conflicts |=
            highest_cpu(kmr_check_attr(cell, "cpus", "")) >= count;
    }
    if (numa_conflicts) {
        kmr_edit_remove_all(edits, "numa", NULL);
        if (kmr_xml_find(root, "numatune/memnode")) {
            kmr_edit_remove_all(edits, "numatune", NULL);
        }
    }
    if (kmr_xml_child(root, "vcpus")) {
        kmr_edit_remove_all(edits, "vcpus", NULL);
    }
}

/* Adds an edit that sets the vCPU count and preserves the placement. */
static void replace_vcpu(json_t *edits, const xmlNode *vcpu, unsigned count)
{
    static const char *const preserved[] = { "placement", "cpuset" };
    g_autoptr(GString) xml = g_string_new("<vcpu");

    for (size_t i = 0; i < G_N_ELEMENTS(preserved); i++) {
        const char *value = kmr_check_attr(vcpu, preserved[i], NULL);

        if (value) {
            g_autofree char *escaped = g_markup_escape_text(value, -1);

            g_string_append_printf(xml, " %s='%s'", preserved[i], escaped);
        }
    }
    g_string_append_printf(xml, ">%u</vcpu>", count);
    kmr_edit_replace_literal(edits, xml->str);
}

static void check_vcpus(struct kmr_check *check)
{
    const xmlNode *vcpu = kmr_xml_child(check->root, "vcpu");
    const char *current = kmr_check_attr(vcpu, "current", NULL);
    unsigned count =
        current ? (unsigned)strtoul(current, NULL, 10) : check->domain->vcpus;

    if (count > VCPUS_MAX) {
        kmr_check_error(check, vcpu, "vcpu",
                        "%u vCPUs exceed the maximum of %u", count, VCPUS_MAX);
        replace_vcpu(check->fix, vcpu, VCPUS_MAX);
        remove_conflicts(check->fix, check->root, VCPUS_MAX);
    }
}

/* With an explicit frequency, the TSC runs at the same rate on every host. */
static bool has_tsc_frequency(const struct kmr_check *check)
{
    return kmr_xml_find(check->root, "clock/timer[@name='tsc'][1]/@frequency");
}

static bool is_passthrough(const xmlNode *cpu)
{
    return kmr_xml_prop_is(cpu, "mode", "host-passthrough") ||
           kmr_xml_prop_is(cpu, "mode", "maximum");
}

static bool is_feature_enabled(const xmlNode *feature)
{
    return !kmr_xml_prop_is(feature, "policy", "disable") &&
           !kmr_xml_prop_is(feature, "policy", "forbid");
}

static void check_cpu_model(struct kmr_check *check)
{
    const xmlNode *cpu = kmr_xml_child(check->root, "cpu");
    bool passthrough = is_passthrough(cpu);

    /* An enabled invariant TSC can migrate only with a fixed frequency. */
    KMR_XML_EACH(n, cpu, "feature[@name='invtsc']") {
        if (is_feature_enabled(n) && !has_tsc_frequency(check)) {
            kmr_check_error(
                check, n, "cpu",
                "invtsc makes the guest depend on this host's TSC frequency");
            kmr_edit_remove(check->fix);
        }
    }
    if (passthrough && kmr_xml_prop_is(cpu, "migratable", "off")) {
        kmr_check_error(
            check, cpu, "cpu",
            "migratable='off' enables CPU features that cannot be migrated");
        kmr_edit_remove_attribute(check->fix, "migratable");
    }
    if (passthrough || kmr_xml_prop_is(cpu, "mode", "host-model")) {
        kmr_check_warning(check, cpu, "cpu",
                          "the guest uses the host's CPU model, so all "
                          "nodes need identical CPUs");
        kmr_edit_manual(check->fix, "if they differ, use the model that `virsh "
                                    "hypervisor-cpu-baseline` computes");
    }
}

/* Returns whether the guest may have the CPU feature `name`. */
static bool may_have_feature(const xmlNode *cpu, const char *name)
{
    const xmlNode *feature = kmr_xml_findf(cpu, "feature[@name='%s']", name);

    if (feature) {
        return is_feature_enabled(feature);
    }
    return is_passthrough(cpu) || kmr_xml_prop_is(cpu, "mode", "host-model");
}

/* Names the state that no checkpoint has: see docs/design/checkpoints.md. */
static void check_cpu_state(struct kmr_check *check)
{
    const xmlNode *cpu = kmr_xml_child(check->root, "cpu");
    const xmlNode *pmu = kmr_xml_find(check->root, "features/pmu");

    if (may_have_feature(cpu, "vmx")) {
        kmr_check_warning(check, cpu, "cpu",
                          "with vmx, a takeover restarts the "
                          "preemption timer of a nested guest");
        kmr_edit_manual(check->fix,
                        "if the guest runs VMs, expect one late timer "
                        "in them; otherwise ignore this");
    }
    if (pmu ? !kmr_xml_prop_is(pmu, "state", "off") : is_passthrough(cpu)) {
        kmr_check_warning(check, pmu ? pmu : cpu, "cpu",
                          "with a PMU, a takeover clears the last "
                          "branch records");
        kmr_edit_manual(check->fix, "if the guest runs a profiler, expect one "
                                    "incomplete sample; otherwise ignore this");
    }
}

/* ---- Memory ---- */

static void check_memory(struct kmr_check *check)
{
    const xmlNode *node = kmr_xml_child(check->root, "launchSecurity");

    if (node) {
        kmr_check_error(check, node, "launchSecurity",
                        "encrypted guest memory cannot be replicated");
        kmr_edit_remove(check->fix);
    }
}

/* ---- Hypervisor features ---- */

/* These features are stateless, or their state is in every checkpoint. */
static const char *const supported_features[] = {
    "acpi",   "apic",    "hap", "hyperv",     "ioapic",   "kvm",
    "msrs",   "pae",     "pmu", "smm",        "tcg",      "vmcoreinfo",
    "vmport", "privnet", "ps2", "pvspinlock", "viridian", NULL,
};
static const char *const supported_enlightenments[] = {
    "frequencies", "ipi",   "relaxed", "reset", "runtime",   "spinlocks",
    "tlbflush",    "vapic", "vpindex", "avic",  "vendor_id", "emsr_bitmap",
    "xmm_input",   "synic", "stimer",  "evmcs", NULL,
};

static void check_hyperv(struct kmr_check *check, const xmlNode *hyperv)
{
    if (kmr_xml_prop_is(hyperv, "mode", "passthrough")) {
        kmr_check_error(check, hyperv, "features",
                        "mode='passthrough' enables Hyper-V features "
                        "that another host may lack");
        kmr_edit_replace(check->fix, "<hyperv><relaxed state='on'/>"
                                     "<vapic state='on'/>"
                                     "<spinlocks state='on' retries='8191'/>"
                                     "<vpindex state='on'/></hyperv>");
        return;
    }
    KMR_XML_EACH(n, hyperv, ENABLED) {
        if (kmr_check_is_one_of(n, supported_enlightenments) ||
            (kmr_xml_is(n, "reenlightenment") && has_tsc_frequency(check))) {
            continue;
        }
        kmr_check_error(
            check, n, "features", "the Hyper-V enlightenment <%s> %s",
            (const char *)n->name,
            kmr_xml_is(n, "reenlightenment")
                ? "cannot migrate without <timer name='tsc' frequency='...'/>"
                : "is not tested with Kemari");
        kmr_edit_remove(check->fix);
    }
}

static void check_acpi(struct kmr_check *check, const xmlNode *features)
{
    if (kmr_xml_child(features, "acpi")) {
        return;
    }
    kmr_check_error(check, features ? features : check->root, "features",
                    "without ACPI the guest cannot be shut down, and "
                    "libvirt passes an option that QEMU has removed");
    if (features) {
        kmr_edit_set_child(check->fix, "<acpi/>");
    } else {
        kmr_edit_set_child(check->fix, "<features><acpi/></features>");
    }
}

static void check_features(struct kmr_check *check)
{
    const xmlNode *features = kmr_xml_child(check->root, "features");
    struct kmr_device_rejection rejection;

    check_acpi(check, features);
    KMR_XML_EACH(n, features, ENABLED) {
        if (!kmr_check_is_one_of(n, supported_features)) {
            kmr_check_error(check, n, "features",
                            "<%s> is not tested with Kemari",
                            (const char *)n->name);
            kmr_edit_remove(check->fix);
        } else if (kmr_xml_is(n, "vmcoreinfo") &&
                   !kmr_check_type_supported(check, "vmcoreinfo", &rejection)) {
            kmr_check_error(check, n, "features", "<vmcoreinfo> is %s",
                            rejection.reason);
            kmr_check_add_advice(check->fix, &rejection);
        }
    }
    check_hyperv(check, kmr_xml_child(features, "hyperv"));
}

/* ---- The machine type ---- */

/*
 * Requires a pc or q35 machine type. The emulator must offer it, if its
 * capabilities (`check->emulator`) are known.
 */
static void check_machine_type(struct kmr_check *check, const xmlNode *type)
{
    const char *machine = kmr_check_attr(type, "machine", NULL);

    if (!machine) {
        return;
    }
    if (strcmp(machine, "pc") != 0 && strcmp(machine, "q35") != 0 &&
        !g_str_has_prefix(machine, "pc-")) {
        kmr_check_error(
            check, type, "os",
            "machine='%s' is not a pc or q35 machine type of upstream QEMU",
            machine);
    } else if (check->emulator &&
               !kmr_emulator_has_machine(check->emulator, machine)) {
        kmr_check_error(check, type, "os",
                        "Kemari's emulator does not know machine='%s'",
                        machine);
    } else {
        return;
    }
    kmr_edit_set_attribute(check->fix, "machine",
                           kmr_check_is_q35(check) ? "q35" : "pc");
}

static void check_real_time(struct kmr_check *check)
{
    const xmlNode *setting =
        kmr_xml_find(check->root,
                     "cputune/*[@scheduler='fifo' or @scheduler='rr']");

    if (setting) {
        kmr_check_warning(check, setting, "cputune",
                          "a real-time guest misses deadlines at each "
                          "checkpoint and takeover, and can starve the "
                          "replication");
        kmr_edit_manual(
            check->fix,
            "make the application redundant instead, or give <emulatorpin> "
            "cores of its own on each host");
    }
}

bool kmr_check_machine(struct kmr_check *check)
{
    const xmlNode *type = kmr_xml_find(check->root, "os/type");
    const char *arch = kmr_check_attr(type, "arch", "x86_64");

    if (strcmp(arch, "x86_64") != 0) {
        kmr_check_error(
            check, type, "os",
            "arch='%s' is not supported; Kemari protects only x86_64 guests",
            arch);
        return false;
    }
    check_machine_type(check, type);
    check_vcpus(check);
    check_real_time(check);
    check_memory(check);
    check_features(check);
    check_cpu_model(check);
    check_cpu_state(check);
    return true;
}
