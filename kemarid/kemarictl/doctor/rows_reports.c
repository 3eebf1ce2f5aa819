/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What the doctor finds when it compares the reports of the nodes. Here, a
 * node's `survey` is its report (report.h).
 */

#include "kemarictl/doctor/rows.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"

/* The tolerance includes the time that a report takes to arrive. */
#define CLOCK_OFFSET_MAX_S 2
#define BASELINE_TIMEOUT_MS 10000U
#define KIB_PER_GIB (1 << 20)

static void check_answered(struct kmr_ctl_facts *facts,
                           const struct kmr_ctl_node_facts *node)
{
    if (!node->survey.present) {
        KMR_CTL_UNMET(facts, .name = node->name);
    }
}

/* This also adds the line for equal versions, of both Kemari and QEMU. */
static void compare_emulators(struct kmr_ctl_facts *facts)
{
    kmr_ctl_condition_compare(facts);
    if (!kmr_ctl_condition_found(facts, "kemari-differs", NULL) &&
        !kmr_ctl_condition_found(facts, "qemu-differs", NULL)) {
        kmr_ctl_condition_pass(facts, "identical on all nodes");
    }
}

static void compare_config(struct kmr_ctl_facts *facts, const char *resource)
{
    const char **items = NULL;
    const char *last = NULL;
    bool differ = false;

    KMR_INFO_EACH(node, facts->surveyed) {
        const char *digest = kmr_ctl_json_str(node->survey.configs, resource);

        if (*digest) {
            KMR_CTL_APPEND(items, kmr_ctl_text("%s: %s", node->name, digest));
            differ |= last && !g_str_equal(last, digest);
            last = digest;
        }
    }
    if (differ) {
        KMR_CTL_UNMET(facts, .name = resource,
                      .value = kmr_ctl_facts_join(items, ", "));
    }
}

/* Each node with a resource repeats its finding, but duplicates are dropped. */
static void compare_configs(struct kmr_ctl_facts *facts,
                            const struct kmr_ctl_node_facts *node)
{
    const char *resource;
    const json_t *digest;

    json_object_foreach(node->survey.configs, resource, digest) {
        compare_config(facts, resource);
    }
}

/* Returns a <cpu> with the model that all `cpus` support, or NULL. */
static const char *find_baseline(const char **cpus)
{
    g_autofree char *out = NULL;
    const char **features = NULL;

    QUIETLY(kmr_ctl_program_virsh(KMR_ARGV("cpu-baseline", "/dev/stdin"),
                                  kmr_ctl_text("<cpus>%s</cpus>",
                                               kmr_ctl_facts_join(cpus, "")),
                                  BASELINE_TIMEOUT_MS, &out));
    g_autoptr(xmlDoc) doc = out ? kmr_xml_parse(out, strlen(out)) : NULL;
    const xmlNode *cpu = xmlDocGetRootElement(doc);

    if (!kmr_xml_child(cpu, "model")) {
        return NULL;
    }
    KMR_XML_EACH(name, cpu, "*[@policy='disable']/@name") {
        KMR_CTL_APPEND(features,
                       kmr_ctl_text("<feature policy='disable' name='%s'/>",
                                    kmr_ctl_xml_str(name, ".")));
    }
    return kmr_ctl_text(
        "<cpu mode='custom' match='exact'><model>%s</model>%s</cpu>",
        kmr_ctl_xml_str(cpu, "model"), kmr_ctl_facts_join(features, ""));
}

static void compare_cpus(struct kmr_ctl_facts *facts)
{
    const char **cpus = NULL;

    KMR_INFO_EACH(node, facts->surveyed) {
        if (*node->survey.cpu && !kmr_info_contains(cpus, node->survey.cpu)) {
            KMR_CTL_APPEND(cpus, node->survey.cpu);
        }
    }
    if (kmr_info_count(cpus) < 2) {
        kmr_ctl_condition_pass(facts, "identical on all nodes");
        return;
    }
    const char *baseline = find_baseline(cpus);
    const char *action = "give the guests a common model, which "
                         "`virsh cpu-baseline` computes";

    if (baseline) {
        action = kmr_ctl_text("use their common model in the domain XML: %s",
                              baseline);
    }
    KMR_CTL_UNMET(facts, .wanted = action);
}

/*
 * Checks that the memory in use, which includes the standbys, would fit without
 * the largest host. With only one host, there is nothing to report.
 */
static void compare_memory(struct kmr_ctl_facts *facts)
{
    const struct kmr_ctl_node_facts *largest = facts->surveyed[0];
    long long total_kib = 0, used_kib = 0;

    KMR_INFO_EACH(node, facts->surveyed) {
        total_kib += node->survey.memory_kib;
        used_kib += node->survey.memory_kib - node->survey.free_kib;
        if (node->survey.memory_kib > largest->survey.memory_kib) {
            largest = node;
        }
    }
    long long left_kib = total_kib - largest->survey.memory_kib;
    const char *usage =
        kmr_ctl_text("%.1f GiB are in use; without %s the cluster has %.1f GiB",
                     (double)used_kib / KIB_PER_GIB, largest->name,
                     (double)left_kib / KIB_PER_GIB);

    if (left_kib > 0 && used_kib > left_kib) {
        KMR_CTL_UNMET(facts, .value = usage);
    } else if (left_kib > 0) {
        kmr_ctl_condition_pass(facts, usage);
    }
}

static void compare_clock(struct kmr_ctl_facts *facts,
                          const struct kmr_ctl_node_facts *node)
{
    long long offset_s = node->survey.time_s - node->survey.received_s;

    if (node->survey.has_received_s && llabs(offset_s) > CLOCK_OFFSET_MAX_S) {
        KMR_CTL_UNMET(facts, .name = node->name,
                      .value =
                          kmr_ctl_text("%lld s %s", llabs(offset_s),
                                       offset_s > 0 ? "ahead of" : "behind"));
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_reports[] = {
    /* A node has sent no report. */
    {
        .id = "report-missing",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .check_survey = check_answered,
        .cause = "{name} did not answer",
        .action = "on that node, run: kemarictl doctor --here",
    },
    /* The nodes have different releases of Kemari. */
    {
        .id = "kemari-differs",
        .topic = "versions",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = kmr_ctl_condition_compare,
        .arg.member = KMR_CTL_SURVEYED(kemari),
        .cause = "the Kemari versions differ ({value})",
        .action = "upgrade the older nodes",
    },
    /* The hosts have different emulators. */
    {
        .id = "qemu-differs",
        .topic = "versions",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = compare_emulators,
        .arg.member = KMR_CTL_SURVEYED(emulator),
        .cause = "the QEMU versions differ ({value})",
        .action = "install the same kemari-qemu on all nodes",
    },
    /* The hosts' `config` files for one resource differ. */
    {
        .id = "configs-differ",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_survey = compare_configs,
        .cause =
            "the XML files of {name} describe different machines ({value})",
        .action = "make them equal, except for the images of replicated disks",
    },
    /* The hosts' CPUs differ. */
    {
        .id = "cpus-differ",
        .topic = "processors",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = compare_cpus,
        .cause = "the CPUs differ",
        .action = "{wanted}",
    },
    /* The memory in use would not fit without the largest host. */
    {
        .id = "memory-tight",
        .topic = "memory",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = compare_memory,
        .cause = "{value}, too little for all standbys",
        .action = "add memory or a node",
    },
    /* A clock is over 2 s off. */
    {
        .id = "clocks-differ",
        .topic = "clock",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_survey = compare_clock,
        .cause = "the clock of {name} is {value} this node's, so events may "
                 "be listed out of order",
        .action = "install chrony there",
    },
    {},
};
