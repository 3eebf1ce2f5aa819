/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Arranges a snapshot by node and by VM, and derives the state of each VM. It
 * also asks Corosync and other tools on behalf of the checks. See facts.h.
 */
#include "kemarictl/doctor/facts.h"

#include <stdlib.h>

#include "core/text.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/unfinished.h"

#define COROSYNC_TIMEOUT_MS 2000U
#define TOOL_TIMEOUT_MS 5000U

/* ---- The nodes ---- */

struct kmr_ctl_node_facts *kmr_ctl_facts_node(const struct kmr_ctl_facts *facts,
                                              const char *name)
{
    struct kmr_ctl_node_facts *node =
        KMR_INFO_FIND(facts->surveyed, name, name);

    if (node) {
        return node;
    }
    auto member = KMR_INFO_FIND(facts->status->members, name, name);

    node = KMR_CTL_NEW(struct kmr_ctl_node_facts);
    node->name = name;
    node->member = member ? *member : kmr_info_member_read(NULL, NULL);
    node->survey =
        kmr_info_survey_read(kmr_ctl_list_pool(), node->member.responsive
                                                      ? node->member.survey
                                                      : NULL);
    node->mon = kmr_ctl_pacemaker_node(facts->cluster, name);
    return node;
}

static void add_nodes(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(member, facts->status->members) {
        struct kmr_ctl_node_facts *node =
            kmr_ctl_facts_node(facts, member->name);

        if (node->survey.present) {
            KMR_CTL_APPEND(facts->surveyed, node);
        }
    }
    facts->local = kmr_ctl_facts_node(facts, facts->status->node);
    /* This node always counts as surveyed, if only for its settings. */
    if (!facts->local->survey.present) {
        KMR_CTL_APPEND(facts->surveyed, facts->local);
    }
    kmr_ctl_survey_settings(&facts->local->survey);
    KMR_XML_EACH(node, facts->config, "nodes/node[not(@type='remote')]") {
        const char *name = kmr_ctl_xml_str(node, "@uname");

        /* The names become parts of XPaths. */
        if (kmr_text_is_name(name)) {
            KMR_CTL_APPEND(facts->nodes, kmr_ctl_facts_node(facts, name));
        }
    }
}

bool kmr_ctl_facts_is_host(const struct kmr_ctl_facts *facts,
                           const struct kmr_ctl_node_facts *node,
                           const char *id)
{
    return !node->member.vote_only &&
           !kmr_xml_findf(facts->config,
                          "constraints/rsc_location[@node='%s']"
                          "[@resource-discovery='never'][@rsc-pattern='.*' or "
                          "@rsc=//primitive[@id='%s']/ancestor-or-self::*/@id]",
                          node->name, id);
}

/* ---- The VMs ---- */

/*
 * Returns true if this node has no quorum, and misses at least half of the VM's
 * voters. The nodes on the other side may then have taken the guest over. Only
 * a guest that is seen running, with its output not held, rules that out.
 */
static bool is_isolated(const struct kmr_info_status *status,
                        const struct kmr_info_pair *pair)
{
    bool runs_here = *pair->primary.node && !pair->stale &&
                     !kmr_ctl_pair_status_is(pair, "holding");

    return status->present && !status->quorate && !runs_here &&
           2 * kmr_info_count(pair->missing_voters) >=
               kmr_info_count(pair->voters);
}

/*
 * Returns true if the node of the last known primary has left a cluster with
 * quorum, and there is no standby. kemarid still waits for a proof that this
 * primary is dead, but the clients have already lost the guest.
 */
static bool has_lost_its_node(const struct kmr_ctl_facts *facts,
                              const struct kmr_info_pair *pair)
{
    return pair->stale && facts->status->quorate && *pair->owner &&
           !pair->primary.present &&
           !kmr_ctl_pair_status_is(pair, "protected") &&
           !kmr_ctl_facts_node(facts, pair->owner)->member.corosync;
}

static bool is_down(const struct kmr_ctl_facts *facts,
                    const struct kmr_ctl_vm_facts *vm)
{
    if (vm->isolated || (*vm->pair->primary.node && !vm->booting)) {
        return false;
    }
    /*
     * An interrupted operation may have disabled the resource, so `wanted` does
     * not count here.
     */
    if (vm->operation && !kmr_ctl_json_bool(vm->operation, "running") &&
        vm->off) {
        return true;
    }
    /* Without Pacemaker's answer, the VM may be stopped on purpose. */
    if (kmr_ctl_pair_status_is(vm->pair, "stopped") &&
        vm->target == KMR_CTL_TARGET_UNKNOWN) {
        return false;
    }
    return (vm->off || has_lost_its_node(facts, vm->pair)) && vm->wanted;
}

/* A non-promotable VM always runs without a standby. */
static bool lacks_standby(const struct kmr_ctl_vm_facts *vm)
{
    return !vm->pair->stale && !vm->off &&
           !kmr_ctl_pair_status_is(vm->pair, "protected") &&
           !kmr_ctl_pair_status_is(vm->pair, "holding") &&
           vm->target != KMR_CTL_TARGET_STOPPED &&
           vm->target != KMR_CTL_TARGET_NONPROMOTABLE;
}

static void add_vm(struct kmr_ctl_facts *facts, struct kmr_info_pair *pair)
{
    const char *id = kmr_ctl_pair_status_resource(pair);
    struct kmr_ctl_vm_facts vm = {
        .name = pair->name,
        .pair = pair,
        .primitive = kmr_ctl_cib_primitive(facts->config, id),
        .id = kmr_text_is_name(id) ? id : "",
        .target = kmr_ctl_pacemaker_target_of(facts->cluster, pair),
        .operation = kmr_ctl_json_find(facts->operations, "vm", pair->name),
        .deleted = kmr_ctl_pacemaker_is_deleted(facts->cluster, pair),
        .booting =
            !pair->stale && g_str_equal(pair->primary.run_state, "prelaunch"),
    };

    vm.in_transfer = kmr_ctl_json_is(vm.operation, "operation", "adopt") ||
                     kmr_ctl_json_is(vm.operation, "operation", "release");
    vm.off = vm.booting || kmr_ctl_pair_status_is(pair, "stopped") ||
             kmr_ctl_pair_status_is(pair, "failed");
    vm.wanted = vm.target != KMR_CTL_TARGET_STOPPED && !vm.deleted;
    vm.isolated = vm.wanted && is_isolated(facts->status, pair);
    vm.down = is_down(facts, &vm);
    vm.lacks_standby = lacks_standby(&vm);
    vm.seeks_standby = vm.lacks_standby && pair->suspended_s == 0;
    KMR_CTL_APPEND_COPY(facts->vms, vm);
}

/* Adds a stopped VM, unless kemarid has a VM or a resource of this name. */
static void add_if_unknown(struct kmr_ctl_facts *facts, const char *name)
{
    if (KMR_INFO_FIND(facts->vms, name, name) ||
        KMR_INFO_FIND(facts->status->pairs, resource, name)) {
        return;
    }
    struct kmr_info_pair *pair = KMR_CTL_NEW(struct kmr_info_pair);

    *pair = *kmr_ctl_pair_status_none();
    pair->name = name;
    pair->state = "stopped";
    add_vm(facts, pair);
}

/*
 * kemarid does not know a VM whose adoption was interrupted, or that Pacemaker
 * has failed to start. So the operations and the CIB can add to its list.
 */
static void add_vms(struct kmr_ctl_facts *facts)
{
    const json_t *operation;
    size_t i;

    KMR_INFO_EACH(pair, facts->status->pairs) {
        add_vm(facts, pair);
    }
    json_array_foreach(facts->operations, i, operation) {
        add_if_unknown(facts, kmr_ctl_json_str(operation, "vm"));
    }
    if (facts->status->present) {
        KMR_XML_EACH(primitive, facts->config, "resources//" KMR_CTL_CIB_VM) {
            add_if_unknown(facts, kmr_ctl_xml_str(primitive, "@id"));
        }
    }
}

struct kmr_ctl_facts *kmr_ctl_facts_gather(
    const struct kmr_ctl_cluster *cluster)
{
    struct kmr_ctl_facts *facts = KMR_CTL_NEW(struct kmr_ctl_facts);

    facts->cluster = cluster;
    facts->config = cluster->config;
    facts->mon = cluster->mon;
    facts->has_pacemaker = cluster->config && cluster->mon;
    facts->status = cluster->status;
    if (!facts->status) {
        facts->status = KMR_CTL_NEW(struct kmr_info_status);
        *facts->status = kmr_info_status_read(NULL, NULL);
    }
    facts->health = kmr_info_health_read(NULL, NULL);
    facts->operations = kmr_ctl_keep_json(kmr_ctl_unfinished_list(cluster));
    add_nodes(facts);
    add_vms(facts);
    return facts;
}

/* ---- Other sources ---- */

static const char *output_within(const char *const *argv, uint32_t timeout_ms)
{
    char *out = NULL;

    QUIETLY(kmr_ctl_program_run(argv, NULL, timeout_ms, &out));
    return out ? kmr_ctl_keep(g_strchomp(out), g_free) : "";
}

const char *kmr_ctl_facts_output(const char *const *argv)
{
    return output_within(argv, TOOL_TIMEOUT_MS);
}

/* libcmap has no timeout, and would wait forever for a hung Corosync. */
long kmr_ctl_facts_corosync(const char *key, long unset)
{
    const char *value =
        strchr(output_within(KMR_ARGV("corosync-cmapctl", "-g", key),
                             COROSYNC_TIMEOUT_MS),
               '=');

    return value ? strtol(value + 1, NULL, 10) : unset;
}

bool kmr_ctl_facts_has_qdevice(void)
{
    return kmr_ctl_facts_corosync("quorum.device.model", -1) >= 0;
}

const char *kmr_ctl_facts_join(const char **texts, const char *separator)
{
    return texts ? kmr_ctl_keep(g_strjoinv(separator, (char **)texts), g_free)
                 : "";
}
