/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the nodes need in order to hear each other. */
#include "common/config.h"
#include "core/wire.h"
#include "kemarictl/doctor/rows.h"

/*
 * Reports a node that is online in Pacemaker, but not among kemarid's `nodes`.
 * A kemarid with another key is a member, but none of its messages counts.
 */
static void check_kemarid(struct kmr_ctl_facts *facts)
{
    if (!facts->status->present) {
        return;
    }
    KMR_XML_EACH(online, facts->mon,
                 "nodes/node[@online='true'][not(@type='remote')]") {
        auto node = kmr_ctl_facts_node(facts, kmr_ctl_xml_str(online, "@name"));

        /* Pacemaker learns later than kemarid that a node has left. */
        if (!kmr_info_contains(facts->status->nodes, node->name) &&
            (!node->member.present || node->member.corosync)) {
            KMR_CTL_UNMET(facts, .node = node->name);
        }
    }
}

/*
 * While a node has too old a protocol, those with Kemari 0.3 are refused, too.
 * Only the old one is reported, because it is the cause.
 */
static void check_protocol(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(member, facts->status->members) {
        if (member->refused && member->protocol < KMR_WIRE_OLDEST) {
            KMR_CTL_UNMET(facts, .name = member->name);
        }
    }
}

static void check_heartbeats(struct kmr_ctl_facts *facts,
                             const struct kmr_ctl_node_facts *node)
{
    const char **senders = NULL;
    const char *action = "they need a key: run corosync-keygen, and copy "
                         "/etc/corosync/authkey to all nodes";

    KMR_INFO_EACH(link, node->survey.silent_links) {
        if (kmr_ctl_facts_node(facts, link->node)->member.corosync) {
            KMR_CTL_APPEND(senders,
                           kmr_ctl_text("%s (%s)", link->node, link->address));
        }
    }
    if (node->survey.has_key) {
        action =
            kmr_ctl_text("check the link, and open %lld/udp in the firewalls",
                         node->survey.heartbeat_port);
    }
    if (senders) {
        KMR_CTL_UNMET(facts, .node = node->name,
                      .value = kmr_ctl_facts_join(senders, ", "),
                      .wanted = action);
    }
}

/* Returns a host whose timeouts are below the `needed` ones, or NULL. */
static const char *find_impatient(const struct kmr_ctl_facts *facts,
                                  struct kmr_timeouts needed)
{
    KMR_INFO_EACH(node, facts->surveyed) {
        const struct kmr_info_survey *survey = &node->survey;

        if (survey->has_heartbeat_ms && !node->member.vote_only &&
            (survey->heartbeat_ms < needed.heartbeat_ms ||
             survey->stream_ms < needed.stream_ms)) {
            return node->name;
        }
    }
    return NULL;
}

/*
 * The survey names a bond only if all heartbeats of the node use it. Either
 * some host's timeouts are too short for its pause, or they delay each
 * takeover.
 */
static void check_common_bond(struct kmr_ctl_facts *facts,
                              const struct kmr_ctl_node_facts *node)
{
    const struct kmr_info_bond *bond = &node->survey.bond;
    struct kmr_timeouts needed =
        kmr_config_timeouts_for_pause((uint32_t)bond->pause_ms);
    const char *impatient = find_impatient(facts, needed);
    struct kmr_ctl_case found = { .node = node->name, .name = bond->name };

    if (!bond->has_name) {
        return;
    }
    if (impatient) {
        found.value =
            kmr_ctl_text("%lld ms, and %s would take that for a dead node",
                         bond->pause_ms, impatient);
        found.wanted =
            kmr_ctl_text("set heartbeat_ms to %u and stream_ms to %u, or ",
                         needed.heartbeat_ms, needed.stream_ms);
    } else {
        found.value = kmr_ctl_text(
            "%lld ms, so a takeover waits for a heartbeat_ms of %lld",
            bond->pause_ms, node->survey.heartbeat_ms);
    }
    kmr_ctl_condition_report(facts, found);
}

static void check_monitored_bonds(struct kmr_ctl_facts *facts,
                                  const struct kmr_ctl_node_facts *node)
{
    KMR_INFO_EACH(bond, node->survey.unmonitored_bonds) {
        KMR_CTL_UNMET(facts, .node = node->name, .name = bond);
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_peers[] = {
    /* Each online node has a kemarid with the cluster's key. */
    {
        .id = "kemarid-missing",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .explains = KMR_CTL_PLIGHT_DOWN | KMR_CTL_PLIGHT_HELD |
                    KMR_CTL_PLIGHT_UNREPORTED,
        .check = check_kemarid,
        .cause = "{node} has no kemarid, or one with another "
                 "/etc/corosync/authkey",
        .action = "compare that file, and run there: {command}",
        .command = "systemctl enable --now kemarid",
        .at = "{node}",
    },
    /* No node runs Kemari 0.2 or older. */
    {
        .id = "kemarid-too-old",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_ANY_BOOT,
        .explains = KMR_CTL_PLIGHT_DOWN | KMR_CTL_PLIGHT_HELD |
                    KMR_CTL_PLIGHT_NO_STANDBY,
        .check = check_protocol,
        .cause = "{name} runs Kemari 0.2 or older, so its messages are "
                 "refused, and no VM boots",
        .action = "upgrade it to 0.3 first",
    },
    /* Corosync has a key file, unless `tls` is not `auto`. */
    {
        .id = "key-missing",
        .topic = "encryption",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_NEW_VM,
        .flags = KMR_CTL_ROW_HOSTS_ONLY,
        .explains = KMR_CTL_PLIGHT_NO_STANDBY,
        .check_survey = kmr_ctl_condition_forbid,
        .arg.member = KMR_CTL_SURVEYED(lacks_key),
        .cause = "Corosync has no key file, from which tls = auto would "
                 "encrypt a guest's memory, so no VM gets a standby",
        .action = "run corosync-keygen and copy /etc/corosync/authkey to all "
                  "nodes, or allow clear text with tls = no in kemari.conf",
    },
    /* Corosync's key file is the same on all nodes. */
    {
        .id = "key-differs",
        .topic = "encryption",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_survey = kmr_ctl_condition_forbid,
        .arg.member = KMR_CTL_SURVEYED(awaits_key),
        .cause = "its /etc/corosync/authkey differs from another node's, so "
                 "it could not rejoin the cluster",
        .action = "copy one key to all nodes",
    },
    /* All hosts have the same `tls`. */
    {
        .id = "tls-differs",
        .topic = "encryption",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_NEW_VM,
        .flags = KMR_CTL_ROW_HOSTS_ONLY,
        .explains = KMR_CTL_PLIGHT_NO_STANDBY,
        .check = kmr_ctl_condition_compare,
        .arg.member = KMR_CTL_SURVEYED(tls),
        .cause = "the hosts differ in tls ({value}), so they cannot all "
                 "replicate to each other",
        .action = "make it equal in kemari.conf, and run: {command}",
        .command = "systemctl reload kemarid",
    },
    /* All nodes have the same `[cluster]` settings. */
    {
        .id = "heartbeat-differs",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .refuses = KMR_CTL_OCCASION_ADOPT,
        .check = kmr_ctl_condition_compare,
        .arg.member = KMR_CTL_SURVEYED(heartbeat),
        .cause = "the nodes differ in their heartbeats ({value}), so a "
                 "takeover can be late or needless",
        .action = "make [cluster] equal in kemari.conf, and run: {command}",
        .command = "systemctl restart kemarid",
    },
    /*
     * While a VM runs, each node gets the others' heartbeats on Corosync's
     * first two links.
     */
    {
        .id = "heartbeats-missing",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_survey = check_heartbeats,
        .cause = "{node} gets no heartbeats from {value}, so a takeover can be "
                 "seconds late, or needless",
        .action = "{wanted}",
    },
    /* A host's heartbeats do not all use [one bond](install.md#networks). */
    {
        .id = "links-on-one-bond",
        .topic = "bond",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .check_survey = check_common_bond,
        .cause = "all heartbeats use {name}, where a pulled cable can stop "
                 "them for {value}",
        .action = "{wanted}give Corosync a link on a separate NIC",
    },
    /* Each bond for Corosync or replication monitors its links. */
    {
        .id = "bond-unmonitored",
        .topic = "bond",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .check_survey = check_monitored_bonds,
        .cause = "{name} does not monitor its links",
        .action = "set its miimon to 100",
    },
    {},
};
