/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The conditions under which a VM gets a standby, and another one after a
 * takeover. That needs a third host: one that has neither of its present QEMUs.
 */
#include "kemarictl/doctor/rows.h"
#include "kemarictl/vm/cib_rule.h"

/* The list is empty for a VM that neither has a standby nor seeks one. */
static struct kmr_ctl_node_facts **list_third_hosts(
    const struct kmr_ctl_facts *facts, const struct kmr_ctl_vm_facts *vm)
{
    struct kmr_ctl_node_facts **hosts = NULL;

    if (!kmr_ctl_pair_status_is_fresh(vm->pair, "protected") &&
        !vm->seeks_standby) {
        return NULL;
    }
    KMR_INFO_EACH(node, facts->nodes) {
        if (!g_str_equal(vm->pair->primary.node, node->name) &&
            !g_str_equal(vm->pair->standby.node, node->name) &&
            kmr_ctl_facts_is_host(facts, node, vm->id)) {
            KMR_CTL_APPEND(hosts, node);
        }
    }
    return hosts;
}

/* Without a third host, the next standby goes where the primary is now. */
static struct kmr_ctl_node_facts **list_next_hosts(
    const struct kmr_ctl_facts *facts, const struct kmr_ctl_vm_facts *vm)
{
    struct kmr_ctl_node_facts **hosts = list_third_hosts(facts, vm);

    if (!hosts && kmr_ctl_pair_status_is_fresh(vm->pair, "protected")) {
        KMR_CTL_APPEND(hosts,
                       kmr_ctl_facts_node(facts, vm->pair->primary.node));
    }
    return hosts;
}

const struct kmr_info_unmet *kmr_ctl_rows_next_host_obstacle(
    const struct kmr_ctl_facts *facts, const char *node, const char *vm)
{
    KMR_INFO_EACH(finding, facts->findings) {
        if (finding->unmet.excludes_host &&
            g_str_equal(finding->unmet.node, node) &&
            kmr_ctl_condition_concerns(finding, vm, true)) {
            return &finding->unmet;
        }
    }
    return NULL;
}

/* ---- What excludes a host ---- */

/* Reports the case, unless its node already has an obstacle for this VM. */
static void exclude(struct kmr_ctl_facts *facts, struct kmr_ctl_case found)
{
    if (!kmr_ctl_rows_next_host_obstacle(facts, found.node, facts->vm->name)) {
        kmr_ctl_condition_report(facts, found);
    }
}

/* Whichever of the two QEMUs survives has to connect to the new standby. */
void kmr_ctl_rows_next_host_check_ports(struct kmr_ctl_facts *facts,
                                        const struct kmr_ctl_vm_facts *vm)
{
    const char *sources[] = { vm->pair->primary.node, vm->pair->standby.node,
                              NULL };
    struct kmr_ctl_node_facts **hosts = list_next_hosts(facts, vm);

    /*
     * A standby that is not in sync yet is checked, too. Otherwise the finding
     * would vanish during each attempt to synchronize.
     */
    if (vm->pair->standby.present && vm->seeks_standby) {
        KMR_CTL_APPEND(hosts,
                       kmr_ctl_facts_node(facts, vm->pair->standby.node));
    }
    KMR_INFO_EACH(host, hosts) {
        const char *range = host->survey.listener.range;

        KMR_INFO_EACH(source, sources) {
            if (kmr_info_contains(
                    kmr_ctl_facts_node(facts, source)->survey.unreachable,
                    host->name)) {
                exclude(facts,
                        (struct kmr_ctl_case){
                            .node = host->name,
                            .name = source,
                            .value = *range ? range : "replication_ports" });
            }
        }
    }
}

/*
 * Reports each third host without an instance of the VM's clone. With
 * clone-max, that is normal: Pacemaker starts one there only when another is
 * lost.
 */
static void check_instances(struct kmr_ctl_facts *facts,
                            const struct kmr_ctl_vm_facts *vm)
{
    const char **started = NULL;

    KMR_XML_EACH(name, facts->mon,
                 "(resources | resources/*)/resource[@id='%s']/node/@name",
                 vm->id) {
        KMR_CTL_APPEND(started, kmr_ctl_xml_str(name, "."));
    }
    if (!started || !vm->primitive ||
        *kmr_ctl_cib_meta(vm->primitive, "clone-max")) {
        return;
    }
    KMR_INFO_EACH(host, list_third_hosts(facts, vm)) {
        if (!kmr_info_contains(started, host->name)) {
            exclude(facts, (struct kmr_ctl_case){ .node = host->name,
                                                  .name = vm->id });
        }
    }
}

/* A `kept` replica may not be overwritten until the administrator decides. */
static void check_replicas(struct kmr_ctl_facts *facts,
                           const struct kmr_ctl_vm_facts *vm)
{
    KMR_INFO_EACH(host, list_third_hosts(facts, vm)) {
        auto replica = KMR_INFO_FIND(vm->pair->replicated_disks.replicas, node,
                                     host->name);

        if (!replica || (!replica->kept && !replica->unusable)) {
            continue;
        }
        struct kmr_ctl_case found = {
            .node = host->name,
            .value = replica->text,
            .wanted = "repair its image, or move it aside"
        };

        if (replica->kept) {
            found.wanted = "check that the guest has the right data";
            found.advice = KMR_CTL_ADVICE_DISCARD;
        }
        exclude(facts, found);
    }
}

static void check_read_only(struct kmr_ctl_facts *facts,
                            const struct kmr_ctl_vm_facts *vm)
{
    KMR_INFO_EACH(fault, vm->pair->read_only_faults) {
        if (kmr_ctl_facts_is_host(facts, kmr_ctl_facts_node(facts, fault->node),
                                  vm->id)) {
            exclude(facts, (struct kmr_ctl_case){ .node = fault->node,
                                                  .value = fault->text });
        }
    }
}

/* Returns what `node` lacks for the VM's standby, or 0 if that is unknown. */
static long long lacking_mib(const struct kmr_ctl_facts *facts,
                             const struct kmr_ctl_vm_facts *vm,
                             const struct kmr_ctl_node_facts *node)
{
    auto primary = kmr_ctl_facts_node(facts, vm->pair->primary.node);
    auto demand = KMR_INFO_FIND(primary->survey.demands, vm, vm->name);

    if (!demand || demand->mib <= 0 || !node->survey.has_free_mib) {
        return 0;
    }
    /* On the primary's node, the standby would take the primary's place. */
    return MAX((node == primary ? 0 : demand->mib) - node->survey.free_mib, 0);
}

static void check_memory(struct kmr_ctl_facts *facts,
                         const struct kmr_ctl_vm_facts *vm)
{
    KMR_INFO_EACH(host, list_next_hosts(facts, vm)) {
        long long mib = lacking_mib(facts, vm, host);

        if (mib > 0) {
            KMR_CTL_UNMET(facts, .node = host->name,
                          .value = kmr_ctl_text("%lld", mib));
        }
    }
}

void kmr_ctl_rows_next_host_check_others(struct kmr_ctl_facts *facts,
                                         const struct kmr_ctl_vm_facts *vm)
{
    if (!vm->seeks_standby ||
        !g_str_equal(vm->pair->reason_code, "no-memory")) {
        return;
    }
    KMR_INFO_EACH(host, list_third_hosts(facts, vm)) {
        long long mib = lacking_mib(facts, vm, host);

        /* The others are to blame only if the standby fits without them. */
        if (mib > 0 && mib <= host->survey.others_mib) {
            KMR_CTL_UNMET(facts, .name = host->name,
                          .value =
                              kmr_ctl_text("%lld", host->survey.others_mib));
            return;
        }
    }
}

/* ---- The sums: rows that apply if no host is left ---- */

void kmr_ctl_rows_next_host_blame(struct kmr_ctl_facts *facts,
                                  const struct kmr_info_unmet *obstacle)
{
    if (obstacle) {
        KMR_CTL_UNMET(facts, .name = obstacle->node, .value = obstacle->cause,
                      .wanted = obstacle->action, .command = obstacle->command,
                      .at = obstacle->command_node);
    }
}

/* Returns the obstacle of the last of `hosts`, if each of them has one. */
static const struct kmr_info_unmet *find_last_obstacle(
    const struct kmr_ctl_facts *facts, struct kmr_ctl_node_facts **hosts,
    const char *vm)
{
    const struct kmr_info_unmet *obstacle = NULL;

    KMR_INFO_EACH(host, hosts) {
        obstacle = kmr_ctl_rows_next_host_obstacle(facts, host->name, vm);
        if (!obstacle) {
            break;
        }
    }
    return obstacle;
}

/* The VM is not known yet. With "" for it, only obstacles to all VMs count. */
static void check_first_standby(struct kmr_ctl_facts *facts)
{
    auto own = kmr_ctl_rows_next_host_obstacle(facts, facts->local->name, "");
    struct kmr_ctl_node_facts **others = NULL;

    KMR_INFO_EACH(node, facts->nodes) {
        if (node != facts->local && kmr_ctl_facts_is_host(facts, node, "")) {
            KMR_CTL_APPEND(others, node);
        }
    }
    kmr_ctl_rows_next_host_blame(facts,
                                 own ? own
                                     : find_last_obstacle(facts, others, ""));
}

/*
 * A VM with only two hosts gets its next standby on the primary's present node,
 * once that is back. Only its blocked ports or its lack of memory count then.
 */
static void check_next_standby(struct kmr_ctl_facts *facts,
                               const struct kmr_ctl_vm_facts *vm)
{
    struct kmr_ctl_node_facts **hosts = list_third_hosts(facts, vm);
    auto own = kmr_ctl_rows_next_host_obstacle(facts, vm->pair->primary.node,
                                               vm->name);

    if (!kmr_ctl_pair_status_is(vm->pair, "protected")) {
        return;
    }
    if (hosts) {
        kmr_ctl_rows_next_host_blame(facts, find_last_obstacle(facts, hosts,
                                                               vm->name));
    } else if (own && (g_str_equal(own->id, "host-port-blocked") ||
                       g_str_equal(own->id, "memory-short"))) {
        kmr_ctl_rows_next_host_blame(facts, own);
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_next_host[] = {
    /* Pacemaker runs an instance of the resource on the host. */
    {
        .id = "instance-missing",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST,
        .check_vm = check_instances,
        .cause = "Pacemaker does not run {name} here",
        .action = "see in `pcs status` whether it is starting, unmanaged or "
                  "banned; a lasting ban needs resource-discovery=never",
    },
    /* The host's replica can be opened, and may be overwritten. */
    {
        .id = "replica-unusable",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST,
        .check_vm = check_replicas,
        .cause = "{value}",
        .action = "{wanted}; then run there: {command}",
        .advice = KMR_CTL_ADVICE_PROVISION,
        .at = "{node}",
    },
    /*
     * The host's [read-only images](vms.md#read-only-images) equal the guest's.
     */
    {
        .id = "image-differs",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST,
        .check_vm = check_read_only,
        .cause = "{value}",
        .action = "if the image was updated under the running guest, reboot "
                  "that; otherwise move each wrong copy aside, and run: "
                  "{command}",
        .advice = KMR_CTL_ADVICE_PROVISION,
    },
    /* The host has the memory for a standby. */
    {
        .id = "memory-short",
        .topic = "memory",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST,
        .check_vm = check_memory,
        .cause = "it lacks {value} MiB for a standby of {vm}",
        .action = "stop a guest or a program there, add memory or a host, or "
                  "overcommit it with vm_memory_mib",
    },
    /* For `adopt`, this host and another one can run the VM. */
    {
        .id = "no-first-standby",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .refuses = KMR_CTL_OCCASION_ADOPT,
        .flags = KMR_CTL_ROW_SUM,
        .check = check_first_standby,
        .cause = "a VM needs this host and another one; {name}: {value}",
        .action = "{wanted}",
    },
    /* A third host can run the VM, so that a new standby follows a takeover. */
    {
        .id = "no-next-standby",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .flags = KMR_CTL_ROW_SUM,
        .check_vm = check_next_standby,
        .cause = "no new standby could follow a takeover; {name}: {value}",
        .action = "{wanted}",
    },
    {},
};
