/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What protection needs from Pacemaker's properties, clones and constraints. */
#include "kemarictl/doctor/property.h"
#include "kemarictl/doctor/rows.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cib_rule.h"

#define POLICY "no-quorum-policy"
#define BOOTSTRAP "cib-bootstrap-options"
#define PROMOTED "[.='Promoted' or .='Master']"

/* ---- The properties ---- */

/* A set with a rule does not count: the default applies if no rule matches. */
static void check_policy_set(struct kmr_ctl_facts *facts)
{
    if (facts->config &&
        !kmr_xml_find(facts->config,
                      "crm_config/cluster_property_set[@id][not(rule)]"
                      "/nvpair[@name='" POLICY "'][@value!='#default']")) {
        KMR_CTL_UNMET(facts);
    }
}

/* All nodes may do this at once, so each must choose the same IDs. */
static kmr_err set_policy(xmlNode *config)
{
    xmlNode *options = kmr_xml_ensure_child(config, "crm_config");
    /* A rule would limit the setting, so it then gets a set of its own. */
    const char *id = kmr_xml_find(options, "*[@id='" BOOTSTRAP "']/rule")
                         ? "kemari-options"
                         : BOOTSTRAP;
    xmlNode *set = kmr_xml_findf(options, "*[@id='%s']", id);

    if (!set) {
        set = kmr_ctl_cib_put(options, "<cluster_property_set id='%s'/>", id);
    }
    kmr_ctl_cib_put(set,
                    "<nvpair id='%s-" POLICY "' name='" POLICY
                    "' value='freeze'/>",
                    id);
    return 0;
}

static void check_policy(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(policy, kmr_ctl_property_list(facts, POLICY)) {
        if (g_ascii_strcasecmp(policy->value, "freeze") != 0) {
            kmr_ctl_property_report(facts, policy, "freeze");
        }
    }
}

/*
 * Reports the cluster option `arg.text` if it is true. A rule may set it for a
 * planned time, so crm_mon's present value counts, and not the CIB.
 */
static void forbid_option(struct kmr_ctl_facts *facts)
{
    if (kmr_xml_findf(facts->mon, "summary/cluster_options[@%s='true']",
                      facts->row->arg.text)) {
        KMR_CTL_UNMET(facts);
    }
}

/* ---- The resources ---- */

static const char *clone_of(const struct kmr_ctl_vm_facts *vm)
{
    return kmr_ctl_xml_str(vm->primitive,
                           "(parent::clone | parent::master)/@id");
}

/*
 * Reports a guest that runs where Pacemaker has no active resource for it. A
 * guest outlives a stop that nobody has asked for (core/guest_end.h).
 */
static void check_monitored(struct kmr_ctl_facts *facts,
                            const struct kmr_ctl_vm_facts *vm)
{
    const char *node = vm->pair->primary.node;
    const char *id = vm->pair->resource;

    if (!*node) {
        return;
    }
    bool clone_is_stopped = kmr_xml_findf(
        facts->mon,
        "resources/clone[resource/@id='%s'][not(resource/node/@name='%s')]", id,
        node);
    bool primitive_is_lost =
        vm->target == KMR_CTL_TARGET_NONPROMOTABLE &&
        kmr_xml_findf(facts->mon,
                      "(resources | resources/group)/resource[@id='%s']"
                      "[not(@pending='Migrating')]"
                      "[@active='false' or @failed='true' or "
                      "(node and not(node/@name='%s'))]",
                      id, node);

    if (clone_is_stopped || primitive_is_lost) {
        KMR_CTL_UNMET(facts, .name = id, .value = node);
    }
}

/* Returns a count among the options of the VM's clone, or -1. */
static long clone_limit(const struct kmr_ctl_vm_facts *vm, const char *name)
{
    const char *value =
        *clone_of(vm) ? kmr_ctl_cib_meta(vm->primitive->parent, name) : "";

    return g_ascii_isdigit(*value) ? (long)g_ascii_strtoll(value, NULL, 10)
                                   : -1;
}

static void check_one_promoted(struct kmr_ctl_facts *facts,
                               const struct kmr_ctl_vm_facts *vm)
{
    if (clone_limit(vm, "promoted-max") > 1 ||
        clone_limit(vm, "master-max") > 1) {
        KMR_CTL_UNMET(facts, .name = clone_of(vm));
    }
}

/*
 * Pacemaker does not know which replicas are current, and moves the instance of
 * a lost node only after its fencing. Shared disks wait for that anyway.
 */
static void check_clone_max(struct kmr_ctl_facts *facts,
                            const struct kmr_ctl_vm_facts *vm)
{
    long limit = clone_limit(vm, "clone-max");
    long hosts = 0;

    if (limit < 0 ||
        (!vm->pair->replicated_disks.present && !vm->pair->reserved)) {
        return;
    }
    KMR_INFO_EACH(node, facts->nodes) {
        hosts += kmr_ctl_facts_is_host(facts, node, vm->id);
    }
    if (limit < hosts) {
        KMR_CTL_UNMET(facts, .name = clone_of(vm),
                      .value = kmr_ctl_text("%ld", limit));
    }
}

/* ---- The colocations ---- */

/*
 * Reports a protected VM that has no promoted instance, and that is in a
 * mandatory colocation of promoted roles.
 */
static void check_promoted(struct kmr_ctl_facts *facts,
                           const struct kmr_ctl_vm_facts *vm)
{
    const char *constraint = kmr_ctl_xml_str(
        facts->config,
        "constraints/rsc_colocation[contains(@score, 'INFINITY')]"
        "[.//@*" PROMOTED "][(@rsc|*/resource_ref/@id)='%s']/@id",
        clone_of(vm));

    if (*constraint && kmr_ctl_pair_status_is_fresh(vm->pair, "protected") &&
        kmr_xml_findf(facts->mon,
                      "resources/clone[resource/@id='%s'][not(*/@role" PROMOTED
                      ")]",
                      vm->id)) {
        KMR_CTL_UNMET(facts, .name = constraint);
    }
}

/* Returns the VM of a clone or a primitive, or NULL. */
static const struct kmr_ctl_vm_facts *vm_of(const struct kmr_ctl_facts *facts,
                                            const char *id)
{
    KMR_INFO_EACH(vm, facts->vms) {
        if (vm->primitive &&
            (g_str_equal(vm->id, id) ||
             kmr_xml_prop_is(vm->primitive->parent, "id", id))) {
            return vm;
        }
    }
    return NULL;
}

/*
 * Reports each other VM of `constraint` that runs on the node of `vm`. The
 * members of a sequential set are all kept apart from each other.
 */
static void check_apart_from(struct kmr_ctl_facts *facts,
                             const struct kmr_ctl_vm_facts *vm,
                             const xmlNode *constraint)
{
    const char *node = vm->pair->primary.node;

    KMR_XML_EACH(
        id, constraint,
        "@with-rsc | resource_set[not(@sequential='false')]/resource_ref/@id") {
        const struct kmr_ctl_vm_facts *other =
            vm_of(facts, kmr_ctl_xml_str(id, "."));

        if (other && other != vm &&
            g_str_equal(other->pair->primary.node, node)) {
            KMR_CTL_UNMET(facts, .name = kmr_ctl_xml_str(constraint, "@id"),
                          .value = kmr_ctl_text("%s on %s", other->name, node));
        }
    }
}

/*
 * Checks the VM's colocations with the score -INFINITY, apart from those with
 * several sets. A takeover ignores them, but the next boot does not.
 */
static void check_apart(struct kmr_ctl_facts *facts,
                        const struct kmr_ctl_vm_facts *vm)
{
    if (!*vm->pair->primary.node || vm->pair->stale) {
        return;
    }
    KMR_XML_EACH(constraint, facts->config,
                 "constraints/rsc_colocation[(@rsc | "
                 "*/resource_ref/@id)[.='%s' or .='%s']]"
                 "[not(resource_set[2])]",
                 vm->id, clone_of(vm)) {
        if (kmr_ctl_cib_score(kmr_ctl_cib_prop(constraint, "score")) ==
            -KMR_CTL_INFINITY) {
            check_apart_from(facts, vm, constraint);
        }
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_pacemaker[] = {
    /*
     * `no-quorum-policy` is set. **Kemari sets it** to `freeze` at an adoption,
     * a start or a boot.
     */
    {
        .id = "quorum-policy-unset",
        .topic = "quorum",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = check_policy_set,
        .cause = "no-quorum-policy is not set, so Pacemaker stops the "
                 "resources of a node without quorum",
        .command = "pcs property set no-quorum-policy=freeze",
        .set = set_policy,
        .setting = "no-quorum-policy=freeze",
    },
    /* `no-quorum-policy` has no other value than `freeze`. */
    {
        .id = "quorum-policy",
        .topic = "quorum",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_NEW_VM | KMR_CTL_OCCASION_START,
        .check = check_policy,
        .cause = "with no-quorum-policy={value}, a partition without quorum "
                 "stops or fences what a guest needs",
    },
    /* The cluster is not in maintenance mode. */
    {
        .id = "maintenance-mode",
        .topic = "pacemaker",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .refuses = KMR_CTL_OCCASION_ADOPT | KMR_CTL_OCCASION_FIRST_START,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check = forbid_option,
        .arg.text = "maintenance-mode",
        .cause = "with maintenance-mode=true, Pacemaker neither starts a VM "
                 "nor recovers a node",
        .command = "pcs property set maintenance-mode=false",
    },
    /* `stop-all-resources` is false. */
    {
        .id = "stop-all-resources",
        .topic = "pacemaker",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .refuses = KMR_CTL_OCCASION_ADOPT | KMR_CTL_OCCASION_FIRST_START |
                   KMR_CTL_OCCASION_START,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check = forbid_option,
        .arg.text = "stop-all-resources",
        .cause = "with stop-all-resources=true, Pacemaker runs no VM",
        .command = "pcs property set stop-all-resources=false",
    },
    /* Pacemaker monitors each VM where it runs. */
    {
        .id = "guest-unmonitored",
        .topic = "pacemaker",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_vm = check_monitored,
        .cause = "Pacemaker does not monitor {vm}, which runs on {value}",
        .action = "see why with `pcs status` and `crm_simulate -Ls`, and then "
                  "run: {command}",
        .command = "pcs resource refresh {name}",
    },
    /* `promoted-max` is at most 1. Otherwise each promote fails. */
    {
        .id = "promoted-max",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = check_one_promoted,
        .cause = "promoted-max exceeds 1, so {vm} cannot be promoted",
        .command = "pcs resource meta {name} promoted-max=1",
    },
    /*
     * Pacemaker promotes each
     * [colocated](maintenance.md#constraints-between-vms) guest.
     */
    {
        .id = "colocation-broken",
        .topic = "pacemaker",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_vm = check_promoted,
        .cause = "Pacemaker does not promote {vm}, which has the colocation "
                 "{name}",
        .advice = KMR_CTL_ADVICE_REBALANCE,
    },
    /*
     * Guests that must stay [apart](maintenance.md#constraints-between-vms) run
     * on different nodes.
     */
    {
        .id = "guests-not-apart",
        .topic = "pacemaker",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_vm = check_apart,
        .impact = "The guest runs, but could not boot again where it is.",
        .cause =
            "{vm} runs beside {value}, which the constraint {name} forbids",
        .action = "bring all hosts into service; then run: {command}",
        .advice = KMR_CTL_ADVICE_REBALANCE,
    },
    /*
     * With replicated or reserved disks, `clone-max` is not below the number of
     * hosts.
     */
    {
        .id = "clone-max",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_vm = check_clone_max,
        .cause = "clone-max={value} can keep {vm} off the host that it needs "
                 "for a boot or a new standby",
        .command = "pcs resource meta {name} clone-max=",
    },
    {},
};
