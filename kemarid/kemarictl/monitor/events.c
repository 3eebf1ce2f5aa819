/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Prints kemarid's event log, which holds the recent state transitions of all
 * nodes. Without --verbose, incident.c summarizes them.
 */
#include <stdio.h>

#include "kemarictl/monitor/incident.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/client.h"

static int print_events(const json_t *reply, const struct kmr_ctl_args *args)
{
    const json_t *event;
    size_t i;

    if (!kmr_ctl_command_flag(args, "--verbose")) {
        kmr_ctl_incident_print_all(reply);
        return KMR_CTL_SUCCESS;
    }
    json_array_foreach(reply, i, event) {
        const char *vm = kmr_ctl_json_str(event, "vm");

        /* An event without a VM is about the node's health. */
        printf("%s %s %s: %s -> %s (%s)\n", kmr_ctl_json_str(event, "time"),
               kmr_ctl_json_str(event, "node"), *vm ? vm : "health",
               kmr_ctl_json_str(event, "from"), kmr_ctl_json_str(event, "to"),
               kmr_ctl_json_str(event, "reason"));
    }
    return KMR_CTL_SUCCESS;
}

static int events_main(const struct kmr_ctl_args *args)
{
    return kmr_ctl_client_exit_status(
        kmr_ctl_client_request(args, KMR_CTL_CLIENT_TIMEOUT_MS, print_events));
}

static const struct kmr_ctl_option events_options[] = {
    { "--verbose", NULL, "Show every state transition of every node", false },
    { 0 },
};

KMR_CTL_COMMAND(events) = {
    .name = "events",
    .operands = "[VM]",
    .options = events_options,
    .group = KMR_CTL_GROUP_MONITORING,
    .summary = "Show recent boots, takeovers, handovers and failures",
    .unprivileged = true,
    .main = events_main,
};
