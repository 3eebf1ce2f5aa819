/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * kemarid runs `send-notifications` (daemon/notify.h), with the setting
 * notify_command as its input. It prints "sent" after a delivery and "pending"
 * if it must run again, or else how the command has failed. With `notify`, an
 * administrator asks kemarid for a test message.
 *
 * A message reaches the command only as JSON on its standard input, so no shell
 * ever sees its text.
 */
#include <errno.h>
#include <stdio.h>

#include "common/child.h"
#include "common/clock.h"
#include "common/config.h"
#include "kemarictl/monitor/history.h"
#include "kemarictl/monitor/notification.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/client.h"

#define COMMAND_TIMEOUT_S 30
#define RUN_MAX_MS 120000u /* Then the other nodes get a turn. */
#define FAILURES_MAX 10u   /* One bad message must not block the others. */
#define OUTPUT_MAX 1024u
/* The first incidents are incomplete, so the history begins earlier. */
#define LEAD_US (UINT64_C(2) * 24 * 3600 * G_USEC_PER_SEC)

struct run {
    char command[KMR_CONFIG_TEXT_MAX];
    unsigned failures;
    bool ok, timed_out; /* the result of the last message */
};

/*
 * Reports the first failure. kemarid shows stdout in the status, which any
 * reader sees, so the command's own output goes to stderr.
 */
static void on_ended(const struct kmr_child_result *result, void *user)
{
    struct run *run = user;

    run->ok = result->end == KMR_CHILD_EXITED && result->code == 0;
    run->timed_out = result->end == KMR_CHILD_TIMEOUT;
    if (run->ok || run->failures++ > 0) {
        return;
    }
    if (run->timed_out) {
        printf("timed out after %d s\n", COMMAND_TIMEOUT_S);
    } else {
        printf("%s %d\n",
               result->end == KMR_CHILD_EXITED ? "exit status" : "signal",
               result->code);
    }
    fprintf(stderr, "%s\n", result->err);
}

static bool deliver(struct run *run, const json_t *message)
{
    g_autofree char *json = json_dumps(message, JSON_COMPACT);
    const struct kmr_child_spec spec = {
        .argv = KMR_ARGV("/bin/sh", "-c", run->command),
        .input = kmr_ctl_text("%s\n", json),
        .timeout_ms = COMMAND_TIMEOUT_S * 1000,
        .out_max = OUTPUT_MAX,
    };

    run->ok = false;
    if (kmr_child_run(&spec, on_ended, run) != 0 && run->failures++ == 0) {
        puts("it cannot be started");
    }
    return run->ok;
}

/*
 * Delivers `message`, and records that in the history, so that no node repeats
 * it. A failed delivery only counts in `run`.
 */
static kmr_err send_one(struct run *run, json_t *message)
{
    const char *time_us =
        kmr_ctl_text("%lld", kmr_ctl_json_int(message, "time_us"));
    const char *text =
        kmr_ctl_text("sent as %s", kmr_ctl_json_str(message, "id"));

    json_object_del(message, "time_us");
    if (!deliver(run, message)) {
        return 0;
    }
    return kmr_ctl_client_call(KMR_ARGV("record", "notify",
                                        kmr_ctl_json_str(message, "type"),
                                        kmr_ctl_json_str(message, "vm"),
                                        time_us, text),
                               KMR_CTL_CLIENT_WAIT_MS, NULL);
}

static kmr_err send_due(struct run *run)
{
    KMR_CTL_HISTORY_AUTO struct kmr_ctl_history history = { 0 };
    uint64_t now_us = kmr_wall_us(), end_ms = kmr_now_ms() + RUN_MAX_MS;
    json_auto_t *messages = NULL;
    bool pending;
    size_t i = 0;

    /* The class "l" selects the lasting events, without the details. */
    TRY(kmr_ctl_history_load(
        &history, "", "l",
        now_us - MIN(now_us, KMR_CTL_NOTIFICATION_AGE_MAX_US + LEAD_US), 0));
    messages = kmr_ctl_notification_list(history.events, now_us, &pending);
    while (i < json_array_size(messages) && !run->timed_out &&
           run->failures < FAILURES_MAX && kmr_now_ms() < end_ms) {
        TRY(send_one(run, json_array_get(messages, i++)));
    }
    if (run->failures == 0) {
        printf("%s %s\n", i > 0 ? "sent" : "",
               pending || i < json_array_size(messages) ? "pending" : "");
    }
    return 0;
}

static int send_main(const struct kmr_ctl_args *args)
{
    struct run run = { 0 };

    if (!fgets(run.command, sizeof(run.command), stdin)) {
        return kmr_ctl_error_report(
            kmr_ctl_fail(-EINVAL, "the input has no command"));
    }
    if (kmr_ctl_command_flag(args, "--test")) {
        json_auto_t *message =
            kmr_ctl_notification_test(args->operands[0], kmr_wall_us());

        if (deliver(&run, message)) {
            puts("sent");
        }
    } else {
        TRY(kmr_ctl_error_report(send_due(&run)));
    }
    return run.failures > 0 ? KMR_CTL_FAILED : KMR_CTL_SUCCESS;
}

static const struct kmr_ctl_option send_options[] = {
    { "--test", NULL, "Send only a test message", false },
    { 0 },
};

KMR_CTL_COMMAND(send_notifications) = {
    .name = "send-notifications",
    .operands = "NODE",
    .options = send_options,
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Run the input's command for each due message, for kemarid",
    .main = send_main,
};

static int notify_main(const struct kmr_ctl_args *args)
{
    int err =
        kmr_ctl_client_call(KMR_ARGV("notify"),
                            COMMAND_TIMEOUT_S * 1000 + KMR_CTL_CLIENT_WAIT_MS,
                            NULL);

    if (!err && args->format == KMR_CTL_TEXT) {
        puts("notify_command has accepted a test message.");
    }
    return kmr_ctl_error_report_call(err);
}

KMR_CTL_COMMAND(notify) = {
    .name = "notify",
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Send a test message through this node's notify_command",
    .main = notify_main,
};
