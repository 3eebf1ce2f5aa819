/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `overview`: the verdict, the hosts, the VMs and the incidents in
 * one document, for a dashboard.
 *
 * Users other than root read a file that root publishes. If kemarid admitted
 * them, they could use up its connections and fail Pacemaker's actions.
 */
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

/* docs/interfaces.md describes the members. */
#define COUNTS(X, OPTIONAL) \
    X(expected, INT)        \
    X(protected, INT)       \
    X(down, INT)
KMR_INFO_TYPE(counts, COUNTS);
KMR_INFO_LIST_FUNCTIONS(kmr_info_pair)
#define OVERVIEW(X, OPTIONAL) \
    X(time, TEXT)             \
    X(mono_ms, INT)           \
    X(node, TEXT)             \
    X(verdict, TEXT)          \
    X(summary, TEXT)          \
    X(problem, TEXT_OR_NULL)  \
    X(pacemaker, BOOL)        \
    X(counts, OBJECT(counts)) \
    X(hosts, LIST(host))      \
    X(pairs, LIST(pair))      \
    X(operations, JSON)       \
    X(incidents, JSON)        \
    X(diagnosis, LIST(unmet))
KMR_INFO_TYPE(overview, OVERVIEW);

/* ---- Collecting ---- */

static struct kmr_info_overview empty_overview(void)
{
    return (struct kmr_info_overview){
        .time = kmr_ctl_timestamp_rfc3339((double)time(NULL)),
        .mono_ms = (long long)kmr_now_ms(),
        .verdict = "unknown",
        .operations = kmr_ctl_keep_json(json_array()),
        .incidents = kmr_ctl_keep_json(json_array()),
    };
}

static json_t *new_failure(const char *problem, struct kmr_info_unmet *unmet)
{
    struct kmr_info_overview overview = empty_overview();

    overview.problem = problem;
    overview.summary = unmet->cause;
    KMR_CTL_APPEND(overview.diagnosis, unmet);
    return kmr_info_overview_write(&overview);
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
static void diagnose_hosts(struct kmr_info_status *status,
                           struct kmr_info_host **hosts,
                           struct kmr_ctl_finding **all)
{
    bool is_ok = !status->diagnosis;

    KMR_INFO_EACH(host, hosts) {
        if (is_ok && g_strcmp0(host->loss.verdict, "critical") == 0) {
            struct kmr_ctl_case outage = { .node = host->name,
                                           .value = host->loss.text };
            struct kmr_info_unmet *unmet =
                kmr_ctl_order_describe("outage-on-failure", outage);

            KMR_INFO_APPEND(status->pool, status->diagnosis, unmet);
            KMR_CTL_APPEND(host->diagnosis, unmet);
        }
        KMR_INFO_EACH(finding, all) {
            if (g_str_equal(finding->unmet.node, host->name)) {
                KMR_CTL_APPEND(host->diagnosis, &finding->unmet);
            }
        }
    }
}

static struct kmr_info_overview describe(struct kmr_ctl_facts *facts,
                                         const char *votes)
{
    struct kmr_info_status *status = facts->status;
    struct kmr_info_overview overview = empty_overview();
    struct kmr_ctl_finding **all = kmr_ctl_hosts_diagnose(facts, votes);

    overview.hosts = kmr_ctl_hosts_list(facts, votes);
    overview.pairs = kmr_ctl_summary_pairs(facts, false);

    struct kmr_ctl_summary summary = kmr_ctl_summary_get(facts, overview.pairs);

    diagnose_hosts(status, overview.hosts, all);
    if (summary.verdict == KMR_CTL_OK && status->diagnosis) {
        summary.verdict = KMR_CTL_WARNING;
        g_strlcat(summary.text, "; a node's failure would cause an outage",
                  sizeof(summary.text));
    }
    KMR_INFO_EACH(pair, overview.pairs) {
        annotate_pair(facts, pair);
    }
    overview.node = status->node;
    overview.verdict = kmr_ctl_pair_status_verdict_text(summary.verdict);
    overview.summary = kmr_ctl_text("%s", summary.text);
    overview.problem = status->quorate ? NULL : "no-quorum";
    overview.pacemaker = facts->has_pacemaker;
    overview.counts.expected = summary.expected;
    overview.counts.protected = summary.protected;
    overview.counts.down = summary.down;
    if (facts->operations) {
        overview.operations = facts->operations;
    }
    overview.diagnosis = status->diagnosis;
    return overview;
}

/*
 * Returns a new overview, whose member `problem` reports a failure. The status
 * comes last, so that a slow source does not make it old.
 */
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
    /* Without these, the hardware and the history would seem to be fine. */
    if (!health || !incidents) {
        return new_failure("no-answer",
                           kmr_ctl_order_describe_error(-ETIMEDOUT));
    }
    struct kmr_ctl_facts *facts = kmr_ctl_facts_gather(cluster);

    facts->health = kmr_info_health_read(kmr_ctl_list_pool(), health);

    struct kmr_info_overview overview = describe(facts, votes);

    overview.incidents = incidents;
    json_auto_t *json = kmr_info_overview_write(&overview);

    kmr_ctl_domain_add_names(json);
    return age_ms(json) > AGE_MAX_MS ? new_stale() : json_incref(json);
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

static void print_text(const json_t *json)
{
    GPtrArray *pool = kmr_ctl_list_pool();
    struct kmr_info_overview overview = kmr_info_overview_read(pool, json);
    int width = (int)strlen("NODE");

    kmr_ctl_summary_print(overview.verdict, overview.summary);
    KMR_INFO_EACH(host, overview.hosts) {
        width = MAX(width, (int)strlen(host->name));
    }
    if (overview.hosts) {
        printf("%-*s  STATE        HEALTH   IF IT FAILED NOW\n", width, "NODE");
    }
    KMR_INFO_EACH(host, overview.hosts) {
        printf("%-*s  %-11s  %-7s  %s\n", width, host->name, host->state,
               kmr_info_hardware_read(pool, host->hardware).health,
               host->loss.text);
    }
    kmr_ctl_diagnosis_text_print(overview.diagnosis, overview.pairs);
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
                   ? collect(&cluster, PACEMAKER_PARTS)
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
