/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * kemarid collects a report from every node (report.h). This command merges
 * their identical findings, compares the nodes, and prints the result.
 */
#include <stdio.h>

#include "kemarictl/doctor/report.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/output.h"
#include "kemarictl/vm/client.h"

/* This exceeds kemarid's own timeout for collecting the reports. */
#define COLLECT_TIMEOUT_MS 25000

/* ---- Merging ---- */

/* Release 0.3 quotes the bad line of a kemari.conf, which may be private. */
static void redact(struct kmr_info_result *result)
{
    if (!result->has_id && g_str_equal(result->what, "kemari.conf")) {
        result->text =
            "the file has an error; to see it, run on that node: kemarid -t";
    }
}

/* Each node has its own view of a VM, so only that of this one is shown. */
static bool is_view(const struct kmr_info_result *result)
{
    enum kmr_ctl_part part = KMR_CTL_PART_LOCAL;

    kmr_ctl_order_find(result->has_id ? result->id : "", &part);
    return part == KMR_CTL_PART_INCIDENT;
}

/* Identical findings share one list of nodes. A NULL `node` is the cluster. */
static void merge(struct kmr_info_result ***results,
                  struct kmr_info_result result, const char *node)
{
    KMR_INFO_EACH(known, *results) {
        if (node && known->nodes &&
            g_str_equal(known->severity, result.severity) &&
            g_str_equal(known->what, result.what) &&
            g_str_equal(known->text, result.text)) {
            KMR_CTL_APPEND(known->nodes, node);
            return;
        }
    }
    KMR_INFO_SET(&result, nodes, NULL);
    if (node) {
        KMR_CTL_APPEND(result.nodes, node);
    }
    KMR_CTL_APPEND_COPY(*results, result);
}

static void merge_report(struct kmr_info_result ***results,
                         const struct kmr_ctl_node_facts *node, bool is_local)
{
    KMR_INFO_EACH(result, node->survey.findings) {
        redact(result);
        if (!is_view(result)) {
            merge(results, *result, node->name);
        } else if (is_local) {
            merge(results, *result, NULL);
        }
    }
}

/* The surveys of `facts` are the reports. */
static struct kmr_info_result **evaluate(struct kmr_ctl_facts *facts,
                                         const char *local)
{
    struct kmr_info_result **results = NULL;

    merge_report(&results, kmr_ctl_facts_node(facts, local), true);
    KMR_INFO_EACH(node, facts->surveyed) {
        if (!g_str_equal(node->name, local)) {
            merge_report(&results, node, false);
        }
    }
    if (kmr_info_count(facts->surveyed) > 1) {
        kmr_ctl_order_evaluate(facts, KMR_CTL_PART_COMPARISON);
    }
    KMR_INFO_EACH(finding, facts->findings) {
        merge(&results, kmr_ctl_report_result(finding, ""), NULL);
    }
    return results;
}

/* ---- Output ---- */

static bool is_critical(const struct kmr_info_result *result)
{
    return result->has_verdict && g_str_equal(result->verdict, "critical");
}

/*
 * The critical results keep their order, in which the root cause is the first.
 * The others follow by topic.
 */
static struct kmr_info_result **sort(struct kmr_info_result **results)
{
    struct kmr_info_result **sorted = NULL;
    const char **topics = NULL;

    KMR_INFO_EACH(result, results) {
        if (is_critical(result)) {
            KMR_CTL_APPEND(sorted, result);
        }
        if (!kmr_info_contains(topics, result->what)) {
            KMR_CTL_APPEND(topics, result->what);
        }
    }
    KMR_INFO_EACH(topic, topics) {
        KMR_INFO_EACH(result, results) {
            if (!is_critical(result) && g_str_equal(result->what, topic)) {
                KMR_CTL_APPEND(sorted, result);
            }
        }
    }
    return sorted;
}

static const char *label_of(const struct kmr_info_result *result)
{
    if (is_critical(result)) {
        return "CRITICAL";
    }
    if (g_str_equal(result->severity, "ok")) {
        return "ok";
    }
    return g_str_equal(result->severity, "warning") ? "WARNING" : "ERROR";
}

static unsigned count(struct kmr_info_result **results, const char *severity)
{
    unsigned found = 0;

    KMR_INFO_EACH(result, results) {
        found += g_str_equal(result->severity, severity);
    }
    return found;
}

/* The nodes are named only if a result does not apply to all of them. */
static void print_text(struct kmr_info_result **results, size_t node_count)
{
    unsigned errors = count(results, "error");
    unsigned warnings = count(results, "warning");

    KMR_INFO_EACH(result, results) {
        printf("%-8s %-11s  ", label_of(result), result->what);
        if (result->nodes && kmr_info_count(result->nodes) < node_count) {
            printf("%s: ", kmr_ctl_facts_join(result->nodes, ", "));
        }
        puts(result->text);
    }
    printf("%u error%s, %u warning%s\n", errors, errors == 1 ? "" : "s",
           warnings, warnings == 1 ? "" : "s");
}

/* ---- The command ---- */

static void add_report(struct kmr_ctl_facts *facts, const char *name,
                       struct kmr_info_survey report)
{
    struct kmr_ctl_node_facts node = { .name = name, .survey = report };

    KMR_CTL_APPEND_COPY(facts->surveyed, node);
}

/* A node that does not answer has a report that is not `present`. */
static void collect_reports(struct kmr_ctl_facts *facts)
{
    g_autofree char *error = NULL;
    json_t *reply = kmr_ctl_keep_json(
        kmr_ctl_client_query("doctor", COLLECT_TIMEOUT_MS, &error));
    const json_t *report;
    const char *name;

    if (!reply && error && *error) {
        fprintf(stderr, "checking only this node: %s\n", error);
    }
    json_object_foreach(json_object_get(reply, "nodes"), name, report) {
        add_report(facts, name,
                   kmr_info_survey_read(kmr_ctl_list_pool(), report));
    }
}

static int doctor_main(const struct kmr_ctl_args *args)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};
    struct kmr_ctl_facts *facts = kmr_ctl_facts_gather(&cluster);
    bool here = kmr_ctl_command_flag(args, "--here");
    const char *local = "this node";

    /* This is how kemarid gets the report of its node. */
    if (here && args->format == KMR_CTL_JSON) {
        struct kmr_info_survey report = kmr_ctl_report_make();

        json_dumpf(kmr_ctl_keep_json(kmr_info_survey_write(&report)), stdout,
                   JSON_COMPACT);
        return KMR_CTL_SUCCESS;
    }
    facts->surveyed = NULL;
    if (!here) {
        collect_reports(facts);
    }
    if (facts->surveyed) {
        QUIETLY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_STATUS));
        local = cluster.status->node;
    } else {
        add_report(facts, local, kmr_ctl_report_make());
    }
    struct kmr_info_survey output = {};

    KMR_INFO_SET(&output, findings, sort(evaluate(facts, local)));
    if (args->format == KMR_CTL_TEXT) {
        print_text(output.findings, kmr_info_count(facts->surveyed));
    } else {
        kmr_ctl_output_print(kmr_ctl_keep_json(kmr_info_survey_write(&output)),
                             args->format);
    }
    return count(output.findings, "error") > 0 ? KMR_CTL_FAILED
                                               : KMR_CTL_SUCCESS;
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
