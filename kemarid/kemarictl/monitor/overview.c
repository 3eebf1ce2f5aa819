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
#include "common/ipc.h"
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
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/last_backup.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/unfinished.h"

#define PUBLISHED_DIR "/run/kemari-overview"
#define PUBLISHED_FILE PUBLISHED_DIR "/overview.json"
#define INTERVAL_MS 2000
#define AGE_MAX_MS 10000u
#define TIMEOUT_S 3 /* for each source */
#define PACEMAKER_AGE_MAX_S 5
#define INCIDENTS_MAX 200

/* ---- Collecting ---- */

/* Returns an overview without data. `problem` may be NULL. */
static json_t *new_overview(const char *problem, const char *summary)
{
    g_autofree char *now = kmr_ctl_timestamp_rfc3339((double)time(NULL));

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

/* The condition is the row `id`, or else that of kemarid's -errno `err`. */
static json_t *new_failure(const char *problem, const char *id, int err)
{
    g_autoptr(GPtrArray) pool = g_ptr_array_new_with_free_func(g_free);
    const struct kmr_info_unmet *unmet =
        id ? kmr_ctl_condition_new(pool, id, &(struct kmr_ctl_case){ 0 })
           : kmr_ctl_condition_of_error(pool, err);
    json_t *overview = new_overview(problem, unmet->cause);

    append_condition(overview, unmet);
    return overview;
}

static uint64_t age_ms(const json_t *overview)
{
    return kmr_now_ms() - (uint64_t)kmr_ctl_json_int(overview, "mono_ms");
}

static void set_string(json_t *object, const char *key, const char *value)
{
    json_object_set_new(object, key, json_string(value));
}

static void annotate_pair(const struct kmr_info_status *status,
                          struct kmr_info_pair *pair)
{
    static const char *const targets[] = {
        [KMR_CTL_TARGET_UNKNOWN] = "unknown",
        [KMR_CTL_TARGET_NONE] = "none",
        [KMR_CTL_TARGET_STOPPED] = "disabled",
        [KMR_CTL_TARGET_NONPROMOTABLE] = "non-promotable",
        [KMR_CTL_TARGET_PROMOTABLE] = "promotable",
    };
    const char *note = kmr_info_keep(status->pool, kmr_ctl_summary_note(pair));
    time_t backup = kmr_ctl_last_backup_get(pair->name);
    /* The other nodes may have quorum, and may have moved on. */
    bool is_certain = status->quorate ||
                      kmr_ctl_pair_status_is(pair, "holding") ||
                      (g_str_equal(pair->primary.node, status->node) &&
                       !kmr_ctl_pair_status_is(pair, "protected"));

    if (!is_certain || pair->stale) {
        pair->state = "unknown";
    }
    KMR_INFO_SET(pair, note, note);
    KMR_INFO_SET(pair, target, targets[kmr_ctl_pacemaker_target(pair)]);
    KMR_INFO_SET(pair, last_backup, backup);
}

/* The VMs that are not protected explain any other outage. */
static void diagnose_hosts(struct kmr_info_status *status, json_t *hosts,
                           struct kmr_info_unmet **all)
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
                kmr_ctl_condition_new(status->pool, "outage-on-failure",
                                      &outage);

            KMR_INFO_APPEND(status->pool, status->diagnosis, unmet);
            append_condition(host, unmet);
        }
        KMR_INFO_EACH(unmet, all) {
            if (g_str_equal(unmet->node, outage.node)) {
                append_condition(host, unmet);
            }
        }
    }
}

static json_t *describe(struct kmr_info_status *status, const json_t *health,
                        const char *votes)
{
    bool quorate = status->quorate;
    json_t *overview = new_overview(quorate ? NULL : "no-quorum", "");
    struct kmr_info_unmet **all = kmr_ctl_hosts_diagnose(status, health, votes);
    json_t *hosts = kmr_ctl_hosts_list(status, health, votes);
    struct kmr_info_pair **pairs = kmr_ctl_summary_pairs(status, false);
    struct kmr_ctl_summary summary = kmr_ctl_summary_get(status, pairs);
    bool has_pacemaker = kmr_ctl_pacemaker_section("resources") != NULL;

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
        annotate_pair(status, pair);
        json_array_append_new(json_object_get(overview, "pairs"),
                              kmr_info_pair_write(pair));
    }
    kmr_ctl_domain_add_names(overview);
    set_string(overview, "node", status->node);
    set_string(overview, "verdict",
               kmr_ctl_pair_status_verdict_text(summary.verdict));
    set_string(overview, "summary", summary.text);
    json_object_set_new(overview, "pacemaker", json_boolean(has_pacemaker));
    json_object_set_new(overview, "counts",
                        json_pack("{s:i, s:i, s:i}", "expected",
                                  summary.expected, "protected",
                                  summary.protected, "down", summary.down));
    json_object_set_new(overview, "hosts", hosts);
    json_object_set(overview, "operations", kmr_ctl_unfinished_cached());
    return overview;
}

/* Gets kemarid's reply, whatever its exit status is. Returns 0 or -errno. */
static int query(const char *command, json_t **ret_reply)
{
    g_autofree char *out = NULL, *err = NULL;
    int code = kmr_ipc_call(1, &command, TIMEOUT_S * 1000, &out, &err);

    if (code < 0) {
        return code;
    }
    *ret_reply = json_loads(out, 0, NULL);
    return *ret_reply ? 0 : -EBADMSG;
}

json_t *kmr_ctl_overview_collect(void)
{
    json_auto_t *incidents = NULL, *health = NULL, *reply = NULL;
    KMR_INFO_AUTO struct kmr_info_status *status = NULL;
    json_auto_t *overview = NULL;
    g_autofree char *votes = NULL;
    int err;

    kmr_ctl_cib_share_queries();
    /* The status comes last, so that a slow source does not make it old. */
    kmr_ctl_pacemaker_refresh(PACEMAKER_AGE_MAX_S, TIMEOUT_S);
    kmr_ctl_unfinished_cached();
    votes = kmr_ctl_critical_nodes_query_votes();
    if ((err = query("health", &health)) == 0) {
        incidents = kmr_ctl_history_recent_json(INCIDENTS_MAX);
        err = query("status", &reply);
    }
    if (err) {
        return new_failure(err == -ENOTCONN ? "no-kemarid" : "no-answer", NULL,
                           err);
    }
    status = kmr_info_status_new(reply);
    overview = describe(status, health, votes);
    json_object_set(overview, "incidents", incidents);
    return age_ms(overview) > AGE_MAX_MS
               ? new_failure("stale", "overview-stale", 0)
               : json_incref(overview);
}

/* ---- The published file ---- */

static int publish_forever(void)
{
    g_autoptr(GError) error = NULL;

    umask(022);
    mkdir(PUBLISHED_DIR, 0755); /* The write reports any failure. */
    while (true) {
        json_auto_t *overview = kmr_ctl_overview_collect();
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
        return new_failure("not-published", "overview-not-published", 0);
    }
    if (age_ms(overview) > AGE_MAX_MS) {
        return new_failure("stale", "overview-stale", 0);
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
    json_auto_t *overview = NULL;

    if (kmr_ctl_command_flag(args, "--publish")) {
        return publish_forever();
    }
    overview = geteuid() == 0 || kmr_ctl_reading_is_member()
                   ? kmr_ctl_overview_collect()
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
