/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Collects the verdict, the hosts, the VMs and the incidents.
 *
 * Users other than root read a file that root publishes. If kemarid admitted
 * them, they could use up its connections and fail Pacemaker's actions.
 */
#include "kemarictl/monitor/overview.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include <glib.h>

#include "common/clock.h"
#include "kemarictl/doctor/critical_nodes.h"
#include "kemarictl/doctor/root_cause.h"
#include "kemarictl/monitor/diagnosis_text.h"
#include "kemarictl/monitor/hosts.h"
#include "kemarictl/monitor/history.h"
#include "kemarictl/monitor/summary.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/output.h"
#include "kemarictl/util/reading.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/last_backup.h"

#define PUBLISHED_DIR "/run/kemari-overview"
#define PUBLISHED_FILE PUBLISHED_DIR "/overview.json"
#define INTERVAL_MS 2000
#define AGE_MAX_MS 10000u
#define TIMEOUT_MS 3000    /* for each source */
#define PACEMAKER_ROUNDS 3 /* The publisher asks it once in so many. */
#define PACEMAKER_PARTS (KMR_CTL_CLUSTER_CONFIG | KMR_CTL_CLUSTER_MON)
#define INCIDENTS_MAX 200

/* ---- Collecting ---- */

/* Returns an overview without data. `problem` may be NULL. */
static json_t *new_overview(const char *problem, const char *summary)
{
    const char *now = kmr_ctl_timestamp_rfc3339((double)time(NULL));

    return json_pack("{s:s, s:I, s:s, s:s, s:s, s:s?, s:b,"
                     " s:{s:i, s:i, s:i}, s:[], s:[], s:[], s:[], s:[]}",
                     "time", now, "mono_ms", (json_int_t)kmr_now_ms(), "node",
                     "", "verdict", "unknown", "summary", summary, "problem",
                     problem, "pacemaker", false, "counts", "expected", 0,
                     "protected", 0, "down", 0, "hosts", "pairs", "operations",
                     "incidents", "diagnosis");
}

static void append_condition(json_t *object, const struct kmr_info_unmet *unmet)
{
    json_array_append_new(json_object_get(object, "diagnosis"),
                          kmr_info_unmet_write(unmet));
}

static json_t *new_failure(const char *problem,
                           const struct kmr_info_unmet *unmet)
{
    json_t *overview = new_overview(problem, unmet->cause);

    append_condition(overview, unmet);
    return overview;
}

static json_t *new_stale(void)
{
    return new_failure("stale",
                       kmr_ctl_order_describe("overview-stale",
                                              (struct kmr_ctl_case){}));
}

static uint64_t age_ms(const json_t *overview)
{
    return kmr_now_ms() - (uint64_t)kmr_ctl_json_int(overview, "mono_ms");
}

static void set_string(json_t *object, const char *key, const char *value)
{
    json_object_set_new(object, key, json_string(value));
}

static void annotate_pair(const struct kmr_ctl_facts *facts,
                          struct kmr_info_pair *pair)
{
    static const char *const targets[] = {
        [KMR_CTL_TARGET_UNKNOWN] = "unknown",
        [KMR_CTL_TARGET_NONE] = "none",
        [KMR_CTL_TARGET_STOPPED] = "disabled",
        [KMR_CTL_TARGET_NONPROMOTABLE] = "non-promotable",
        [KMR_CTL_TARGET_PROMOTABLE] = "promotable",
    };
    const struct kmr_ctl_vm_facts *vm =
        KMR_INFO_FIND(facts->vms, name, pair->name);

    /* Without quorum, even a disabled VM may have been started elsewhere. */
    if (pair->stale || (!facts->status->quorate && !vm->wanted)) {
        pair->state = "unknown";
    }
    KMR_INFO_SET(pair, note, kmr_ctl_summary_note(facts->cluster, pair));
    KMR_INFO_SET(pair, target, targets[vm->target]);
    KMR_INFO_SET(
        pair, last_backup,
        kmr_ctl_last_backup_available(facts->cluster, pair->name).began);
}

/* The VMs that are not protected explain any other outage. */
static void diagnose_hosts(struct kmr_info_status *status, json_t *hosts,
                           struct kmr_ctl_finding **all)
{
    bool is_ok = !status->diagnosis;
    json_t *host;
    size_t i;

    json_array_foreach(hosts, i, host) {
        const json_t *loss = json_object_get(host, "loss");
        const struct kmr_ctl_case outage = {
            .node = kmr_ctl_json_str(host, "name"),
            .value = kmr_ctl_json_str(loss, "text"),
        };

        json_object_set_new(host, "diagnosis", json_array());
        if (is_ok && kmr_ctl_json_is(loss, "verdict", "critical")) {
            struct kmr_info_unmet *unmet =
                kmr_ctl_order_describe("outage-on-failure", outage);

            KMR_INFO_APPEND(status->pool, status->diagnosis, unmet);
            append_condition(host, unmet);
        }
        KMR_INFO_EACH(finding, all) {
            if (g_str_equal(finding->unmet.node, outage.node)) {
                append_condition(host, &finding->unmet);
            }
        }
    }
}

static json_t *describe(struct kmr_ctl_facts *facts, const json_t *health,
                        const char *votes)
{
    struct kmr_info_status *status = facts->status;
    json_t *overview = new_overview(status->quorate ? NULL : "no-quorum", "");
    struct kmr_ctl_finding **all = kmr_ctl_hosts_diagnose(facts, votes);
    json_t *hosts = kmr_ctl_hosts_list(facts, health, votes);
    struct kmr_info_pair **pairs = kmr_ctl_summary_pairs(facts, false);
    struct kmr_ctl_summary summary = kmr_ctl_summary_get(facts, pairs);

    diagnose_hosts(status, hosts, all);
    if (summary.verdict == KMR_CTL_OK && status->diagnosis) {
        summary.verdict = KMR_CTL_WARNING;
        g_strlcat(summary.text, "; a node's failure would cause an outage",
                  sizeof(summary.text));
    }
    KMR_INFO_EACH(unmet, status->diagnosis) {
        append_condition(overview, unmet);
    }
    KMR_INFO_EACH(pair, pairs) {
        annotate_pair(facts, pair);
        json_array_append_new(json_object_get(overview, "pairs"),
                              kmr_info_pair_write(pair));
    }
    kmr_ctl_domain_add_names(overview);
    set_string(overview, "node", status->node);
    set_string(overview, "verdict",
               kmr_ctl_pair_status_verdict_text(summary.verdict));
    set_string(overview, "summary", summary.text);
    json_object_set_new(overview, "pacemaker",
                        json_boolean(facts->mon != NULL));
    json_object_set_new(overview, "counts",
                        json_pack("{s:i, s:i, s:i}", "expected",
                                  summary.expected, "protected",
                                  summary.protected, "down", summary.down));
    json_object_set_new(overview, "hosts", hosts);
    json_object_set(overview, "operations", facts->operations);
    return overview;
}

/* The status comes last, so that a slow source does not make it old. */
static json_t *collect(struct kmr_ctl_cluster *cluster, unsigned parts)
{
    KMR_CTL_SCRATCH_SCOPE;

    QUIETLY(kmr_ctl_cluster_load(cluster, parts));

    const char *votes = kmr_ctl_critical_nodes_query_votes();
    json_auto_t *health = kmr_ctl_client_query("health", TIMEOUT_MS, NULL);
    json_auto_t *incidents =
        health ? kmr_ctl_history_recent_json(INCIDENTS_MAX) : NULL;
    int err = QUIETLY(kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_STATUS));

    if (err) {
        return new_failure(err == -ENOTCONN ? "no-kemarid" : "no-answer",
                           kmr_ctl_order_describe_error(err));
    }
    struct kmr_ctl_facts *facts = kmr_ctl_facts_gather(cluster);

    facts->health = kmr_info_health_read(kmr_ctl_task_pool(), health);

    json_auto_t *overview = describe(facts, health, votes);

    json_object_set(overview, "incidents", incidents);
    return age_ms(overview) > AGE_MAX_MS ? new_stale() : json_incref(overview);
}

json_t *kmr_ctl_overview_collect(struct kmr_ctl_cluster *cluster)
{
    return collect(cluster, PACEMAKER_PARTS);
}

/* ---- The published file ---- */

static int publish_forever(void)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = { .timeout_ms =
                                                                TIMEOUT_MS };
    g_autoptr(GError) error = NULL;

    umask(022);
    mkdir(PUBLISHED_DIR, 0755); /* The write reports any failure. */
    for (unsigned round = 0;; round++) {
        json_auto_t *overview =
            collect(&cluster,
                    round % PACEMAKER_ROUNDS == 0 ? PACEMAKER_PARTS : 0);
        g_autofree char *text = json_dumps(overview, JSON_COMPACT);

        if (!g_file_set_contents(PUBLISHED_FILE, text, -1, &error)) {
            fprintf(stderr, "kemarictl: %s\n", error->message);
            return KMR_CTL_FAILED;
        }
        poll(NULL, 0, INTERVAL_MS);
    }
}

static json_t *read_published(void)
{
    json_auto_t *overview = json_load_file(PUBLISHED_FILE, 0, NULL);

    if (!overview) {
        return new_failure("not-published",
                           kmr_ctl_order_describe("overview-not-published",
                                                  (struct kmr_ctl_case){}));
    }
    if (age_ms(overview) > AGE_MAX_MS) {
        return new_stale();
    }
    return json_incref(overview);
}

/* ---- The command ---- */

static void print_text(const json_t *overview)
{
    const json_t *hosts = json_object_get(overview, "hosts"), *host;
    KMR_INFO_AUTO struct kmr_info_status *status =
        kmr_info_status_new(overview);
    int width = (int)strlen("NODE");
    size_t i;

    kmr_ctl_summary_print(kmr_ctl_json_str(overview, "verdict"),
                          kmr_ctl_json_str(overview, "summary"));
    json_array_foreach(hosts, i, host) {
        width = MAX(width, (int)strlen(kmr_ctl_json_str(host, "name")));
    }
    if (json_array_size(hosts) > 0) {
        printf("%-*s  STATE        HEALTH   IF IT FAILED NOW\n", width, "NODE");
    }
    json_array_foreach(hosts, i, host) {
        printf("%-*s  %-11s  %-7s  %s\n", width, kmr_ctl_json_str(host, "name"),
               kmr_ctl_json_str(host, "state"),
               kmr_ctl_json_str(json_object_get(host, "hardware"), "health"),
               kmr_ctl_json_str(json_object_get(host, "loss"), "text"));
    }
    /* The status has the same two members. */
    kmr_ctl_diagnosis_text_print(status->diagnosis, status->pairs);
}

static int overview_main(const struct kmr_ctl_args *args)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = { .timeout_ms =
                                                                TIMEOUT_MS };
    json_auto_t *overview = NULL;

    if (kmr_ctl_command_flag(args, "--publish")) {
        return publish_forever();
    }
    overview = geteuid() == 0 || kmr_ctl_reading_is_member()
                   ? kmr_ctl_overview_collect(&cluster)
                   : read_published();
    json_object_set_new(overview, "age_ms",
                        json_integer((json_int_t)age_ms(overview)));
    if (args->format == KMR_CTL_TEXT) {
        print_text(overview);
    } else {
        kmr_ctl_output_print(overview, args->format);
    }
    return KMR_CTL_SUCCESS;
}

static const struct kmr_ctl_option overview_options[] = {
    { "--publish", NULL, "Keep a copy up to date that all users can read",
      false },
    { 0 },
};

KMR_CTL_COMMAND(overview) = {
    .name = "overview",
    .options = overview_options,
    .group = KMR_CTL_GROUP_MONITORING,
    .summary = "Show the nodes, and what the failure of each would do",
    .unprivileged = true,
    .main = overview_main,
};
