/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Makes this node's report for the doctor. It has the facts that doctor.c
 * compares between the nodes, and a line for each finding on this node.
 */
#include "kemarictl/doctor/report.h"

#include <poll.h>
#include <time.h>

#include <libxml/c14n.h>

#include "config.h"
#include "common/clock.h"
#include "common/proc.h"
#include "core/network.h"
#include "kemarictl/doctor/critical_nodes.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/definition.h"

#define PACEMAKER_TIMEOUT_MS 10000U
#define LIBVIRT_TIMEOUT_MS 10000U
#define DIGEST_LENGTH 8
/* These parts of a `config` file may differ between the nodes. */
#define LOCAL_PARTS                                                           \
    "//comment() | //text()[not(normalize-space())] | title | description | " \
    "metadata | os/nvram | devices/emulator"
/* So may these, if each node has its own replica of the disks. */
#define REPLICA_PARTS                                                   \
    "devices/disk/@type | devices/disk/source | devices/disk/driver | " \
    "devices/disk/backingStore"

/* ---- What the doctor compares between the nodes ---- */

/* Returns the host's <cpu> element from libvirt's capabilities, or "". */
static const char *host_cpu(void)
{
    g_autofree char *text = NULL;

    QUIETLY(kmr_ctl_program_virsh(KMR_ARGV("capabilities"), NULL,
                                  LIBVIRT_TIMEOUT_MS, &text));
    const char *start = text ? strstr(text, "<cpu>") : NULL;
    const char *end = start ? strstr(start, "</cpu>") : NULL;

    return end ? kmr_ctl_text("%.*s</cpu>", (int)(end - start), start) : "";
}

/* The emulator may be a wrapper, whose other lines may be private. */
static const char *emulator_version(void)
{
    const char *text = kmr_ctl_facts_output(
        KMR_ARGV(kmr_config_emulator(kmr_ctl_settings()), "--version"));
    const char *line = strstr(text, "QEMU emulator version ");

    return line ? kmr_ctl_text("%.*s", (int)strcspn(line, "\n"), line) : "";
}

/* Adds a digest of the VM's `config` file, without the parts listed above. */
static void add_digest(json_t *digests, const xmlNode *primitive)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition =
        kmr_ctl_definition_of_primitive(primitive);
    xmlChar *text = NULL;

    if (!definition || !definition->domain) {
        return;
    }
    xmlNode *root = definition->domain->root;

    kmr_xml_drop_all(root, LOCAL_PARTS);
    if (definition->storage == KMR_CTL_STORAGE_REPLICATED) {
        kmr_xml_drop_all(root, REPLICA_PARTS);
    }
    if (xmlC14NDocDumpMemory(root->doc, NULL, XML_C14N_EXCLUSIVE_1_0, NULL, 0,
                             &text) > 0) {
        g_autofree char *digest =
            g_compute_checksum_for_string(G_CHECKSUM_SHA256, (char *)text, -1);

        json_object_set_new(digests, definition->vm,
                            json_stringn(digest, DIGEST_LENGTH));
    }
    xmlFree(text);
}

static void describe_node(const xmlNode *config, struct kmr_info_survey *report)
{
    bool is_host = !kmr_ctl_settings()->vote_only;

    KMR_INFO_SET(report, kemari, PACKAGE_VERSION);
    KMR_INFO_SET(report, emulator, is_host ? emulator_version() : "");
    KMR_INFO_SET(report, cpu, is_host ? host_cpu() : "");
    KMR_INFO_SET(report, memory_kib,
                 is_host ? kmr_proc_meminfo_kib("MemTotal:") : 0);
    KMR_INFO_SET(report, free_kib,
                 is_host ? kmr_proc_meminfo_kib("MemAvailable:") : 0);
    KMR_INFO_SET(report, configs, kmr_ctl_keep_json(json_object()));
    KMR_XML_EACH(primitive, is_host ? config : NULL,
                 "resources//" KMR_CTL_CIB_VM
                 "[*/nvpair[@name='config']/@value!='']") {
        add_digest(report->configs, primitive);
    }
}

/* ---- The findings ---- */

/*
 * Returns "ok", "warning" or "error" for a line of the doctor. Two values
 * decide that. `unmet->severity` is how serious the row is by itself.
 * `unmet->verdict` is what the status shows, and is worse if the finding
 * explains why a guest is down or unprotected (root_cause.h).
 */
static const char *severity_of(const struct kmr_ctl_finding *finding)
{
    const struct kmr_info_unmet *unmet = &finding->unmet;

    if (g_str_equal(unmet->severity, "error") ||
        g_str_equal(unmet->verdict, "critical")) {
        return "error";
    }
    /* Mere advice is "ok" for the status, but the doctor warns of it. */
    bool has_passed = !*unmet->id;
    bool is_remark =
        has_passed || finding->row->severity == KMR_CTL_SEVERITY_REMARK;

    return is_remark && g_str_equal(unmet->verdict, "ok") ? "ok" : "warning";
}

static enum kmr_ctl_part part_of(const struct kmr_ctl_finding *finding)
{
    enum kmr_ctl_part part = KMR_CTL_PART_LOCAL;

    kmr_ctl_order_find(finding->row->id, &part);
    return part;
}

/* Returns true if the status evaluates the rows of `part`, too. */
static bool is_in_status(enum kmr_ctl_part part)
{
    return part == KMR_CTL_PART_LOCAL || part == KMR_CTL_PART_PRECONDITION ||
           part == KMR_CTL_PART_INCIDENT;
}

struct kmr_info_result kmr_ctl_report_result(
    const struct kmr_ctl_finding *finding, const char *local)
{
    const struct kmr_info_unmet *unmet = &finding->unmet;
    enum kmr_ctl_part part = part_of(finding);
    bool is_about_reporter = *local && g_str_equal(unmet->node, local);
    struct kmr_info_result result = {
        .severity = severity_of(finding),
        .what = finding->row->topic,
        .text = unmet->text,
        .id = unmet->id,
        .has_id = *unmet->id != '\0',
        .verdict = unmet->verdict,
        .has_verdict = is_in_status(part),
    };

    if (part == KMR_CTL_PART_INCIDENT && *unmet->vm) {
        result.text = kmr_ctl_text("%s: %s", unmet->vm, unmet->text);
    } else if (part != KMR_CTL_PART_INCIDENT && is_about_reporter) {
        /* The doctor itself names the node that has reported a finding. */
        result.text = kmr_ctl_text("%s; %s", unmet->cause, unmet->action);
    }
    return result;
}

static void add(struct kmr_info_survey *report,
                const struct kmr_ctl_finding *finding, const char *local)
{
    struct kmr_info_result result = kmr_ctl_report_result(finding, local);

    KMR_CTL_APPEND_COPY(report->findings, result);
}

static bool any_needs_fencing(const struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(vm, facts->vms) {
        if (vm->pair->present && !vm->deleted &&
            kmr_ctl_pair_status_needs_fencing(vm->pair)) {
            return true;
        }
    }
    return false;
}

/* Returns true if another node has the finding in its own report. */
static bool is_reported_elsewhere(const struct kmr_ctl_facts *facts,
                                  const struct kmr_ctl_finding *finding)
{
    const struct kmr_ctl_node_facts *node =
        kmr_ctl_facts_node(facts, finding->unmet.node);

    return node->member.responsive && node != facts->local;
}

/* Unlike the status, the doctor also has preconditions that concern no VM. */
static void add_precondition(struct kmr_info_survey *report,
                             struct kmr_ctl_facts *facts,
                             const struct kmr_ctl_finding *finding)
{
    const struct kmr_ctl_condition *row = finding->row;

    /*
     * Kemari makes the setting of such a row itself, when it adopts or starts a
     * VM. So a cluster without VMs is not at fault for lacking it.
     */
    if (row->set &&
        !kmr_xml_find(facts->config, "resources//" KMR_CTL_CIB_VM)) {
        struct kmr_info_result result = {
            .severity = "ok",
            .what = row->topic,
            .text = kmr_ctl_text("the first VM will set %s", row->setting)
        };

        KMR_CTL_APPEND_COPY(report->findings, result);
        return;
    }
    /* A sum only repeats another finding, which gets a line of its own. */
    if ((row->flags & KMR_CTL_ROW_SUM) ||
        is_reported_elsewhere(facts, finding)) {
        return;
    }
    /* Some rows matter only if the takeover of a VM would wait for fencing. */
    if (kmr_ctl_condition_concerns(finding, finding->unmet.vm,
                                   any_needs_fencing(facts))) {
        add(report, finding, facts->local->name);
    }
}

/* Runs the checks that are too slow for the status, and adds their findings. */
static void add_inspections(struct kmr_info_survey *report,
                            struct kmr_ctl_facts *facts)
{
    size_t earlier = kmr_info_count(facts->findings);

    kmr_ctl_order_evaluate(facts, KMR_CTL_PART_INSPECTION);
    if (!facts->local->survey.vote_only) {
        kmr_ctl_order_evaluate(facts, KMR_CTL_PART_HOST_INSPECTION);
    }
    KMR_INFO_EACH(finding, facts->findings + earlier) {
        add(report, finding, facts->local->name);
    }
}

/*
 * The doctor prints the lines in about this order: first what the status finds
 * about the nodes and the cluster, then the inspections, and last the incidents
 * of single VMs, which may be consequences of the others.
 */
static void add_findings(struct kmr_info_survey *report,
                         struct kmr_ctl_facts *facts)
{
    struct kmr_ctl_finding **diagnosis = kmr_ctl_root_cause_diagnose(facts);
    const char *local = facts->local->name;

    KMR_INFO_EACH(finding, diagnosis) {
        if (part_of(finding) == KMR_CTL_PART_PRECONDITION) {
            add_precondition(report, facts, finding);
        } else if (part_of(finding) == KMR_CTL_PART_LOCAL) {
            add(report, finding, local);
        }
    }
    add_inspections(report, facts);
    /* Without kemarid's status, the state of each VM is unknown. */
    if (!facts->status->present) {
        return;
    }
    KMR_INFO_EACH(finding, diagnosis) {
        if (part_of(finding) == KMR_CTL_PART_INCIDENT) {
            add(report, finding, local);
        }
    }
}

/* ---- The report ---- */

/*
 * kemarid's probes of the guests' networks need time to detect a change made
 * just before `start_ms`. If any guest has a NIC, this waits for the rest of
 * that time, and loads the status again.
 */
static void await_probes(struct kmr_ctl_cluster *cluster, uint64_t start_ms)
{
    uint64_t elapsed_ms = kmr_now_ms() - start_ms;

    KMR_INFO_EACH(pair, cluster->status->pairs) {
        if (pair->network.nics > 0 && elapsed_ms < KMR_NETWORK_DETECT_MS) {
            poll(NULL, 0, (int)(KMR_NETWORK_DETECT_MS - elapsed_ms));
            QUIETLY(kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_STATUS));
            return;
        }
    }
}

/* Adds the line for `err`, with which the request for the status has failed. */
static void add_kemarid_error(struct kmr_info_survey *report, int err)
{
    const struct kmr_info_unmet *unmet = kmr_ctl_order_describe_error(err);
    const struct kmr_ctl_finding finding = {
        .row = kmr_ctl_order_find(unmet->id, NULL),
        .unmet = *unmet,
    };

    add(report, &finding, "");
}

/* Gives the facts kemarid's reply to `health`, as scratch values. */
static void load_health(struct kmr_ctl_facts *facts)
{
    char *problems = NULL;
    json_t *health = kmr_ctl_keep_json(
        kmr_ctl_client_query("health", KMR_CTL_CLIENT_WAIT_MS, &problems));

    facts->health = kmr_info_health_read(kmr_ctl_list_pool(), health);
    facts->problems = problems ? kmr_ctl_keep(problems, g_free) : NULL;
}

struct kmr_info_survey kmr_ctl_report_make(void)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {
        .timeout_ms = PACEMAKER_TIMEOUT_MS
    };
    struct kmr_info_survey report = { .present = true, .has_findings = true };
    uint64_t start_ms = kmr_now_ms();

    QUIETLY(kmr_ctl_cluster_load(&cluster, KMR_CTL_FACTS_PARTS));
    describe_node(cluster.config, &report);
    await_probes(&cluster, start_ms);

    struct kmr_ctl_facts *facts = kmr_ctl_facts_gather(&cluster);
    int err =
        QUIETLY(kmr_ctl_cluster_require(&cluster, KMR_CTL_CLUSTER_STATUS));

    if (err) {
        add_kemarid_error(&report, err);
    } else {
        load_health(facts);
    }
    /* kemarid's survey of this node may be missing, or out of date. */
    kmr_ctl_survey_inspect(&cluster, &facts->local->survey);
    kmr_ctl_critical_nodes_mark(facts, kmr_ctl_critical_nodes_query_votes(),
                                NULL);
    add_findings(&report, facts);
    /* The time is read last, because the receiver compares it to its own. */
    KMR_INFO_SET(&report, time_s, time(NULL));
    return report;
}
