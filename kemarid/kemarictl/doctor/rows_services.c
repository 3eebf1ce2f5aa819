/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What the doctor finds about this node's daemons, the size of the cluster, its
 * fencing, and Corosync's encryption.
 */
#include <unistd.h>

#include "cluster/cmap.h"
#include "kemarictl/doctor/rows.h"
#include "kemarictl/util/program.h"

static void check_kemarid(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) lines =
        g_strsplit(facts->problems ? facts->problems : "", "\n", -1);

    /* Without quorum, an earlier row has kemarid's problem. */
    if (!facts->health.present || !facts->status->quorate) {
        return;
    }
    if (!*lines) {
        kmr_ctl_condition_pass(facts, "running, with no problems");
    }
    KMR_INFO_EACH(line, lines) {
        if (*line) {
            KMR_CTL_UNMET(facts, .value = line);
        }
    }
}

/* `watched` is either "watched", or the reason why kemari-mced does not. */
static void check_monitoring(struct kmr_ctl_facts *facts)
{
    bool ok =
        facts->health.present && !kmr_ctl_condition_has_error(facts, "nodes");

    KMR_INFO_EACH(node, facts->health.nodes) {
        if (g_str_equal(node->watched, "watched")) {
            continue;
        }
        ok = false;
        KMR_CTL_UNMET(
            facts, .name = node->node, .value = node->watched,
            .wanted =
                g_str_equal(node->watched, "no sources")
                    ? "to see what its kernel lacks, run: kemarictl health"
                    : "on that node, run: systemctl enable --now kemari-mced");
    }
    if (ok) {
        KMR_CTL_UNMET(facts, .row = "nodes-online",
                      .value = kmr_ctl_text("%zu", kmr_info_count(
                                                       facts->health.nodes)));
    }
}

/*
 * Says which failures a small cluster survives. These are remarks, and not
 * faults. docs/two-hosts.md and install.md describe the arrangements.
 */
static void describe_quorum(struct kmr_ctl_facts *facts)
{
    unsigned nodes = kmr_cmap_count_nodes();

    if (!facts->mon || kmr_ctl_condition_has_error(facts, "quorum")) {
        return;
    }
    if (facts->local->survey.vote_only) {
        KMR_CTL_UNMET(facts, .value = "only votes, and runs no resources");
    }
    if (nodes == 2) {
        KMR_CTL_UNMET(
            facts,
            .value = kmr_ctl_text(
                "two nodes%s; if one fails, the guests wait until it is fenced",
                kmr_ctl_facts_has_qdevice() ? " and a quorum device" : ""));
    } else if (nodes == 3) {
        KMR_CTL_UNMET(
            facts,
            .value =
                "three nodes; to survive a failure while one is off, add a "
                "vote-only node");
    } else if (nodes == 4 && !kmr_ctl_facts_has_qdevice() &&
               kmr_ctl_rows_sbd_watchdog_s(facts) == 0) {
        KMR_CTL_UNMET(
            facts, .value =
                       "four nodes; guests with replicated or reserved disks "
                       "survive a failure while one is off");
    }
}

/* This is only of interest if fencing meets the preconditions. */
static void check_fencing_tested(struct kmr_ctl_facts *facts)
{
    const xmlNode *resources = kmr_xml_child(facts->mon, "resources");
    unsigned active =
        resources ? kmr_ctl_pacemaker_fence_devices(resources) : 0;
    long watchdog_s = kmr_ctl_rows_sbd_watchdog_s(facts);

    if (!facts->mon || kmr_ctl_condition_has_error(facts, "fencing")) {
        return;
    }
    if (watchdog_s != 0) {
        active++;
        kmr_ctl_condition_pass(
            facts,
            kmr_ctl_text("SBD's watchdog fences a node in %ld s", watchdog_s));
    }
    if (strstr(kmr_ctl_facts_output(
                   KMR_ARGV("stonith_admin", "--history", "*")),
               " successful: ")) {
        kmr_ctl_condition_pass(facts, kmr_ctl_text("%u device%s", active,
                                                   active == 1 ? "" : "s"));
    } else {
        KMR_CTL_UNMET(facts);
    }
}

/* Returns totem.NAME from corosync-cmapctl's output `totem`, or `preset`. */
static const char *totem_option(const char *totem, const char *name,
                                const char *preset)
{
    g_auto(GStrv) parts =
        g_regex_split_simple(kmr_ctl_text("^totem\\.%s \\(str\\) = (.*)$",
                                          name),
                             totem, G_REGEX_MULTILINE | G_REGEX_RAW, 0);

    return g_strv_length(parts) > 1 ? kmr_ctl_text("%s", parts[1]) : preset;
}

/* Corosync takes only "on" for secauth, and prefers an explicit cipher. */
static void check_encryption(struct kmr_ctl_facts *facts)
{
    const char *totem =
        kmr_ctl_facts_output(KMR_ARGV("corosync-cmapctl", "totem."));
    bool secauth = g_str_equal(totem_option(totem, "secauth", "off"), "on");
    const char *cipher =
        totem_option(totem, "crypto_cipher", secauth ? "aes256" : "none");
    const char *transport = totem_option(totem, "transport", "knet");

    if (geteuid() != 0) {
        KMR_CTL_UNMET(facts, .row = "encryption-unknown",
                      .value = "only root can check corosync's encryption",
                      .command = "sudo kemarictl doctor");
    } else if (!*totem) {
        KMR_CTL_UNMET(
            facts, .row = "encryption-unknown",
            .value = "corosync does not answer, so its encryption is unknown",
            .command = "pcs cluster start");
    } else if (!g_str_equal(cipher, "none")) {
        kmr_ctl_condition_pass(facts, cipher);
    } else if (g_str_equal(transport, "knet")) {
        KMR_CTL_UNMET(facts);
    } else {
        KMR_CTL_UNMET(facts,
                      .wanted =
                          "change its transport to knet on all nodes, and ");
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_services[] = {
    /* kemarid lacks libvirtd, the fencer, or another node's report. */
    {
        .id = "kemarid-problem",
        .topic = "kemarid",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .check = check_kemarid,
        .cause = "{value}",
    },
    /*
     * `kemari-mced` does not watch a node's
     * [hardware](monitoring.md#hardware-health).
     */
    {
        .id = "hardware-unmonitored",
        .topic = "hardware",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = check_monitoring,
        .cause = "the hardware of {name} is not monitored ({value})",
        .action = "{wanted}",
    },
    /* `kemari-mced` watches each online node. */
    {
        .id = "nodes-online",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .cause = "{value} online, all with hardware monitoring",
    },
    /* This says which failures a small cluster survives. */
    {
        .id = "cluster-size",
        .topic = "quorum",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .check = describe_quorum,
        .cause = "{value}",
    },
    /* No node has been fenced yet. */
    {
        .id = "fencing-untested",
        .topic = "fencing",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = check_fencing_tested,
        .cause = "fencing has not been tested since the cluster started",
        .action = "for a node without VMs, run: pcs stonith fence NODE",
    },
    /* Corosync has no cipher. */
    {
        .id = "corosync-unencrypted",
        .topic = "encryption",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .check = check_encryption,
        .cause = "corosync is not encrypted, so anyone on the cluster "
                 "network can become root on all nodes",
        .action = "{wanted}run: {command}",
        .command = "pcs cluster config update crypto cipher=aes256 hash=sha256",
    },
    /* Corosync does not report its cipher. */
    {
        .id = "encryption-unknown",
        .topic = "encryption",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .cause = "{value}",
    },
    {},
};
