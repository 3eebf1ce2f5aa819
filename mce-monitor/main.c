/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Parses kemari-mced's command line, and implements its offline --replay mode.
 *
 * kemari-mced monitors this node's hardware, so that kemarid can move the
 * guests away before it fails. It turns the kernel's error events (records)
 * into recommended actions (verdicts); daemon.c has the main loop. --replay
 * reads the records from a recording, and only prints the verdicts.
 */
#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include <qb/qbdefs.h>
#include <qb/qblog.h>

#include "config.h"

#include "common/log.h"
#include "mce-monitor/daemon.h"
#include "mce-monitor/pipeline.h"
#include "mce-monitor/replay.h"
#include "common/clock.h"
#include "common/file.h"

#define RUN_DIR "/run/kemari"
#define CONFIG KMR_SYSCONFDIR "/kemari/kemari.conf"
/* Like kemarid, this daemon must get the CPU before the guests do. */
#define NICE (-15)
#define INSTANCE "kemari"

/* ---- offline replay ---- */

struct offline {
    struct kmr_pipeline pipeline;
    uint64_t first_us; /* timestamp of the first record */
    uint64_t start_us; /* time at which a paced replay began */
};

static void on_verdict(const struct kmr_hw_verdict *verdict, void *user)
{
    struct offline *offline = user;

    kmr_mced_print_verdict(verdict, offline->pipeline.policy.now_us);
}

static void on_record(const struct kmr_hw_record *record, void *user)
{
    struct offline *offline = user;

    kmr_pipeline_record(&offline->pipeline, record, record->time_us);
}

/* Implements --pace: sleeps until the record with this timestamp is due. */
static void on_due(uint64_t time_us, void *user)
{
    struct offline *offline = user;
    uint64_t at_us;
    struct timespec ts;

    if (offline->start_us == 0) {
        offline->start_us = kmr_now_us();
        offline->first_us = time_us;
    }
    at_us = offline->start_us + (time_us - offline->first_us);
    ts.tv_sec = (time_t)(at_us / 1000000);
    ts.tv_nsec = (long)(at_us % 1000000 * 1000);
    while (time_us > offline->first_us &&
           clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &ts, NULL) ==
               EINTR) {
    }
}

static uint64_t cpu_us(const struct rusage *usage)
{
    return (uint64_t)(usage->ru_utime.tv_sec + usage->ru_stime.tv_sec) *
               1000000 +
           (uint64_t)(usage->ru_utime.tv_usec + usage->ru_stime.tv_usec);
}

static int replay(const struct kmr_config *config, const char *path, bool dump,
                  bool pace, uint64_t until_us)
{
    g_autofree struct offline *offline = g_new0(struct offline, 1);
    struct kmr_trace_parser_stats stats;
    struct rusage before, after;
    char error[512];
    int err;

    kmr_pipeline_init(&offline->pipeline, &config->health);
    offline->pipeline.on_verdict = on_verdict;
    offline->pipeline.on_record = dump ? kmr_mced_dump_record : NULL;
    offline->pipeline.user = offline;
    offline->pipeline.quiet = true; /* Do not log each record. */
    getrusage(RUSAGE_SELF, &before);
    err = kmr_replay(path, pace ? on_due : NULL, on_record, offline, &stats,
                     error, sizeof(error));
    getrusage(RUSAGE_SELF, &after);
    if (err) {
        fprintf(stderr, "kemari-mced: %s\n", error);
        return 1;
    }
    kmr_pipeline_advance(&offline->pipeline, until_us);
    fflush(stdout);
    fprintf(stderr,
            "{\"records\": %" PRIu64 ", \"pages\": %" PRIu64
            ", \"lost\": %" PRIu64 ", \"broken\": %" PRIu64
            ", \"foreign\": %" PRIu64 ", \"unknown\": %" PRIu64
            ", \"cpu-us\": %" PRIu64 ", \"elapsed-us\": %" PRIu64
            ", \"peak-rss-kib\": %ld, \"health\": \"%s\"}\n",
            stats.records, stats.pages, stats.lost, stats.broken, stats.foreign,
            offline->pipeline.policy.seen[KMR_HW_UNKNOWN],
            cpu_us(&after) - cpu_us(&before),
            offline->start_us ? kmr_now_us() - offline->start_us : 0,
            after.ru_maxrss,
            kmr_color_text(kmr_policy_health(&offline->pipeline.policy)));
    return 0;
}

/* ---- start ---- */

static void usage(FILE *file)
{
    fputs(
        "usage: kemari-mced [-f] [-d] [-c FILE] [-i INSTANCE] [--source PATH]\n"
        "       kemari-mced [-c FILE] [-i INSTANCE] --dump | --sources\n"
        "       kemari-mced [-c FILE] --replay PATH [--dump] [--pace]"
        " [--until SECONDS]\n"
        "\nMonitor hardware errors, and report them to kemarid.\n\n"
        "  -f               also log to stderr\n"
        "  -d               log debug messages\n"
        "  -c FILE          configuration file (default: " CONFIG ")\n"
        "  -i INSTANCE      tracefs instance (default: " INSTANCE ")\n"
        "  --source PATH    read a recording instead of the tracepoints\n"
        "  --dump           print records as JSON; do not contact kemarid\n"
        "  --sources        print the available sources as JSON, and exit\n"
        "  --replay PATH    print the verdicts for a recording, and exit\n"
        "  --pace           replay at the recorded speed\n"
        "  --until SECONDS  advance the clock to this time after the replay\n\n"
        "kemari-mced stays in the foreground; see kemari-mced(8).\n",
        file);
}

enum {
    OPTION_SOURCE = 256,
    OPTION_DUMP,
    OPTION_SOURCES,
    OPTION_REPLAY,
    OPTION_PACE,
    OPTION_UNTIL
};

struct arguments {
    struct kmr_mced_options options;
    const char *replay;
    uint64_t until_us;
    bool to_stderr, debug, pace, config_given;
};

/* Parses the command line. Returns an exit status, or -1 to continue. */
static int parse_arguments(int argc, char **argv, struct arguments *args)
{
    static const struct option longs[] = {
        { "source", required_argument, NULL, OPTION_SOURCE },
        { "dump", no_argument, NULL, OPTION_DUMP },
        { "sources", no_argument, NULL, OPTION_SOURCES },
        { "replay", required_argument, NULL, OPTION_REPLAY },
        { "pace", no_argument, NULL, OPTION_PACE },
        { "until", required_argument, NULL, OPTION_UNTIL },
        { "help", no_argument, NULL, 'h' },
        { "version", no_argument, NULL, 'V' },
        { NULL, 0, NULL, 0 },
    };
    int option;
    char *end;

    while ((option = getopt_long(argc, argv, "fdc:i:hV", longs, NULL)) != -1) {
        switch (option) {
        case 'f':
            args->to_stderr = true;
            break;
        case 'd':
            args->debug = true;
            break;
        case 'c':
            args->options.config = optarg;
            args->config_given = true;
            break;
        case 'i':
            args->options.instance = optarg;
            break;
        case OPTION_SOURCE:
            args->options.source = optarg;
            break;
        case OPTION_DUMP:
            args->options.dump = true;
            args->options.report = false;
            break;
        case OPTION_SOURCES:
            args->options.once = true;
            break;
        case OPTION_REPLAY:
            args->replay = optarg;
            break;
        case OPTION_PACE:
            args->pace = true;
            break;
        case OPTION_UNTIL:
            errno = 0;
            args->until_us = strtoull(optarg, &end, 10) * 1000000;
            if (errno || *end || args->until_us > UINT64_C(1) << 60) {
                usage(stderr);
                return 2;
            }
            break;
        case 'h':
            usage(stdout);
            return 0;
        case 'V':
            puts("kemari-mced " PACKAGE_VERSION);
            return 0;
        default:
            usage(stderr);
            return 2;
        }
    }
    /*
     * The instance becomes a directory in tracefs, and part of a lock's name.
     */
    if (optind < argc || strchr(args->options.instance, '/') ||
        args->options.instance[0] == '.' || !args->options.instance[0] ||
        strlen(args->options.instance) > 64) {
        usage(stderr);
        return 2;
    }
    return -1;
}

int main(int argc, char **argv)
{
    struct arguments args = {
        .options = { .config = CONFIG, .instance = INSTANCE, .report = true }
    };
    struct kmr_config config;
    char error[512], lock[80];
    int code = parse_arguments(argc, argv, &args), err;

    if (code >= 0) {
        return code;
    }
    /* 1. Read the configuration. */
    kmr_config_init(&config);
    err = kmr_config_read(args.options.config, &config, error, sizeof(error));
    if (err && (err != -ENOENT || args.config_given)) {
        fprintf(stderr, "kemari-mced: %s\n", error);
        return 1;
    }
    if (args.replay) {
        return replay(&config, args.replay, args.options.dump, args.pace,
                      args.until_us);
    }
    /* 2. Lock the tracefs instance. --sources can fall back to another one. */
    snprintf(lock, sizeof(lock), "mced-%s", args.options.instance);
    err = kmr_file_lock(RUN_DIR, lock);
    if (err && !args.options.once) {
        fprintf(stderr, "kemari-mced: %s: %s\n", RUN_DIR,
                err == -EAGAIN || err == -EACCES
                    ? "another kemari-mced is using this tracefs instance"
                    : strerror(-err));
        return 1;
    } else if (err) {
        args.options.instance = INSTANCE "-probe";
    }
    /* 3. Start logging. */
    kmr_log_init("kemari-mced");
    if (kmr_log_start(args.debug ? LOG_DEBUG : config.log_level, args.to_stderr,
                      NULL)) {
        fprintf(stderr, "kemari-mced: cannot start logging\n");
        return 1;
    }
    signal(SIGPIPE, SIG_IGN);
    if (args.options.report && setpriority(PRIO_PROCESS, 0, NICE) != 0) {
        qb_log(LOG_INFO, "cannot raise the priority: %s", strerror(errno));
    }
    /* 4. Run the main loop. */
    code = kmr_mced_run(&config, &args.options);
    kmr_log_fini();
    return code;
}
