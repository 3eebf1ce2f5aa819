/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The cluster-wide part of `kemarictl doctor`. kemarid collects a report from
 * every node (doctor_node.h). This file merges identical findings, compares the
 * nodes with each other, and prints the result.
 *
 * `nodes` is a JSON object that maps each node's name to its report, or to null
 * if the node did not respond.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/doctor/diagnosis.h"
#include "kemarictl/doctor/doctor_conditions.h"
#include "kemarictl/doctor/doctor_node.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/output.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"

/* This exceeds kemarid's own timeout for collecting the reports. */
#define COLLECT_TIMEOUT_MS 25000
/* The tolerance includes the time that a report takes to arrive. */
#define CLOCK_OFFSET_MAX_S 2
#define TEXT_MAX 2048
#define KIB_PER_GIB (1 << 20)

/* ---- Merging findings ---- */

static bool is_same(const json_t *a, const json_t *b)
{
    static const char *const keys[] = { "severity", "what", "text" };
    bool same = true;

    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        same &= strcmp(kmr_ctl_json_str(a, keys[i]),
                       kmr_ctl_json_str(b, keys[i])) == 0;
    }
    return same;
}

/* Adds a finding of `node`. Identical findings share a list of "nodes". */
static void merge_finding(json_t *findings, const char *node,
                          const json_t *finding)
{
    json_t *known, *copy;
    size_t i;

    json_array_foreach(findings, i, known) {
        if (is_same(known, finding)) {
            json_array_append_new(json_object_get(known, "nodes"),
                                  json_string(node));
            return;
        }
    }
    copy = json_copy((json_t *)finding);
    json_object_set_new(copy, "nodes", json_pack("[s]", node));
    json_array_append_new(findings, copy);
}

/* ---- Comparing the nodes ---- */

/*
 * Returns true if the string `key` is equal in all reports that have it.
 * `ret_list` receives "NODE: VALUE, ...".
 */
static bool same_on_all(const json_t *nodes, const char *key,
                        char ret_list[TEXT_MAX])
{
    const json_t *report, *first = NULL;
    const char *name;
    bool same = true;
    size_t len = 0;

    ret_list[0] = '\0';
    json_object_foreach((json_t *)nodes, name, report) {
        const json_t *value = json_object_get(report, key);

        if (!json_is_string(value)) {
            continue;
        }
        first = first ? first : value;
        same &= json_equal(first, value);
        if (len < TEXT_MAX) {
            len += (size_t)snprintf(ret_list + len, TEXT_MAX - len, "%s%s: %s",
                                    len ? ", " : "", name,
                                    json_string_value(value));
        }
    }
    return same;
}

static void compare_versions(json_t *findings, const json_t *nodes)
{
    char list[TEXT_MAX];
    bool same = same_on_all(nodes, "kemari", list);

    if (!same) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_WARNING, "versions",
            "the Kemari versions differ (%s); upgrade the older nodes", list);
    }
    if (!same_on_all(nodes, "emulator", list)) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "versions",
                              "the QEMU versions differ (%s); install the same "
                              "kemari-qemu on all nodes",
                              list);
    } else if (same) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "versions",
                              "identical on all nodes");
    }
}

/* A report's "configs" has the digest of each resource's `config` file. */
static void compare_configs(json_t *findings, const json_t *nodes)
{
    json_auto_t *by_node = json_object();
    json_auto_t *resources = json_object();
    char list[TEXT_MAX];
    const char *name;
    json_t *value;

    json_object_foreach((json_t *)nodes, name, value) {
        json_object_set(by_node, name, json_object_get(value, "configs"));
        json_object_update(resources, json_object_get(value, "configs"));
    }
    json_object_foreach(resources, name, value) {
        if (!same_on_all(by_node, name, list)) {
            kmr_ctl_diagnosis_add(
                findings, KMR_DIAG_WARNING, "resources",
                "the XML files of %s describe different machines (%s); make "
                "them equal, except for the images of replicated disks",
                name, list);
        }
    }
}

/*
 * Has libvirt compute the CPU model that all nodes support. `ret_cpu` receives
 * a <cpu> element with the model and its disabled features.
 *
 * The nodes' <cpu> elements are passed to `virsh cpu-baseline`.
 * Returns false if that fails, or if the result is too long.
 */
static bool find_baseline(const json_t *nodes, char ret_cpu[TEXT_MAX])
{
    g_autoptr(GString) cpus = g_string_new("<cpus>");
    g_autofree char *out = NULL;
    const json_t *report;
    const char *name;
    xmlNode *model, *cpu;
    xmlDoc *doc;
    size_t len = 0;

    json_object_foreach((json_t *)nodes, name, report) {
        g_string_append(cpus, kmr_ctl_json_str(report, "cpu"));
    }
    g_string_append(cpus, "</cpus>");
    QUIETLY(kmr_ctl_program_virsh(KMR_ARGV("cpu-baseline", "/dev/stdin"),
                                  cpus->str, 10000, &out));
    doc = out ? kmr_xml_parse(out, strlen(out)) : NULL;
    cpu = doc ? xmlDocGetRootElement(doc) : NULL;
    model = kmr_xml_child(cpu, "model");
    if (model) {
        char *text = kmr_xml_text(model);

        len = (size_t)snprintf(ret_cpu, TEXT_MAX,
                               "<cpu mode='custom' match='exact'><model>%s"
                               "</model>",
                               text ? text : "");
        free(text);
    }
    for (xmlNode *n = model ? cpu->children : NULL; n; n = n->next) {
        char feature[64];

        if (kmr_xml_prop_is(n, "policy", "disable") && len < TEXT_MAX &&
            kmr_xml_prop(n, "name", feature, sizeof(feature))) {
            len += (size_t)snprintf(ret_cpu + len, TEXT_MAX - len,
                                    "<feature policy='disable' name='%s'/>",
                                    feature);
        }
    }
    if (len > 0 && len < TEXT_MAX) {
        len += (size_t)snprintf(ret_cpu + len, TEXT_MAX - len, "</cpu>");
    }
    xmlFreeDoc(doc);
    return len > 0 && len < TEXT_MAX;
}

static void compare_cpus(json_t *findings, const json_t *nodes)
{
    char text[TEXT_MAX];

    if (same_on_all(nodes, "cpu", text)) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "processors",
                              "identical on all nodes");
    } else if (find_baseline(nodes, text)) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_WARNING, "processors",
            "the CPUs differ; use their common model in the domain XML: %s",
            text);
    } else {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "processors",
                              "the CPUs differ; give the guests a common "
                              "model, which `virsh cpu-baseline` computes");
    }
}

/*
 * Checks that the memory in use, which includes the standbys, would still fit
 * into the cluster after the loss of its largest node.
 */
static void compare_memory(json_t *findings, const json_t *nodes)
{
    long long total_kib = 0, used_kib = 0, largest_kib = 0;
    const json_t *report;
    const char *name, *largest_node = "";

    json_object_foreach((json_t *)nodes, name, report) {
        long long kib = kmr_ctl_json_int(report, "memory_kib");

        total_kib += kib;
        used_kib += kib - kmr_ctl_json_int(report, "free_kib");
        if (kib > largest_kib) {
            largest_kib = kib;
            largest_node = name;
        }
    }
    /* From here on, the total excludes the largest node. */
    total_kib -= largest_kib;
    if (total_kib > 0) {
        kmr_ctl_diagnosis_add(
            findings, used_kib > total_kib ? KMR_DIAG_WARNING : KMR_DIAG_OK,
            "memory",
            "%.1f GiB are in use; without %s the cluster has %.1f GiB%s",
            (double)used_kib / KIB_PER_GIB, largest_node,
            (double)total_kib / KIB_PER_GIB,
            used_kib > total_kib
                ? ", too little for all standbys; add memory or a node"
                : "");
    }
}

/*
 * Compares the time at which each report was sent ("time_s", by the sender's
 * clock) with that of its arrival on this node ("received_s").
 */
static void compare_clocks(json_t *findings, const json_t *nodes)
{
    const json_t *report;
    const char *name;

    json_object_foreach((json_t *)nodes, name, report) {
        long long offset_s = kmr_ctl_json_int(report, "time_s") -
                             kmr_ctl_json_int(report, "received_s");

        if (json_object_get(report, "received_s") &&
            llabs(offset_s) > CLOCK_OFFSET_MAX_S) {
            kmr_ctl_diagnosis_add(
                findings, KMR_DIAG_WARNING, "clock",
                "the clock of %s is %lld s %s this node's, so events may be "
                "listed out of order; install chrony there",
                name, llabs(offset_s), offset_s > 0 ? "ahead of" : "behind");
        }
    }
}

/* ---- Output ---- */

static bool is_critical(const json_t *finding)
{
    return kmr_ctl_json_is(finding, "verdict", "critical");
}

/* The nodes are named only if the finding does not apply to all of them. */
static void print_finding(const json_t *finding, size_t node_count)
{
    const char *severity = kmr_ctl_json_str(finding, "severity");
    const json_t *nodes = json_object_get(finding, "nodes"), *node;
    size_t i;

    printf("%-8s %-11s  ",
           is_critical(finding)               ? "CRITICAL"
           : strcmp(severity, "ok") == 0      ? "ok"
           : strcmp(severity, "warning") == 0 ? "WARNING"
                                              : "ERROR",
           kmr_ctl_json_str(finding, "what"));
    if (json_array_size(nodes) < node_count) {
        json_array_foreach(nodes, i, node) {
            printf("%s%s", json_string_value(node),
                   i + 1 < json_array_size(nodes) ? ", " : ": ");
        }
    }
    puts(kmr_ctl_json_str(finding, "text"));
}

static unsigned count_severity(const json_t *findings, const char *severity)
{
    const json_t *finding;
    unsigned found = 0;
    size_t i;

    json_array_foreach(findings, i, finding) {
        found += kmr_ctl_json_is(finding, "severity", severity);
    }
    return found;
}

/*
 * Returns the findings in a new array. The critical ones keep their order, in
 * which the root cause is the first. The others follow by topic.
 */
static json_t *sort_findings(const json_t *findings)
{
    json_t *sorted = json_array(), *finding, *other;
    size_t i, n;

    json_array_foreach(findings, i, finding) {
        if (is_critical(finding)) {
            json_array_append(sorted, finding);
        }
    }
    json_array_foreach(findings, i, finding) {
        const char *topic = kmr_ctl_json_str(finding, "what");

        json_array_foreach(findings, n, other) {
            bool same = kmr_ctl_json_is(other, "what", topic);

            if (same && n < i) {
                break; /* This topic is already sorted. */
            }
            if (same && !is_critical(other)) {
                json_array_append(sorted, other);
            }
        }
    }
    return sorted;
}

/* A VM is shown as the `local` node sees it, like in the status. */
static void merge_report(json_t *findings, const char *node,
                         const json_t *report, const char *local)
{
    json_t *finding;
    size_t i;

    json_array_foreach(json_object_get(report, "findings"), i, finding) {
        if (!kmr_ctl_doctor_conditions_is_view(finding)) {
            merge_finding(findings, node, finding);
        } else if (g_str_equal(node, local)) {
            json_array_append(findings, finding);
        }
    }
}

/* Prints the findings for all `nodes`, and returns the exit status. */
static int evaluate(const json_t *nodes, const char *local,
                    enum kmr_ctl_format format)
{
    json_auto_t *findings = json_array(), *sorted = NULL;
    json_t *report, *finding;
    const char *name;
    unsigned errors, warnings;
    size_t i;

    merge_report(findings, local, json_object_get(nodes, local), local);
    json_object_foreach((json_t *)nodes, name, report) {
        if (!json_is_object(report)) {
            kmr_ctl_diagnosis_add(
                findings, KMR_DIAG_ERROR, "nodes",
                "%s did not answer; on that node, run: kemarictl doctor --here",
                name);
        }
        if (!g_str_equal(name, local)) {
            merge_report(findings, name, report, local);
        }
    }
    if (json_object_size(nodes) > 1) {
        compare_versions(findings, nodes);
        compare_configs(findings, nodes);
        compare_cpus(findings, nodes);
        compare_memory(findings, nodes);
        compare_clocks(findings, nodes);
    }
    /* A finding about the whole cluster has an empty list of nodes. */
    json_array_foreach(findings, i, finding) {
        if (!json_object_get(finding, "nodes")) {
            json_object_set_new(finding, "nodes", json_array());
        }
    }
    errors = count_severity(findings, "error");
    warnings = count_severity(findings, "warning");
    sorted = sort_findings(findings);
    if (format == KMR_CTL_TEXT) {
        json_array_foreach(sorted, i, finding) {
            print_finding(finding, json_object_size(nodes));
        }
        printf("%u error%s, %u warning%s\n", errors, errors == 1 ? "" : "s",
               warnings, warnings == 1 ? "" : "s");
    } else {
        json_auto_t *root = json_pack("{s:O}", "findings", sorted);

        kmr_ctl_output_print(root, format);
    }
    return errors ? KMR_CTL_FAILED : KMR_CTL_SUCCESS;
}

/* ---- The command ---- */

/* Returns the reports of all nodes, or NULL if kemarid cannot get them. */
static json_t *collect_reports(void)
{
    g_autofree char *error = NULL;
    json_auto_t *reply =
        kmr_ctl_client_query("doctor", COLLECT_TIMEOUT_MS, &error);

    if (!reply && error && *error) {
        fprintf(stderr, "checking only this node: %s\n", error);
    }
    return json_incref(json_object_get(reply, "nodes"));
}

static int doctor_main(const struct kmr_ctl_args *args)
{
    bool here = kmr_ctl_command_flag(args, "--here");
    json_auto_t *nodes = here ? NULL : collect_reports();
    KMR_INFO_AUTO struct kmr_info_status *status =
        nodes ? kmr_ctl_client_status(KMR_CTL_CLIENT_WAIT_MS) : NULL;

    if (!nodes) {
        json_auto_t *report = kmr_ctl_doctor_node_report();

        /* This is how kemarid gets the raw report of its node. */
        if (here && args->format == KMR_CTL_JSON) {
            json_dumpf(report, stdout, JSON_COMPACT);
            return KMR_CTL_SUCCESS;
        }
        nodes = json_pack("{s:O}", "this node", report);
    }
    return evaluate(nodes, status ? status->node : "this node", args->format);
}

static const struct kmr_ctl_option doctor_options[] = {
    { "--here", NULL, "Check only this node", false },
    { 0 },
};

KMR_CTL_COMMAND(doctor) = {
    .name = "doctor",
    .options = doctor_options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Check the configuration of the nodes, and suggest fixes",
    .unprivileged = true,
    .main = doctor_main,
};
