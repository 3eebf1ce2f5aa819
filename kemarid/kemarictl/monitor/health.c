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
#include <string.h>

#include <glib.h>

#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/client.h"

static void print_node(const json_t *node)
{
    const char *reason = kmr_ctl_json_str(node, "reason");
    const json_t *source, *report;
    size_t i;

    /* "watched" tells whether kemari-mced monitors the node, or why not. */
    printf("%s: %s, %s%s%s%s\n", kmr_ctl_json_str(node, "node"),
           kmr_ctl_json_str(node, "health"), kmr_ctl_json_str(node, "watched"),
           *reason ? " (" : "", reason, *reason ? ")" : "");
    json_array_foreach(json_object_get(node, "sources"), i, source) {
        if (kmr_ctl_json_is(source, "state", "ok")) {
            printf("  source   %s\n", kmr_ctl_json_str(source, "name"));
        } else {
            printf("  MISSING  %s: %s\n", kmr_ctl_json_str(source, "name"),
                   kmr_ctl_json_str(source, "state"));
        }
    }
    if (kmr_ctl_json_int(node, "lost") > 0) {
        printf("  LOST     %lld error records\n",
               kmr_ctl_json_int(node, "lost"));
    }
    if (kmr_ctl_json_int(node, "memory_failures") > 0) {
        printf("  MEMORY   %lld failures in QEMU processes\n",
               kmr_ctl_json_int(node, "memory_failures"));
    }
    json_array_foreach(json_object_get(node, "last"), i, report) {
        printf("  %s %s, %s: %s (%s)\n", kmr_ctl_json_str(report, "time"),
               kmr_ctl_json_str(report, "verdict"),
               kmr_ctl_json_str(report, "scope"),
               kmr_ctl_json_str(report, "reason"),
               kmr_ctl_json_str(report, "health"));
    }
}

static int compare_nodes(const void *a, const void *b)
{
    const json_t *const *first = a, *const *second = b;

    return strverscmp(kmr_ctl_json_str(*first, "node"),
                      kmr_ctl_json_str(*second, "node"));
}

/* kemarid lists its own node first, and the others as they have joined. */
static int print_health(const json_t *reply, const struct kmr_ctl_args *)
{
    g_autoptr(GPtrArray) nodes = g_ptr_array_new();
    json_t *node;
    size_t i;

    json_array_foreach(json_object_get(reply, "nodes"), i, node) {
        g_ptr_array_add(nodes, node);
    }
    g_ptr_array_sort(nodes, compare_nodes);
    for (i = 0; i < nodes->len; i++) {
        print_node(nodes->pdata[i]);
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
