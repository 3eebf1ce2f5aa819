/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file builds the reply to `kemarictl health`. The reply has the hardware
 * health of every node as JSON, and a line for each service that this kemarid
 * needs but cannot reach.
 */
#include "daemon/health_query.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

#include "common/json_text.h"
#include "core/group.h"
#include "core/health_color.h"
#include "core/health_verdict.h"
#include "core/wire.h"
#include "daemon/host_health.h"
#include "hypervisor/virt.h"
#include "state/eventlog.h"

#define PROBLEMS_MAX 2048

static void add_problem(char *text, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Appends a line to `text`, which has PROBLEMS_MAX bytes. */
static void add_problem(char *text, const char *format, ...)
{
    size_t used = strlen(text);
    va_list args;

    if (used > 0 && used + 1 < PROBLEMS_MAX) {
        text[used++] = '\n';
    }
    va_start(args, format);
    vsnprintf(text + used, PROBLEMS_MAX - used, format, args);
    va_end(args);
}

static void add_unreported_nodes(const struct kmr_daemon *daemon, char *text)
{
    KMR_GROUP_EACH(node, &daemon->group) {
        if (!node->present || node->reported) {
            continue;
        }
        if (node->refused) {
            add_problem(text, "%s %s", node->name, kmr_group_refusal(node));
        } else if (node->name[0] != '\0') {
            add_problem(text, "the kemarid on %s has not reported yet",
                        node->name);
        } else {
            add_problem(text,
                        "the kemarid on node %u has not reported yet; if this "
                        "persists, check its version with `kemarid -V`",
                        node->nodeid);
        }
    }
}

static bool refuses_a_node(const struct kmr_daemon *daemon)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        if (daemon->group.members[i].refused) {
            return true;
        }
    }
    return false;
}

/* Describes one node. `health` is NULL if the node has not reported yet. */
static json_t *node_json(const char *name, const struct kmr_node_health *health)
{
    static const struct kmr_node_health unreported = { .sources = "{}" };
    json_t *last = json_array(), *sources = json_array();
    json_t *states, *state;
    const char *source;

    if (!health) {
        health = &unreported;
    }
    for (unsigned i = 0; i < health->count; i++) {
        const struct kmr_health_log_entry *entry = &health->log[i];
        char when[64];

        kmr_eventlog_format_time(entry->time_us, when, sizeof(when));
        json_array_append_new(
            last,
            json_pack("{s:s, s:s, s:s, s:o, s:o}", "time", when, "verdict",
                      kmr_verdict_text((enum kmr_verdict)entry->verdict),
                      "health", kmr_color_text((enum kmr_color)entry->color),
                      "scope", kmr_json_text(entry->scope), "reason",
                      kmr_json_text(entry->reason)));
    }
    /* The text comes from a peer. If it is invalid, the list stays empty. */
    states = json_loads(health->sources, 0, NULL);
    json_object_foreach(states, source, state) {
        json_array_append_new(sources, json_pack("{s:s, s:O}", "name", source,
                                                 "state", state));
    }
    json_decref(states);
    return json_pack("{s:o, s:s, s:o, s:s, s:o, s:I, s:I, s:I, s:I, s:o, s:o}",
                     "node", kmr_json_text(name), "health",
                     kmr_color_text((enum kmr_color)health->color), "reason",
                     kmr_json_text(health->reason), "watched",
                     health == &unreported
                         ? "no report"
                         : kmr_mced_text((enum kmr_mced)health->mced),
                     "sources", sources, "lost", (json_int_t)health->lost,
                     "reports", (json_int_t)health->reports, "moves",
                     (json_int_t)health->moves, "memory_failures",
                     (json_int_t)health->memory_failures, "last", last,
                     "replication_address",
                     kmr_json_text(health->replication_address));
}

static char *health_json(struct kmr_daemon *daemon)
{
    json_t *nodes = json_array();
    json_t *root;
    char *result;

    /* The local node, which has the index -1, comes first. */
    json_array_append_new(nodes, node_json(daemon->config.node_name,
                                           kmr_host_health_get(daemon, -1)));
    KMR_GROUP_EACH(node, &daemon->group) {
        int i = (int)(node - daemon->group.members);

        if (node->present && node->nodeid != daemon->group.nodeid) {
            json_array_append_new(nodes,
                                  node_json(node->name,
                                            kmr_host_health_get(daemon, i)));
        }
    }
    root = json_pack("{s:o, s:o, s:b, s:b, s:b, s:b, s:b, s:o}", "node",
                     kmr_json_text(daemon->config.node_name),
                     "replication_address",
                     kmr_json_text(daemon->config.replication_address),
                     "corosync", daemon->group.joined, "quorate",
                     daemon->group.quorate, "all_reported",
                     daemon->group.synced, "libvirt", kmr_virt_is_connected(),
                     "fencer", daemon->fencer_connected, "nodes", nodes);
    result = json_dumps(root, JSON_COMPACT);
    json_decref(root);
    return result;
}

void kmr_health_query_reply(struct kmr_daemon *daemon,
                            struct kmr_ipc_client *client)
{
    char *json = health_json(daemon);
    char text[PROBLEMS_MAX] = "";
    bool virt = kmr_virt_is_connected() || daemon->config.vote_only;
    /* `synced` means that all responsive kemarids have sent their status. */
    bool ready = daemon->group.joined && daemon->group.quorate &&
                 daemon->group.synced && virt && daemon->fencer_connected &&
                 !refuses_a_node(daemon);

    if (daemon->starts_inhibited) {
        add_problem(text,
                    "this node was fenced; reboot it before it can run VMs "
                    "again");
    } else if (!daemon->group.joined) {
        add_problem(text, KMR_TEXT_NO_CLUSTER);
    } else if (!daemon->group.quorate) {
        add_problem(text, KMR_TEXT_NO_QUORUM);
    }
    add_unreported_nodes(daemon, text);
    if (!virt) {
        add_problem(text, "libvirtd does not respond; run: systemctl restart "
                          "libvirtd");
    }
    if (!daemon->fencer_connected && daemon->group.joined) {
        add_problem(text,
                    "cannot connect to Pacemaker's fencer; run: pcs cluster "
                    "start");
    }
    if (!daemon->group.synced && text[0] == '\0') {
        add_problem(text, "waiting for the first status from the other nodes");
    }
    kmr_ipc_reply(client, ready ? 0 : 1, json ? json : "", text);
    free(json);
}
