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
#include "kemarictl/monitor/hosts.h"
#include "kemarictl/monitor/incident.h"
#include "kemarictl/monitor/summary.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/output.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/client.h"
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
                     " s:{s:i, s:i, s:i}, s:[], s:[], s:[], s:[]}",
                     "time", now, "mono_ms", (json_int_t)kmr_now_ms(), "node",
                     "", "verdict", "unknown", "summary", summary, "problem",
                     problem, "pacemaker", false, "counts", "expected", 0,
                     "protected", 0, "down", 0, "hosts", "pairs", "operations",
                     "incidents");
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
    bool quorate = status->quorate;
    const char *note = kmr_info_keep(status->pool, kmr_ctl_summary_note(pair));
    time_t backup = kmr_ctl_last_backup_get(pair->name);
    enum kmr_ctl_verdict verdict = kmr_ctl_summary_verdict(pair);

    if (!quorate || pair->stale) {
        pair->state = "unknown";
        verdict = KMR_CTL_UNKNOWN;
    }
    KMR_INFO_SET(pair, verdict, kmr_ctl_summary_verdict_text(verdict));
    KMR_INFO_SET(pair, note, quorate ? note : "this node has no quorum");
    KMR_INFO_SET(pair, target, targets[kmr_ctl_pacemaker_target(pair)]);
    KMR_INFO_SET(pair, last_backup, backup);
}

static bool tolerates_a_failure(const json_t *hosts)
{
    const json_t *host;
    size_t i;

    json_array_foreach(hosts, i, host) {
        if (kmr_ctl_json_is(json_object_get(host, "loss"), "verdict",
                            "critical")) {
            return false;
        }
    }
    return true;
}

static json_t *describe(const struct kmr_info_status *status,
                        const json_t *health, const char *votes)
{
    bool quorate = status->quorate;
    json_t *overview = new_overview(quorate ? NULL : "no-quorum", "");
    json_t *hosts = kmr_ctl_hosts_list(status, health, votes);
    struct kmr_info_pair **pairs = kmr_ctl_summary_pairs(status, false);
    struct kmr_ctl_summary summary = kmr_ctl_summary_get(status, pairs);
    bool has_pacemaker = kmr_ctl_pacemaker_section("resources") != NULL;

    if (summary.verdict == KMR_CTL_OK && !tolerates_a_failure(hosts)) {
        summary.verdict = KMR_CTL_WARNING;
        g_strlcat(summary.text, "; a node's failure would cause an outage",
                  sizeof(summary.text));
    }
    if (!has_pacemaker) {
        summary.verdict = MAX(summary.verdict, KMR_CTL_WARNING);
    }
    KMR_INFO_EACH(pair, pairs) {
        annotate_pair(status, pair);
        json_array_append_new(json_object_get(overview, "pairs"),
                              kmr_info_pair_write(pair));
    }
    set_string(overview, "node", status->node);
    set_string(overview, "verdict",
               kmr_ctl_summary_verdict_text(summary.verdict));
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
    json_auto_t *events = NULL, *health = NULL, *reply = NULL;
    KMR_INFO_AUTO struct kmr_info_status *status = NULL;
    json_auto_t *overview = NULL;
    g_autofree char *votes = NULL;
    json_t *incidents;
    int err;

    /* The status comes last, so that a slow source does not make it old. */
    kmr_ctl_pacemaker_refresh(PACEMAKER_AGE_MAX_S, TIMEOUT_S);
    kmr_ctl_unfinished_cached();
    votes = kmr_ctl_hosts_query_votes();
    if ((err = query("events", &events)) || (err = query("health", &health)) ||
        (err = query("status", &reply))) {
        return new_overview(err == -ENOTCONN ? "no-kemarid" : "no-answer",
                            kmr_ctl_client_strerror(err));
    }
    status = kmr_info_status_new(reply);
    kmr_ctl_hosts_mark_critical(status, votes);
    overview = describe(status, health, votes);
    incidents = kmr_ctl_incident_list(events);
    while (json_array_size(incidents) > INCIDENTS_MAX) {
        json_array_remove(incidents, 0);
    }
    json_object_set_new(overview, "incidents", incidents);
    return age_ms(overview) > AGE_MAX_MS
               ? new_overview("stale", "this node answers too slowly")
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
        return new_overview(
            "not-published",
            "only root may see the cluster; to let all users "
            "look, run: systemctl enable --now kemari-overview");
    }
    if (age_ms(overview) > AGE_MAX_MS) {
        return new_overview("stale", "the published overview is out of date; "
                                     "run: systemctl status kemari-overview");
    }
    return json_incref(overview);
}

/* ---- The command ---- */

static void print_text(const json_t *overview)
{
    const json_t *hosts = json_object_get(overview, "hosts"), *host;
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
}

static int overview_main(const struct kmr_ctl_args *args)
{
    json_auto_t *overview = NULL;

    if (kmr_ctl_command_flag(args, "--publish")) {
        return publish_forever();
    }
    overview = geteuid() == 0 ? kmr_ctl_overview_collect() : read_published();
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
