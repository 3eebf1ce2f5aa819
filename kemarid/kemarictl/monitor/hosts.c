/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lists the nodes of the cluster, including those that are offline. */
#include "kemarictl/monitor/hosts.h"

#include "kemarictl/doctor/critical_nodes.h"
#include "kemarictl/doctor/root_cause.h"
#include "kemarictl/vm/drained.h"
#include "kemarictl/vm/pacemaker.h"

#define MISSING_NAMES_MAX 3

static void add_host(struct kmr_info_host ***hosts,
                     const struct kmr_ctl_facts *facts, const char *name)
{
    struct kmr_info_host host = {
        .name = name,
        .state = kmr_ctl_pacemaker_node_state(facts->cluster, name),
        .vote_only = kmr_ctl_facts_node(facts, name)->member.vote_only,
    };

    if (!KMR_INFO_FIND(*hosts, name, name)) {
        KMR_CTL_APPEND_COPY(*hosts, host);
    }
}

static struct kmr_info_host **list_hosts(const struct kmr_ctl_facts *facts)
{
    const xmlNode *nodes = kmr_xml_child(facts->mon, "nodes");
    struct kmr_info_host **hosts = NULL;

    KMR_XML_EACH(name, nodes, "node[not(@type='remote')]/@name") {
        add_host(&hosts, facts, kmr_ctl_xml_str(name, "."));
    }
    /* kemarid also remembers nodes that were removed from the cluster. */
    KMR_INFO_EACH(member, facts->status->members) {
        if (!nodes || member->corosync) {
            add_host(&hosts, facts, member->name);
        }
    }
    KMR_INFO_SORT(hosts, name);
    return hosts;
}

static bool answers(const struct kmr_info_status *status, const char *node)
{
    const struct kmr_info_member *member =
        KMR_INFO_FIND(status->members, name, node);

    return kmr_info_contains(status->nodes, node) &&
           (!member || member->responsive);
}

void kmr_ctl_hosts_sum_up(const struct kmr_ctl_facts *facts, GString *text)
{
    const struct kmr_info_status *status = facts->status;
    g_autoptr(GString) names = g_string_new(NULL);
    size_t present = 0, missing = 0;

    KMR_INFO_EACH(node, status->nodes) {
        present += answers(status, node);
    }
    KMR_INFO_EACH(host, list_hosts(facts)) {
        if (!answers(status, host->name) && ++missing <= MISSING_NAMES_MAX) {
            g_string_append_printf(names, "%s%s", names->len ? ", " : "",
                                   host->name);
        }
    }
    /* Outside the cluster, kemarid knows nothing about the nodes. */
    if (present == 0) {
        return;
    }
    if (missing == 0) {
        g_string_append_printf(text, "%zu node%s, ", present,
                               present == 1 ? "" : "s");
    } else {
        g_string_append_printf(text, "%zu of %zu nodes (missing: %s%s), ",
                               present, present + missing, names->str,
                               missing > MISSING_NAMES_MAX ? ", ..." : "");
    }
}

struct kmr_info_host **kmr_ctl_hosts_list(const struct kmr_ctl_facts *facts,
                                          const char *votes)
{
    const struct kmr_info_status *status = facts->status;
    struct kmr_info_host **hosts = list_hosts(facts);

    KMR_INFO_EACH(host, hosts) {
        auto member = KMR_INFO_FIND(status->members, name, host->name);
        auto hardware = KMR_INFO_FIND(facts->health.nodes, node, host->name);
        struct kmr_ctl_host_loss loss = {
            .node = host->name,
            .cluster = facts->cluster,
            .hosts = hosts,
            .quorum = kmr_ctl_critical_nodes_quorum(facts, votes, member, NULL),
        };

        /* Without votes, Corosync may hang, and so would this question. */
        host->draining = *votes && kmr_ctl_drained_is_announced(host->name);
        if (hardware && member && member->responsive) {
            host->hardware = hardware->source;
        }
        if (status->quorate && member && member->corosync) {
            host->loss = kmr_ctl_host_loss_predict(&loss);
        }
    }
    return hosts;
}

struct kmr_ctl_finding **kmr_ctl_hosts_diagnose(struct kmr_ctl_facts *facts,
                                                const char *votes)
{
    /* kemarid does not know that the resource of a failed VM is deleted. */
    KMR_INFO_EACH(vm, facts->vms) {
        if (vm->deleted) {
            vm->pair->state = "stopped";
        }
    }
    kmr_ctl_critical_nodes_mark(facts, votes, NULL);
    return kmr_ctl_root_cause_diagnose(facts);
}

/* ---- A planned shutdown ---- */

/* Returns the name of a host that has no QEMU of `pair`, or NULL. */
static const char *find_third_host(struct kmr_info_member **members,
                                   const struct kmr_info_pair *pair)
{
    KMR_INFO_EACH(member, members) {
        if (member->responsive && !member->vote_only &&
            !g_str_equal(member->name, pair->primary.node) &&
            !g_str_equal(member->name, pair->standby.node)) {
            return member->name;
        }
    }
    return NULL;
}

/* Changes `pair` as a drain and a shutdown of `node` would. */
static void suppose_shutdown(const struct kmr_info_status *status,
                             struct kmr_info_pair *pair, const char *node)
{
    struct kmr_info_instance *qemus[] = { &pair->primary, &pair->standby,
                                          NULL };
    const char *third = find_third_host(status->members, pair);
    const char **voters = NULL;
    bool leaves = kmr_info_count(pair->voters) % 2 == 0 ||
                  kmr_info_count(pair->missing_voters) == 0;

    KMR_INFO_EACH(voter, pair->voters) {
        if (!leaves || strcmp(voter, node) != 0) {
            KMR_INFO_APPEND(status->pool, voters, voter);
        }
    }
    pair->voters = voters;
    KMR_INFO_EACH(qemu, qemus) {
        if (strcmp(qemu->node, node) != 0) {
            continue;
        }
        if (third) {
            qemu->node = third;
        } else {
            pair->state = "unprotected";
        }
    }
}

void kmr_ctl_hosts_warn_of_shutdown(const struct kmr_ctl_cluster *present,
                                    const char *node, struct kmr_ctl_plan *plan)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};
    const char *votes = kmr_ctl_critical_nodes_query_votes();

    /* The supposed shutdown changes the status, so that is not shared. */
    kmr_ctl_cluster_share(&cluster, present);
    QUIETLY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_STATUS));

    const struct kmr_ctl_facts *facts = kmr_ctl_facts_gather(&cluster);
    const struct kmr_info_status *status = cluster.status;
    struct kmr_info_member *off = KMR_INFO_FIND(status->members, name, node);
    enum kmr_ctl_quorum quorum =
        kmr_ctl_critical_nodes_quorum(facts, votes, off, NULL);

    if (quorum == KMR_CTL_QUORUM_LOST || quorum == KMR_CTL_QUORUM_FATAL) {
        kmr_ctl_plan_note(
            plan,
            "WARNING: do not reboot %s or switch it off: the cluster would "
            "lose its quorum, which can stop every guest. First bring "
            "another node back.",
            node);
        return;
    }
    if (off) {
        off->responsive = false;
    }
    KMR_INFO_EACH(pair, status->pairs) {
        suppose_shutdown(status, pair, node);
    }
    kmr_ctl_critical_nodes_mark(facts, votes, off);
    KMR_INFO_EACH(pair, status->pairs) {
        if (kmr_info_count(pair->critical_nodes) > 0) {
            kmr_ctl_plan_note(
                plan,
                "WARNING: while %s is off, one more failure would stop %s",
                node, pair->name);
        }
    }
}
