/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Connects the sources, the pipeline and kemarid; see daemon.h. */
#include "mce-monitor/daemon.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <glib.h>
#include <qb/qbdefs.h>
#include <qb/qblog.h>

#include "mce-monitor/blockdev.h"
#include "mce-monitor/pipeline.h"
#include "mce-monitor/replay.h"
#include "mce-monitor/report.h"
#include "mce-monitor/source_edac.h"
#include "mce-monitor/source_link.h"
#include "mce-monitor/source_trace.h"
#include "cluster/cmap.h"
#include "common/clock.h"
#include "common/loop.h"

#define EDAC "/sys/devices/system/edac/mc"
/* The count of lost records is sent to kemarid at most this often. */
#define HELLO_MS 1000u

struct mced {
    const struct kmr_mced_options *options;
    struct kmr_config config;
    struct kmr_pipeline pipeline;
    struct kmr_trace *trace;
    struct kmr_link *link;
    struct kmr_edac *edac;
    const char *edac_error; /* why `edac` is NULL */
    int link_err;
    struct kmr_report *report; /* the connection to kemarid, or NULL */
    /* These call on_timer(), on_hello() and on_started(). */
    struct kmr_timer timer, hello, started;
    uint64_t lost_reported;
    struct kmr_blockdev_cache disks;
};

/* ---- the rate limit of moves, which outlasts a restart ---- */

static char *moves_path(const struct mced *mced)
{
    return g_strdup_printf("/run/kemari/mced-%s.rate", mced->options->instance);
}

/* Each line has the times of a pair move and a node move, the oldest first. */
static void save_moves(const struct mced *mced)
{
    const struct kmr_policy_moves *pair = &mced->pipeline.policy.pair_moves;
    const struct kmr_policy_moves *node = &mced->pipeline.policy.node_moves;
    g_autofree char *path = moves_path(mced);
    g_autoptr(GString) text = g_string_new(NULL);
    g_autoptr(GError) error = NULL;

    for (unsigned i = 0; i < KMR_HEALTH_MOVES_MAX; i++) {
        g_string_append_printf(
            text, "%" PRIu64 " %" PRIu64 "\n",
            pair->at_us[(pair->next + i) % KMR_HEALTH_MOVES_MAX],
            node->at_us[(node->next + i) % KMR_HEALTH_MOVES_MAX]);
    }
    if (!g_file_set_contents(path, text->str, -1, &error)) {
        qb_log(LOG_WARNING, "cannot save the count of moves: %s",
               error->message);
    }
}

/* A reboot clears /run, so the times are from this monotonic clock. */
static void load_moves(struct mced *mced)
{
    struct kmr_policy *policy = &mced->pipeline.policy;
    g_autofree char *path = moves_path(mced), *text = NULL;
    char *at;

    g_file_get_contents(path, &text, NULL, NULL);
    at = text;
    for (unsigned i = 0; at && i < KMR_HEALTH_MOVES_MAX; i++) {
        policy->pair_moves.at_us[i] = strtoull(at, &at, 10);
        policy->node_moves.at_us[i] = strtoull(at, &at, 10);
    }
}

/* ---- output ---- */

void kmr_mced_print_verdict(const struct kmr_hw_verdict *verdict,
                            uint64_t at_us)
{
    printf("%" PRIu64 ".%06" PRIu64 " %s %s %s %s\n", at_us / 1000000,
           at_us % 1000000, kmr_verdict_text(verdict->action), verdict->scope,
           kmr_color_text(verdict->health), verdict->reason);
}

static void on_verdict(const struct kmr_hw_verdict *verdict, void *user)
{
    struct mced *mced = user;
    static const int levels[] = {
        [KMR_VERDICT_NOTE] = LOG_NOTICE,   [KMR_VERDICT_DEGRADE] = LOG_WARNING,
        [KMR_VERDICT_MOVE_PAIR] = LOG_ERR, [KMR_VERDICT_MOVE_NODE] = LOG_ERR,
        [KMR_VERDICT_TAKEOVER] = LOG_CRIT,
    };
    uint64_t now = kmr_now_us();

    if (mced->report) {
        kmr_report_send(mced->report, verdict);
        if (verdict->action >= KMR_VERDICT_MOVE_PAIR) {
            save_moves(mced);
        }
    } else if (!mced->options->dump) {
        kmr_mced_print_verdict(verdict, now);
        fflush(stdout);
    }
    qb_log(levels[verdict->action], "%s %s, %s: %s (%" PRIu64 " us)",
           kmr_verdict_text(verdict->action), verdict->scope,
           kmr_color_text(verdict->health), verdict->reason,
           verdict->record_us && verdict->record_us <= now
               ? now - verdict->record_us
               : 0);
}

void kmr_mced_dump_record(const struct kmr_hw_record *record,
                          const struct kmr_hw_finding *finding, void *unused)
{
    char line[2048];

    (void)unused;
    kmr_pipeline_json(record, finding, line, sizeof(line));
    puts(line);
    fflush(stdout);
}

/* ---- time ---- */

static void on_timer(void *data);

/* Starts the timer for the policy's next deadline, unless it fires earlier. */
static void arm_timer(struct mced *mced)
{
    uint64_t at_ms = (kmr_policy_deadline(&mced->pipeline.policy) + 999) / 1000;

    if (at_ms != 0 && (!mced->timer.due_ms || at_ms < mced->timer.due_ms)) {
        kmr_timer_start_at(&mced->timer, at_ms, 0, on_timer, mced);
    }
}

static void on_timer(void *data)
{
    struct mced *mced = data;

    kmr_pipeline_advance(&mced->pipeline, kmr_now_us());
    arm_timer(mced);
}

/* ---- records ---- */

/*
 * Sends kemarid the state of the sources, with the new count of lost records.
 */
static void on_hello(void *data)
{
    struct mced *mced = data;

    mced->lost_reported = mced->pipeline.lost;
    kmr_report_hello(mced->report);
}

/* Repeats the active verdicts, because kemarid may have restarted. */
static void on_reconnect(void *user)
{
    struct mced *mced = user;
    struct kmr_hw_verdict verdict;
    unsigned at = 0;

    while (kmr_policy_next_active(&mced->pipeline.policy, &at, &verdict)) {
        on_verdict(&verdict, mced);
    }
}

static void on_record(const struct kmr_hw_record *record, void *user)
{
    struct mced *mced = user;
    struct kmr_hw_record completed;

    /* A block error names only a device number; sysfs has the other facts. */
    if (record->event == KMR_HW_RQ || record->event == KMR_HW_BIO) {
        completed = *record;
        kmr_blockdev_complete(&mced->disks, "/sys", kmr_now_us(), &completed);
        record = &completed;
    }
    kmr_pipeline_record(&mced->pipeline, record, kmr_now_us());
    arm_timer(mced);
    if (mced->report && !mced->hello.due_ms &&
        mced->lost_reported != mced->pipeline.lost) {
        kmr_timer_start(&mced->hello, HELLO_MS, on_hello, mced);
    }
}

/* ---- sources ---- */

/*
 * Formats the state of each source and the node's health as a JSON object. A
 * state is "ok", "recorded" (replaced by --source), or why the source is
 * unused.
 */
static void format_sources(char *ret_json, size_t size, void *user)
{
    struct mced *mced = user;
    char quoted[512], why[300];
    size_t used;

    snprintf(ret_json, size, "{");
    for (int event = 0; event < KMR_HW_TRACEPOINTS; event++) {
        const char *error =
            mced->trace ? kmr_trace_error(mced->trace, (enum kmr_hw_event)event)
                        : "recorded";

        used = strlen(ret_json);
        kmr_pipeline_quote(error ? error : "ok", quoted, sizeof(quoted));
        snprintf(ret_json + used, size - used, "\"%s\": %s, ",
                 kmr_hw_event_full((enum kmr_hw_event)event), quoted);
    }
    used = strlen(ret_json);
    kmr_pipeline_quote(mced->edac ? "ok" : mced->edac_error, quoted,
                       sizeof(quoted));
    snprintf(ret_json + used, size - used, "\"edac\": %s, ", quoted);
    snprintf(why, sizeof(why), "%s",
             !mced->link                       ? strerror(mced->link_err)
             : kmr_link_count(mced->link) == 0 ? "no interface to watch"
                                               : "ok");
    used = strlen(ret_json);
    kmr_pipeline_quote(why, quoted, sizeof(quoted));
    snprintf(ret_json + used, size - used, "\"link\": %s, ", quoted);
    kmr_policy_describe(&mced->pipeline.policy, why, sizeof(why));
    kmr_pipeline_quote(why, quoted, sizeof(quoted));
    used = strlen(ret_json);
    snprintf(ret_json + used, size - used,
             "\"lost\": %" PRIu64 ", \"records\": %" PRIu64
             ", \"health\": \"%s\", \"why\": %s}",
             mced->pipeline.lost, mced->pipeline.records,
             kmr_color_text(kmr_policy_health(&mced->pipeline.policy)), quoted);
}

static void start_links(struct mced *mced)
{
    const char *names = mced->config.health.interfaces;
    const char *address = mced->config.replication_address;
    char links[KMR_CONFIG_TEXT_MAX];
    int err;

    if (!address[0] &&
        kmr_cmap_node_addresses(true, links, sizeof(links)) == 0) {
        address = links;
    }
    err = mced->link
              ? kmr_link_set(mced->link, names, address)
              : kmr_link_start(names, address, on_record, mced, &mced->link);

    mced->link_err = -err;
    if (err) {
        qb_log(LOG_WARNING, "cannot monitor network interfaces: %s",
               strerror(-err));
    }
}

/*
 * Opens the tracepoints, with the EDAC counters as a fallback, unless --source
 * replaces both with a recording. The links are always watched.
 */
static void start_sources(struct mced *mced)
{
    const char *no_mc;
    unsigned available = 0;

    if (mced->options->source) {
        mced->edac_error = "recorded";
    } else {
        mced->trace =
            kmr_trace_start(mced->options->instance,
                            mced->config.health.ring_kib, on_record, mced);
        for (int event = 0; event < KMR_HW_TRACEPOINTS; event++) {
            const char *error =
                kmr_trace_error(mced->trace, (enum kmr_hw_event)event);

            available += !error;
            if (error) {
                qb_log(LOG_NOTICE,
                       "cannot monitor hardware error source %s: %s",
                       kmr_hw_event_full((enum kmr_hw_event)event), error);
            }
        }
        /* The EDAC counters would count each ras:mc_event a second time. */
        no_mc = kmr_trace_error(mced->trace, KMR_HW_MC);
        mced->edac_error = "not needed: ras:mc_event";
        if (no_mc) {
            mced->edac_error = "no memory controller";
            if (kmr_edac_start(EDAC, on_record, mced, &mced->edac) != 0) {
                mced->edac = NULL;
            }
        }
    }
    start_links(mced);
    if (!mced->options->source && available == 0 && !mced->edac) {
        qb_log(LOG_ERR, "this kernel has no sources of hardware error reports");
    }
}

/* Gives a replayed record the current time, and processes it. */
static void on_recorded(const struct kmr_hw_record *record, void *user)
{
    struct kmr_hw_record now = *record;

    now.time_us = kmr_now_us();
    on_record(&now, user);
}

static void on_replay(int signal_number, void *data)
{
    struct mced *mced = data;
    struct kmr_trace_parser_stats stats;
    char error[512];

    (void)signal_number;
    if (mced->options->source) {
        if (kmr_replay(mced->options->source, NULL, on_recorded, mced, &stats,
                       error, sizeof(error)) != 0) {
            qb_log(LOG_ERR, "%s", error);
        } else {
            qb_log(LOG_NOTICE,
                   "%s: %" PRIu64 " records of hardware errors replayed",
                   mced->options->source, stats.records);
        }
    }
}

/* ---- signals ---- */

static void on_terminate(int signal_number, void *data)
{
    struct mced *mced = data;

    qb_log(LOG_NOTICE,
           "exiting on signal %d; %" PRIu64 " records, %" PRIu64 " lost "
           "(hardware error records)",
           signal_number, mced->pipeline.records, mced->pipeline.lost);
    kmr_loop_stop();
}

static void on_reload(int signal_number, void *data)
{
    struct mced *mced = data;
    struct kmr_config config;
    char error[512];
    int err;

    (void)signal_number;
    kmr_config_init(&config);
    err = kmr_config_read(mced->options->config, &config, error, sizeof(error));
    if (err && err != -ENOENT) {
        qb_log(LOG_ERR, "%s; keeping the previous configuration", error);
        return;
    }
    kmr_policy_set_limits(&mced->pipeline.policy, &config.health);
    if (strcmp(config.health.interfaces, mced->config.health.interfaces) != 0 ||
        strcmp(config.replication_address, mced->config.replication_address)) {
        mced->config = config;
        start_links(mced);
    }
    mced->config = config;
    qb_log(LOG_NOTICE, "configuration reloaded");
    arm_timer(mced);
    if (mced->report) {
        kmr_report_hello(mced->report);
    }
}

/* Prints the sources and exits for --sources, or replays a --source. */
static void on_started(void *data)
{
    struct mced *mced = data;
    char sources[KMR_REPORT_SOURCES_MAX];

    if (mced->options->once) {
        format_sources(sources, sizeof(sources), mced);
        puts(sources);
        kmr_loop_stop();
    } else if (mced->options->source) {
        on_replay(0, mced);
    }
}

int kmr_mced_run(const struct kmr_config *config,
                 const struct kmr_mced_options *options)
{
    struct mced *mced = g_new0(struct mced, 1);

    /* 1. Set up the policy. */
    mced->options = options;
    mced->config = *config;
    kmr_pipeline_init(&mced->pipeline, &config->health);
    mced->pipeline.on_verdict = on_verdict;
    mced->pipeline.on_record = options->dump ? kmr_mced_dump_record : NULL;
    mced->pipeline.user = mced;
    if (options->report) {
        load_moves(mced);
    }
    /* 2. Open the sources, which can block for a second. */
    start_sources(mced);
    /* 3. Connect to kemarid. */
    if (options->report && !options->once) {
        mced->report = kmr_report_start(format_sources, on_reconnect, mced);
    }
    kmr_loop_on_signal(SIGTERM, on_terminate, mced);
    kmr_loop_on_signal(SIGINT, on_terminate, mced);
    kmr_loop_on_signal(SIGHUP, on_reload, mced);
    kmr_loop_on_signal(SIGUSR1, on_replay, mced);
    /* The delay lets rtnetlink deliver the list of interfaces first. */
    kmr_timer_start(&mced->started, 10, on_started, mced);
    qb_log(LOG_NOTICE, "ready");
    kmr_loop_run();
    kmr_report_stop(mced->report);
    kmr_link_stop(mced->link);
    kmr_edac_stop(mced->edac);
    kmr_trace_stop(mced->trace);
    g_free(mced);
    return 0;
}
