/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks the arrangements of docs/install/two-hosts.md: a vote-only node,
 * corosync's quorum device, and fencing by SBD's watchdog.
 */
#include "kemarictl/doctor/doctor_quorum.h"

#include <stdlib.h>
#include <string.h>

#include <glib.h>

#include "cluster/cmap.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/doctor/diagnosis.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/pacemaker.h"

#define TOOL_TIMEOUT_MS 5000u
#define SBD_CONFIG "/etc/default/sbd"
#define SBD_DEFAULT_TIMEOUT_S 5
/* After the loss of quorum, sbd feeds the watchdog for this long. */
#define SBD_REACTION_S 4
#define FENCER_DEFAULT_TIMEOUT_S 60
#define QDEVICE_DEFAULT_SYNC_MS 30000

void kmr_ctl_doctor_quorum_vote_only(json_t *findings, const char *node)
{
    g_autofree char *ban = g_strdup_printf(
        "//rsc_location[@rsc-pattern='.*'][@node='%s'][@score='-INFINITY']"
        "[@resource-discovery='never']",
        node);
    xmlDoc *doc;

    if (kmr_ctl_cib_query(ban, &doc, NULL) != 0) {
        return;
    }
    if (xmlFirstElementChild(xmlDocGetRootElement(doc))) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "quorum",
                              "only votes, and runs no resources");
    } else {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_ERROR, "quorum",
            "only votes, but Pacemaker takes it for a host; run: pcs "
            "constraint location add vote-only-%s 'regexp%%.*' %s -- -INFINITY "
            "resource-discovery=never",
            node, node);
    }
    xmlFreeDoc(doc);
}

/* Returns a number in corosync's configuration, 0 for a text, or `unset`. */
static long corosync_value(const char *key, long unset)
{
    g_autofree char *out = NULL;
    const char *value;

    kmr_ctl_program_run(KMR_ARGV("corosync-cmapctl", "-g", key), NULL,
                        TOOL_TIMEOUT_MS, &out, NULL);
    value = out ? strchr(out, '=') : NULL;
    return value ? atol(value + 1) : unset;
}

static bool has_qdevice(void)
{
    return corosync_value("quorum.device.model", -1) >= 0;
}

static bool qdevice_votes(void)
{
    g_autofree char *out = NULL;

    kmr_ctl_program_run(KMR_ARGV("corosync-quorumtool", "-l"), NULL,
                        TOOL_TIMEOUT_MS, &out, NULL);
    /* The flags A and V mean that the device is alive, and casts its vote. */
    return out && g_regex_match_simple(" A,V,.*\\(local\\)", out, 0, 0);
}

void kmr_ctl_doctor_quorum_two_nodes(json_t *findings)
{
    bool qdevice;

    if (kmr_cmap_count_nodes() != 2) {
        return;
    }
    qdevice = has_qdevice();
    if (qdevice ? qdevice_votes() : corosync_value("quorum.two_node", 0) == 1) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_OK, "quorum",
            "two nodes%s; if one fails, the guests wait until it is fenced",
            qdevice ? " and a quorum device" : "");
    } else {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_ERROR, "quorum",
            "no guest would continue if a node failed, because %s",
            qdevice ? "the quorum device does not vote; check `pcs quorum "
                      "device status`"
                    : "the other would lose quorum; add a vote-only node or a "
                      "quorum device");
    }
}

/* Returns a cluster property in seconds, 0 if unset, or -1 if negative. */
static long property_s(const char *name)
{
    g_autofree char *path =
        g_strdup_printf("//crm_config//nvpair[@name='%s']", name);
    char text[32], *unit;
    xmlDoc *doc;
    long value;

    if (kmr_ctl_cib_query(path, &doc, NULL) != 0) {
        return 0;
    }
    kmr_xml_prop(xmlFirstElementChild(xmlDocGetRootElement(doc)), "value", text,
                 sizeof(text));
    xmlFreeDoc(doc);
    value = strtol(text, &unit, 10);
    if (value < 0) {
        return -1;
    }
    value = MIN(value, G_MAXINT);
    if (g_str_has_prefix(unit, "ms")) {
        return value / 1000;
    }
    return value * (unit[0] == 'h' ? 3600 : unit[0] == 'm' ? 60 : 1);
}

/* Returns the cluster property, or 0. A negative one means twice `sbd_s`. */
static long pacemaker_watchdog_timeout_s(long sbd_s)
{
    long value = property_s("stonith-watchdog-timeout");

    return value < 0 ? 2 * sbd_s : value;
}

/* The fencer gives up after 1.2 times stonith-timeout, even for a watchdog. */
static long fencer_limit_s(void)
{
    long value = property_s("stonith-timeout");

    return (value > 0 ? value : FENCER_DEFAULT_TIMEOUT_S) * 6 / 5;
}

/* Returns SBD_WATCHDOG_TIMEOUT, or 0 if this node has no SBD. */
static long sbd_timeout_s(void)
{
    g_autofree char *text = NULL;
    g_auto(GStrv) lines = NULL;
    long timeout_s = SBD_DEFAULT_TIMEOUT_S;

    if (!g_file_get_contents(SBD_CONFIG, &text, NULL, NULL)) {
        return 0;
    }
    lines = g_strsplit(text, "\n", -1);
    for (char **line = lines; *line; line++) {
        if (g_str_has_prefix(*line, "SBD_WATCHDOG_TIMEOUT=")) {
            timeout_s = atoi(*line + strcspn(*line, "0123456789"));
        }
    }
    return timeout_s;
}

/* Returns why a node can outlive its fencing, to g_free(), or NULL. */
static char *judge_timeouts(long assumed_s, long sbd_s)
{
    long sync_s = 0, reset_s;

    if (corosync_value("quorum.two_node", 0) == 1) {
        return g_strdup(
            "SBD's watchdog cannot choose between two nodes; add a vote-only "
            "node or a quorum device, or unset stonith-watchdog-timeout");
    }
    if (has_qdevice()) {
        sync_s = corosync_value("quorum.device.sync_timeout",
                                QDEVICE_DEFAULT_SYNC_MS) /
                 1000;
    }
    if (sync_s > sbd_s) {
        return g_strdup_printf(
            "SBD ignores a quorum device whose sync_timeout (%ld s) exceeds "
            "SBD_WATCHDOG_TIMEOUT (%ld s); raise the latter in " SBD_CONFIG,
            sync_s, sbd_s);
    }
    /* An isolated node learns of its lost quorum only after `sync_s`. */
    reset_s = sync_s + SBD_REACTION_S + sbd_s;
    if (assumed_s <= reset_s) {
        return g_strdup_printf(
            "an isolated node can run for %ld s, but counts as fenced after "
            "%ld s; run: pcs property set stonith-watchdog-timeout=%ld",
            reset_s, assumed_s, MAX(reset_s + 1, 2 * sbd_s));
    }
    return NULL;
}

char *kmr_ctl_doctor_quorum_watchdog_fault(void)
{
    long sbd_s = sbd_timeout_s();
    long assumed_s = sbd_s ? pacemaker_watchdog_timeout_s(sbd_s) : 0;

    return assumed_s ? judge_timeouts(assumed_s, sbd_s) : NULL;
}

bool kmr_ctl_doctor_quorum_watchdog(json_t *findings)
{
    long sbd_s = sbd_timeout_s();
    long assumed_s =
        pacemaker_watchdog_timeout_s(sbd_s ? sbd_s : SBD_DEFAULT_TIMEOUT_S);
    g_autofree char *fault = NULL;

    if (assumed_s == 0 || sbd_s == 0) {
        return assumed_s != 0;
    }
    fault = judge_timeouts(assumed_s, sbd_s);
    if (fault) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_ERROR, "fencing",
                              "no VM boots, because %s", fault);
    } else if (assumed_s >= fencer_limit_s()) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_ERROR, "fencing",
            "SBD's watchdog fences a node in %ld s, but Pacemaker gives up "
            "earlier; run: pcs property set stonith-timeout=%ld",
            assumed_s, 2 * assumed_s);
    } else {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "fencing",
                              "SBD's watchdog fences a node in %ld s",
                              assumed_s);
    }
    return true;
}

const char *kmr_ctl_doctor_quorum_loss_fault(void)
{
    const xmlNode *options =
        kmr_xml_child(kmr_ctl_pacemaker_section("summary"), "cluster_options");
    long sbd_s = sbd_timeout_s();

    if (!kmr_xml_prop_is(options, "no-quorum-policy", "freeze") &&
        !kmr_xml_prop_is(options, "no-quorum-policy", "ignore")) {
        return "Pacemaker stops them without quorum; run: pcs property "
               "set no-quorum-policy=freeze";
    }
    return sbd_s && pacemaker_watchdog_timeout_s(sbd_s)
               ? "SBD resets a node without quorum; add a fifth node"
               : NULL;
}

void kmr_ctl_doctor_quorum_maintenance(json_t *findings)
{
    long nodes = kmr_cmap_count_nodes();
    const char *fault;

    if (nodes == 3) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_OK, "quorum",
            "three nodes; to survive a failure while one is off, add "
            "a vote-only node");
    } else if (nodes != 4 || has_qdevice() ||
               !kmr_ctl_pacemaker_section("summary")) {
        return;
    } else if ((fault = kmr_ctl_doctor_quorum_loss_fault())) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_WARNING, "quorum",
            "a failure while one node is off can end all guests, because %s",
            fault);
    } else {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_OK, "quorum",
            "four nodes; guests with replicated or reserved disks "
            "survive a failure while one is off");
    }
}
