/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lists the nodes of the cluster, including those that are offline. */
#include "kemarictl/monitor/hosts.h"

#include <stdio.h>
#include <stdlib.h>

#include <glib.h>

#include "core/ownership_record.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/doctor/doctor_quorum.h"
#include "kemarictl/doctor/precondition.h"
#include "kemarictl/monitor/host_loss.h"
#include "kemarictl/monitor/summary.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"

#define VOTES_TIMEOUT_MS 2000u

/* libvotequorum has no timeout, and would wait forever for a hung Corosync. */
char *kmr_ctl_hosts_query_votes(void)
{
    char *out = NULL;

    kmr_ctl_program_run(KMR_ARGV("corosync-quorumtool", "-s", "-i"), NULL,
                        VOTES_TIMEOUT_MS, &out, NULL);
    return out;
}

/* Returns the number behind `label`, which begins a line, or -1. */
static long number_after(const char *votes, const char *label)
{
    g_autofree char *pattern = g_strdup_printf("^ *%s +(\\d+)", label);
    g_auto(GStrv) parts =
        g_regex_split_simple(pattern, votes, G_REGEX_MULTILINE, 0);

    return g_strv_length(parts) > 1 ? atol(parts[1]) : -1;
}

static long votes_of(const char *votes, const json_t *member)
{
    g_autofree char *id =
        g_strdup_printf("%lld", kmr_ctl_json_int(member, "id"));

    return member ? number_after(votes, id) : -1;
}

/* `off` is a further member that is supposed to be off already, or NULL. */
static enum kmr_ctl_quorum quorum_without(const char *votes,
                                          const json_t *member,
                                          const json_t *off)
{
    long total =
        number_after(votes, "Total votes:") - MAX(votes_of(votes, off), 0);
    long needed = number_after(votes, "Quorum:");
    long own = votes_of(votes, member);

    if (total < 0 || needed < 0 || own < 0) {
        return KMR_CTL_QUORUM_UNKNOWN;
    }
    if (total - own >= needed) {
        return KMR_CTL_QUORUM_KEPT;
    }
    /* With these options, fewer votes may be enough. */
    if (strstr(votes, "AutoTieBreaker") || strstr(votes, "LastManStanding")) {
        return KMR_CTL_QUORUM_UNKNOWN;
    }
    return kmr_ctl_doctor_quorum_loss_is_fatal() ? KMR_CTL_QUORUM_FATAL
                                                 : KMR_CTL_QUORUM_LOST;
}

/* Either argument may be NULL. kemarid's view counts, because it is newer. */
static const char *state_of(const json_t *member, const xmlNode *node)
{
    const xmlNode *options =
        kmr_xml_child(kmr_ctl_pacemaker_section("summary"), "cluster_options");

    if (!kmr_ctl_json_bool(member, "responsive")) {
        bool in_corosync = member ? kmr_ctl_json_bool(member, "corosync")
                                  : kmr_xml_prop_is(node, "online", "true");

        if (in_corosync) {
            return "unreachable";
        }
        return kmr_xml_prop_is(node, "unclean", "true") ? "unclean" : "offline";
    }
    if (kmr_xml_prop_is(node, "maintenance", "true") ||
        kmr_xml_prop_is(options, "maintenance-mode", "true")) {
        return "maintenance";
    }
    return kmr_xml_prop_is(node, "standby", "true") ? "standby" : "online";
}

static void add_host(json_t *hosts, const char *name, const json_t *member,
                     const xmlNode *node)
{
    json_auto_t *host =
        json_pack("{s:s, s:s, s:b, s:n, s:n}", "name", name, "state",
                  state_of(member, node), "vote_only",
                  kmr_ctl_json_bool(member, "vote_only"), "hardware", "loss");

    if (!kmr_ctl_json_find(hosts, "name", name)) {
        kmr_ctl_json_insert_by_name(hosts, host);
    }
}

static json_t *list_hosts(const json_t *members)
{
    const xmlNode *nodes = kmr_ctl_pacemaker_section("nodes");
    json_t *hosts = json_array(), *member;
    char name[KMR_NODE_MAX];
    size_t i;

    for (const xmlNode *n = nodes ? nodes->children : NULL; n; n = n->next) {
        if (kmr_xml_prop(n, "name", name, sizeof(name)) &&
            !kmr_xml_prop_is(n, "type", "remote")) {
            add_host(hosts, name, kmr_ctl_json_find(members, "name", name), n);
        }
    }
    /* kemarid also remembers nodes that were removed from the cluster. */
    json_array_foreach(members, i, member) {
        if (!nodes || kmr_ctl_json_bool(member, "corosync")) {
            add_host(hosts, kmr_ctl_json_str(member, "name"), member, NULL);
        }
    }
    return hosts;
}

json_t *kmr_ctl_hosts_list(const json_t *status, const json_t *health,
                           const char *votes)
{
    const json_t *members = json_object_get(status, "members");
    json_t *hosts = list_hosts(members), *host;
    size_t i;

    json_array_foreach(hosts, i, host) {
        const char *name = kmr_ctl_json_str(host, "name");
        const json_t *member = kmr_ctl_json_find(members, "name", name);
        json_t *hardware =
            kmr_ctl_json_find(json_object_get(health, "nodes"), "node", name);
        struct kmr_ctl_host_loss loss = {
            .node = name,
            .status = status,
            .hosts = hosts,
            .quorum = quorum_without(votes ? votes : "", member, NULL),
        };

        if (hardware && kmr_ctl_json_bool(member, "responsive")) {
            json_object_set(host, "hardware", hardware);
        }
        if (kmr_ctl_json_bool(status, "quorate") &&
            kmr_ctl_json_bool(member, "corosync")) {
            json_object_set_new(host, "loss", kmr_ctl_host_loss_predict(&loss));
        }
    }
    return hosts;
}

/* ---- Critical nodes ---- */

static void mark_critical(json_t *status, const char *votes, const json_t *off)
{
    json_t *pairs = json_object_get(status, "pairs"), *pair, *member;
    size_t i, k;

    json_array_foreach(pairs, k, pair) {
        json_object_set_new(pair, "critical_nodes", json_array());
    }
    json_array_foreach(json_object_get(status, "members"), i, member) {
        struct kmr_ctl_host_loss loss = { .node =
                                              kmr_ctl_json_str(member, "name"),
                                          .status = status };

        if (member == off || !kmr_ctl_json_bool(member, "corosync")) {
            continue;
        }
        loss.quorum = quorum_without(votes ? votes : "", member, off);
        json_array_foreach(pairs, k, pair) {
            if (kmr_ctl_host_loss_defeats(&loss, pair)) {
                json_array_append_new(json_object_get(pair, "critical_nodes"),
                                      json_string(loss.node));
            }
        }
    }
}

void kmr_ctl_hosts_mark_critical(json_t *status, const char *votes)
{
    kmr_ctl_precondition_mark(status);
    mark_critical(status, votes, NULL);
}

/* Returns the name of a host that has no QEMU of `pair`, or NULL. */
static json_t *find_third_host(const json_t *members, const json_t *pair)
{
    const json_t *member;
    size_t i;

    json_array_foreach(members, i, member) {
        if (kmr_ctl_json_bool(member, "responsive") &&
            !kmr_ctl_json_bool(member, "vote_only") &&
            !kmr_ctl_json_is(member, "name",
                             kmr_ctl_pair_status_node(pair, "primary")) &&
            !kmr_ctl_json_is(member, "name",
                             kmr_ctl_pair_status_node(pair, "standby"))) {
            return json_object_get(member, "name");
        }
    }
    return NULL;
}

/* Changes `pair` as a drain and a shutdown of `node` would. */
static void suppose_shutdown(json_t *pair, const json_t *members,
                             const char *node)
{
    json_t *voters = json_object_get(pair, "voters");
    json_t *third = find_third_host(members, pair);
    bool leaves = json_array_size(voters) % 2 == 0 ||
                  json_array_size(json_object_get(pair, "missing_voters")) == 0;

    for (size_t i = 0; leaves && i < json_array_size(voters); i++) {
        if (g_strcmp0(json_string_value(json_array_get(voters, i)), node) ==
            0) {
            json_array_remove(voters, i);
        }
    }
    for (const char *const *role = KMR_ARGV("primary", "standby"); *role;
         role++) {
        if (strcmp(kmr_ctl_pair_status_node(pair, *role), node) != 0) {
            continue;
        }
        if (third) {
            json_object_set(json_object_get(pair, *role), "node", third);
        } else {
            json_object_set_new(pair, "state", json_string("unprotected"));
        }
    }
}

void kmr_ctl_hosts_warn_of_shutdown(const char *node)
{
    g_autofree char *votes = kmr_ctl_hosts_query_votes();
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    json_t *members = json_object_get(status, "members"), *pair;
    json_t *off = kmr_ctl_json_find(members, "name", node);
    size_t i;

    json_object_set_new(off, "responsive", json_false());
    json_array_foreach(json_object_get(status, "pairs"), i, pair) {
        suppose_shutdown(pair, members, node);
    }
    mark_critical(status, votes, off);
    json_array_foreach(json_object_get(status, "pairs"), i, pair) {
        if (kmr_ctl_summary_critical_nodes(pair) > 0) {
            printf("WARNING: while %s is off, one more failure would stop %s\n",
                   node, kmr_ctl_json_str(pair, "name"));
        }
    }
}
