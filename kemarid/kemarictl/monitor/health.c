/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Prints what kemari-mced has reported about each node: its color (green,
 * yellow or red), its sources of hardware errors, and its recent verdicts. See
 * docs/design/failover.md.
 *
 * kemari-mced is the daemon that monitors a node's hardware. A verdict is the
 * action that it recommends after an error, such as moving the guests away.
 */
#include <stdio.h>

#include "kemarictl/doctor/facts.h"
#include "kemarictl/util/command.h"
#include "kemarictl/vm/client.h"

static void print_node(const struct kmr_info_hardware *node)
{
    printf("%s: %s, %s", node->node, node->health, node->watched);
    if (*node->reason) {
        printf(" (%s)", node->reason);
    }
    putchar('\n');
    KMR_INFO_EACH(source, node->sources) {
        if (g_str_equal(source->state, "ok")) {
            printf("  source   %s\n", source->name);
        } else {
            printf("  MISSING  %s: %s\n", source->name, source->state);
        }
    }
    if (node->lost > 0) {
        printf("  LOST     %lld error records\n", node->lost);
    }
    if (node->memory_failures > 0) {
        printf("  MEMORY   %lld failures in QEMU processes\n",
               node->memory_failures);
    }
    KMR_INFO_EACH(report, node->last) {
        printf("  %s %s, %s: %s (%s)\n", report->time, report->verdict,
               report->scope, report->reason, report->health);
    }
}

static int print_health(const json_t *reply, const struct kmr_ctl_args *)
{
    struct kmr_info_health health =
        kmr_info_health_read(kmr_ctl_list_pool(), reply);

    /* kemarid lists its own node first, and the others as they have joined. */
    KMR_INFO_SORT(health.nodes, node);
    KMR_INFO_EACH(node, health.nodes) {
        print_node(node);
    }
    return KMR_CTL_SUCCESS;
}

static int health_main(const struct kmr_ctl_args *args)
{
    return kmr_ctl_client_exit_status(
        kmr_ctl_client_request(args, KMR_CTL_CLIENT_TIMEOUT_MS, print_health));
}

KMR_CTL_COMMAND(health) = {
    .name = "health",
    .group = KMR_CTL_GROUP_MONITORING,
    .summary = "Show the hardware health of all nodes",
    .unprivileged = true,
    .main = health_main,
};
