/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lists the nodes of the cluster, including those that are offline. */
#include "kemarictl/monitor/hosts.h"

#include <stdlib.h>

#include <glib.h>

#include "core/ownership_record.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/monitor/host_loss.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/pacemaker.h"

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

static enum kmr_ctl_quorum quorum_without(const char *votes,
                                          const json_t *member)
{
    g_autofree char *id =
        g_strdup_printf("%lld", kmr_ctl_json_int(member, "id"));
    long total = number_after(votes, "Total votes:");
    long needed = number_after(votes, "Quorum:");
    long own = member ? number_after(votes, id) : -1;

    if (total < 0 || needed < 0 || own < 0) {
        return KMR_CTL_QUORUM_UNKNOWN;
    }
    if (total - own >= needed) {
        return KMR_CTL_QUORUM_KEPT;
    }
    /* With these options, fewer votes may be enough. */
    return strstr(votes, "AutoTieBreaker") || strstr(votes, "LastManStanding")
               ? KMR_CTL_QUORUM_UNKNOWN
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
            .quorum = quorum_without(votes ? votes : "", member),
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
