/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks what protection needs from Pacemaker's properties and the quorum. */
#include "kemarictl/doctor/needs_cluster.h"

#include "hypervisor/xmltree.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"

#define TOOL_TIMEOUT_MS 2000u
#define POLICY "no-quorum-policy"
#define BOOTSTRAP "cib-bootstrap-options"
#define UNCONDITIONAL "crm_config/cluster_property_set[@id][not(rule)]"

/* ---- This node ---- */

static bool is_outside(const struct kmr_info_status *status)
{
    return status->present && !status->corosync && !status->quorate;
}

void kmr_ctl_needs_cluster_unfenced(struct kmr_ctl_facts *facts)
{
    if (facts->status->fenced) {
        KMR_CTL_UNMET(facts, .node = facts->local);
    }
}

void kmr_ctl_needs_cluster_membership(struct kmr_ctl_facts *facts)
{
    if (is_outside(facts->status) && !facts->status->fenced) {
        KMR_CTL_UNMET(facts, .node = facts->local);
    }
}

/* kemarid knows only the nodes that it has seen since its start. */
void kmr_ctl_needs_cluster_quorum(struct kmr_ctl_facts *facts)
{
    g_autoptr(GString) missing = g_string_new(NULL);
    g_auto(GStrv) nodes = NULL;

    if (!facts->status->corosync || facts->status->quorate) {
        return;
    }
    nodes = kmr_ctl_facts_nodes(facts);
    for (char **node = nodes; *node; node++) {
        const struct kmr_info_member *member =
            kmr_ctl_facts_member(facts, *node);

        if (!g_str_equal(*node, facts->local) &&
            (!member || !member->corosync)) {
            g_string_append_printf(missing, "%s%s", missing->len ? " and " : "",
                                   *node);
        }
    }
    KMR_CTL_UNMET(facts, .value = facts->local,
                  .name = missing->len ? missing->str : "the other nodes");
}

/* A new cluster with watchdog fencing has no resources at all. */
void kmr_ctl_needs_cluster_pacemaker(struct kmr_ctl_facts *facts)
{
    if (!kmr_ctl_pacemaker_section("summary") &&
        !kmr_ctl_pacemaker_section("resources") && !is_outside(facts->status)) {
        KMR_CTL_UNMET(facts, .name = facts->local);
    }
}

/* ---- The properties ---- */

/* The default applies whenever no rule matches. */
void kmr_ctl_needs_cluster_policy_set(struct kmr_ctl_facts *facts)
{
    if (facts->config &&
        !kmr_xml_find(facts->config, UNCONDITIONAL "/nvpair[@name='" POLICY
                                                   "'][@value!='#default']")) {
        KMR_CTL_UNMET(facts, .name = POLICY);
    }
}

void kmr_ctl_needs_cluster_policy(struct kmr_ctl_facts *facts)
{
    struct kmr_ctl_property policy = { 0 };

    while (kmr_ctl_facts_next_property(facts, POLICY, &policy)) {
        if (g_ascii_strcasecmp(policy.value, "freeze") != 0) {
            kmr_ctl_facts_report_property(facts, &policy, "freeze");
        }
    }
}

/* All nodes may do this at once, so the result must not depend on the order. */
kmr_err kmr_ctl_needs_cluster_set_policy(void)
{
    int ruled = kmr_ctl_cib_test("configuration/crm_config/*[@id='" BOOTSTRAP
                                 "']/rule");
    const char *set = ruled ? "kemari-options" : BOOTSTRAP;
    g_autofree char *xml = g_strdup_printf(
        "<crm_config><cluster_property_set id='%s'><nvpair id='%s-" POLICY
        "' name='" POLICY "' value='freeze'/></cluster_property_set>"
        "</crm_config>",
        set, set);

    return ruled < 0 ? ruled : kmr_ctl_cib_merge_into("crm_config", xml);
}

/* A rule may set these for a planned time, so the present value counts. */
static void require_false(struct kmr_ctl_facts *facts, const char *name)
{
    if (kmr_xml_findf(kmr_ctl_pacemaker_section("summary"),
                      "cluster_options[@%s='true']", name)) {
        KMR_CTL_UNMET(facts, .name = name);
    }
}

void kmr_ctl_needs_cluster_managed(struct kmr_ctl_facts *facts)
{
    require_false(facts, "maintenance-mode");
}

void kmr_ctl_needs_cluster_running(struct kmr_ctl_facts *facts)
{
    require_false(facts, "stop-all-resources");
}

static bool primitive_is_lost(const char *id, const char *node)
{
    return kmr_xml_findf(kmr_ctl_pacemaker_section("resources"),
                         "(. | group)/resource[@id='%s']"
                         "[not(@pending='Migrating')]"
                         "[@active='false' or @failed='true' or "
                         "(node and not(node/@name='%s'))]",
                         id, node);
}

static bool clone_is_stopped(const char *id, const char *node)
{
    return kmr_xml_findf(kmr_ctl_pacemaker_section("resources"),
                         "clone[resource/@id='%s']"
                         "[not(resource/node/@name='%s')]",
                         id, node);
}

/* A guest outlives a stop that nobody has asked for (core/guest_end.h). */
void kmr_ctl_needs_cluster_monitored(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(pair, facts->status->pairs) {
        const char *node = pair->primary.node;
        const char *id = pair->resource;

        if (*node &&
            (clone_is_stopped(id, node) ||
             (kmr_ctl_pacemaker_target(pair) == KMR_CTL_TARGET_NONPROMOTABLE &&
              primitive_is_lost(id, node)))) {
            KMR_CTL_UNMET(facts, .vm = pair->name, .name = id, .value = node);
        }
    }
}

void kmr_ctl_needs_cluster_one_promoted(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(pair, facts->status->pairs) {
        g_autofree char *clone = kmr_xml_text(
            kmr_xml_findf(facts->config,
                          "resources/*[primitive/@id='%s'][meta_attributes/"
                          "nvpair[@name='promoted-max' or @name='master-max']"
                          "/@value>1]/@id",
                          pair->resource));

        if (clone) {
            KMR_CTL_UNMET(facts, .vm = pair->name, .name = clone);
        }
    }
}

/* ---- The quorum ---- */

/* Only root can read corosync's configuration. */
static bool has_two_nodes(const struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);

    return g_strv_length(nodes) == 2 &&
           kmr_ctl_facts_corosync("nodelist.node.1.nodeid", -1) >= 0 &&
           kmr_ctl_facts_corosync("nodelist.node.2.nodeid", -1) < 0;
}

void kmr_ctl_needs_cluster_third_vote(struct kmr_ctl_facts *facts)
{
    if (has_two_nodes(facts) && !kmr_ctl_facts_has_qdevice() &&
        kmr_ctl_facts_corosync("quorum.two_node", 0) != 1) {
        KMR_CTL_UNMET(facts, .name = "two_node");
    }
}

void kmr_ctl_needs_cluster_qdevice(struct kmr_ctl_facts *facts)
{
    g_autofree char *out = NULL;

    if (!has_two_nodes(facts) || !kmr_ctl_facts_has_qdevice()) {
        return;
    }
    QUIETLY(kmr_ctl_program_run(KMR_ARGV("corosync-quorumtool", "-l"), NULL,
                                TOOL_TIMEOUT_MS, &out));
    /* The flags A and V mean that the device is alive, and casts its vote. */
    if (!out || !g_regex_match_simple(" A,V,.*\\(local\\)", out, 0, 0)) {
        KMR_CTL_UNMET(facts, .name = "device");
    }
}

void kmr_ctl_needs_cluster_voter_ban(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);

    for (char **node = nodes; *node; node++) {
        if (kmr_ctl_json_bool(json_object_get(facts->surveys, *node),
                              "vote_only") &&
            !kmr_xml_findf(facts->config,
                           "constraints/rsc_location[@rsc-pattern='.*']"
                           "[@node='%s'][@score='-INFINITY']"
                           "[@resource-discovery='never']",
                           *node)) {
            KMR_CTL_UNMET(facts, .node = *node);
        }
    }
}
