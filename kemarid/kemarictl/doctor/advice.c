/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Decides whether a row may advise a command. See advice.h.
 *
 * A command passes three tests. Its own doubt_*() function knows when it would
 * not help. doubt_runner() repeats what the runner (run/operation.h) checks
 * before any command. Last, the guard (guard/judge.h) judges a plan of its
 * effects. Each doubt_*() returns an objection, or NULL if it has none.
 */
#include "kemarictl/doctor/advice.h"

#include "kemarictl/guard/judge.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/schedule.h"
#include "kemarictl/vm/transfer.h"
#include "kemarictl/vm/unfinished.h"

/* Each forecast runs Pacemaker's scheduler, which must not delay the status. */
#define FORECASTS_MAX 9
#define NO_GUEST "first the guest must run"
#define NO_QUORUM "this node has no quorum, so first start more nodes"

static const char *await_operation(const struct kmr_ctl_vm_facts *vm)
{
    return kmr_ctl_text("first the %s of %s must end",
                        kmr_ctl_json_str(vm->operation, "operation"), vm->name);
}

/* ---- The data ---- */

/* Returns true if a path leads to another image than the replica's own. */
static bool is_mixed_up(const struct kmr_info_replica *replica)
{
    KMR_INFO_EACH(image, replica->images) {
        /* With "written", the image was changed, but is still the right one. */
        if (!g_str_equal(image->finding, "written")) {
            return true;
        }
    }
    return false;
}

/* Lists the nodes whose replica got the last write, and is unchanged since. */
static const char **list_intact(const struct kmr_info_replicated_disks *disks)
{
    const char **nodes = NULL;

    KMR_INFO_EACH(replica, disks->replicas) {
        if (replica->intact &&
            kmr_info_contains(disks->current, replica->node)) {
            KMR_CTL_APPEND(nodes, replica->node);
        }
    }
    return nodes;
}

/* Objects if the definition no longer names the image with a disk's data. */
static const char *doubt_definition(const struct kmr_info_pair *pair)
{
    if (kmr_info_count(pair->redefined_disks) == 0) {
        return NULL;
    }
    return kmr_ctl_text(
        "first put %s back into the definition, because it has the "
        "guest's data",
        pair->redefined_disks[0]->current);
}

/* `start` asks which of two current replicas boots (changed_replica.h). */
static const char *doubt_start(const struct kmr_ctl_proposal *proposal)
{
    const struct kmr_info_pair *pair = proposal->vm->pair;
    const struct kmr_info_replicated_disks *disks = &pair->replicated_disks;

    KMR_INFO_EACH(replica, disks->replicas) {
        if (replica->changed && !*pair->primary.node &&
            kmr_info_contains(disks->current, replica->node)) {
            return kmr_ctl_text("the replica on %s was changed, so choose one "
                                "from: kemarictl status %s",
                                replica->node, pair->name);
        }
    }
    return NULL;
}

static const char *doubt_discard(const struct kmr_ctl_proposal *proposal)
{
    const struct kmr_info_pair *pair = proposal->vm->pair;
    auto replica =
        KMR_INFO_FIND(pair->replicated_disks.replicas, node, proposal->at);

    if (replica && is_mixed_up(replica)) {
        return "first correct its path, or a resync would overwrite other data";
    }
    return doubt_definition(pair);
}

/*
 * With the wait "choice", kemarid only lacks a person's word that the VM runs
 * nowhere. So the forced boot can use an intact replica.
 */
const char *kmr_ctl_advice_choose_node(const struct kmr_ctl_proposal *proposal)
{
    if (proposal->advice != KMR_CTL_ADVICE_FORCE_BOOT || *proposal->at) {
        return proposal->at;
    }
    const struct kmr_info_pair *pair = proposal->vm->pair;
    const char **intact = list_intact(&pair->replicated_disks);

    return intact && g_str_equal(pair->waits_for, "choice") ? intact[0] : "";
}

/*
 * A forced boot makes the replica at `proposal->at` the guest's data. So it is
 * not advised for other data while a current replica is intact, or may be. If
 * the guest is not `down`, as when it runs, it is only an option for later.
 */
static const char *doubt_force_boot(const struct kmr_ctl_proposal *proposal)
{
    const struct kmr_info_pair *pair = proposal->vm->pair;
    const struct kmr_info_replicated_disks *disks = &pair->replicated_disks;
    const char **intact = list_intact(disks);

    KMR_INFO_EACH(replica, disks->replicas) {
        bool is_target = g_str_equal(replica->node, proposal->at);

        if (is_mixed_up(replica) &&
            (is_target || kmr_info_contains(disks->current, replica->node))) {
            return kmr_ctl_text(
                "first correct the path on %s, whose replica may be intact",
                replica->node);
        }
        if (replica->half_restored && is_target) {
            return "a half restored replica cannot boot";
        }
    }
    if (intact && !kmr_info_contains(intact, proposal->at) &&
        proposal->vm->down) {
        return kmr_ctl_text("%s has an intact replica", intact[0]);
    }
    return doubt_definition(pair);
}

/* ---- The constraints ---- */

static kmr_err delete_constraint(xmlNode *config, const void *id)
{
    return kmr_ctl_cib_remove(config, id);
}

static const char *doubt_deletion(const struct kmr_ctl_proposal *proposal)
{
    const struct kmr_ctl_facts *facts = proposal->facts;
    const char *banned =
        kmr_ctl_xml_str(facts->config,
                        "constraints/rsc_location[@id='%s']/@node",
                        proposal->constraint);

    if (kmr_ctl_facts_node(facts, banned)->member.vote_only) {
        return kmr_ctl_text("keep it, because %s only votes", banned);
    }
    return NULL;
}

/* A guest can move only to its standby. */
static const char *doubt_rebalance(const struct kmr_ctl_proposal *proposal)
{
    KMR_INFO_EACH(vm, proposal->facts->vms) {
        if (kmr_ctl_pair_status_is_fresh(vm->pair, "protected")) {
            return NULL;
        }
    }
    return "no guest can move before it has a standby";
}

/* ---- The emulator ---- */

static const char *doubt_upgrade(const struct kmr_ctl_proposal *proposal)
{
    const struct kmr_ctl_vm_facts *vm = proposal->vm;
    const struct kmr_info_pair *pair = vm->pair;

    if (vm->primitive && !kmr_xml_is(vm->primitive->parent, "clone")) {
        return "it is not promotable, so only a migration or a boot replaces "
               "its QEMU";
    }
    if (vm->operation || !kmr_ctl_pair_status_is_fresh(pair, "protected")) {
        return "it can be upgraded once it is protected, and not being changed";
    }
    if (*pair->verify.mismatch) {
        return "it can be upgraded once its replicas are equal";
    }
    return NULL;
}

/* ---- The protection ---- */

/* These commands refuse a resource that Pacemaker does not manage. */
static const char *doubt_managed(const struct kmr_ctl_facts *facts,
                                 const struct kmr_ctl_vm_facts *vm)
{
    if (!kmr_xml_findf(facts->mon,
                       "resources//resource[@id='%s'][@managed='false']",
                       vm->id)) {
        return NULL;
    }
    auto why =
        kmr_ctl_pacemaker_explain_unmanaged(facts->cluster, vm->primitive);

    return kmr_ctl_text("Pacemaker does not manage it: %s; first run: %s",
                        why.cause, why.command);
}

/* `protect` takes the lock only to end a suspension, or to make a clone. */
static const char *doubt_protect(const struct kmr_ctl_proposal *proposal)
{
    const struct kmr_ctl_vm_facts *vm = proposal->vm;

    if (!vm->wanted) {
        return "it gets no standby while its resource is disabled or deleted";
    }
    if (vm->target == KMR_CTL_TARGET_NONPROMOTABLE) {
        return vm->operation ? await_operation(vm)
                             : doubt_managed(proposal->facts, vm);
    }
    if (vm->pair->suspended_s != 0 &&
        kmr_ctl_json_bool(vm->operation, "running")) {
        return await_operation(vm);
    }
    return NULL;
}

/* Only a node with the newest data is sure to have the present sizes. */
static const char *doubt_provision(const struct kmr_ctl_proposal *proposal)
{
    const struct kmr_info_pair *pair = proposal->vm->pair;

    if (pair->replicated_disks.current && !*pair->primary.node &&
        !list_intact(&pair->replicated_disks)) {
        return "first bring back a node with an intact, current replica";
    }
    return NULL;
}

/* ---- The operations ---- */

/* These need a stopped VM, and all nodes. */
#define ENDS_NAME (KMR_CTL_UNFINISHED_REMOVE | KMR_CTL_UNFINISHED_RENAME)

/* The record's text `all_hosts` is "true" or "" (vm/operands.h). */
static bool needs_all_hosts(const struct kmr_ctl_unfinished *unfinished)
{
    return unfinished->operands.all_hosts[0] != '\0';
}

/* Returns true if `unfinished` can be finished only while `node` is online. */
static bool finish_needs(const struct kmr_ctl_facts *facts,
                         const struct kmr_ctl_unfinished *unfinished,
                         const char *node)
{
    if (g_str_equal(node, kmr_ctl_unfinished_node(unfinished)) ||
        unfinished->kind & ENDS_NAME) {
        return true;
    }
    return needs_all_hosts(unfinished) &&
           kmr_info_contains(kmr_ctl_nodes_hosts(facts->config, unfinished->vm),
                             node);
}

/*
 * Objects if the VM of a transfer is enabled without the pin. An adoption ends
 * in that state, too, but then libvirt no longer runs the guest.
 */
static const char *doubt_transfer(const struct kmr_ctl_proposal *proposal,
                                  const struct kmr_ctl_unfinished *unfinished)
{
    const struct kmr_ctl_vm_facts *vm = proposal->vm;
    const char *primary = vm->pair->primary.node;
    bool releases = g_str_equal(unfinished->command, "release");

    if (unfinished->enforced || !vm->primitive || !vm->wanted) {
        return NULL;
    }
    if (!*primary && (releases || *vm->pair->unmanaged_on)) {
        auto resource = kmr_ctl_vm_resource_parse(vm->primitive);

        return kmr_ctl_text("it is enabled, so first run: %s; then %s",
                            kmr_ctl_transfer_stop_command(&resource),
                            proposal->action);
    }
    if (releases && !g_str_equal(primary, unfinished->node)) {
        return kmr_ctl_text("the guest runs on %s, so give it up; %s", primary,
                            proposal->action);
    }
    return NULL;
}

/*
 * Objects if an interrupted operation cannot be finished now. The case's
 * `action` follows, as it may name a way without the missing node or guest.
 */
static const char *doubt_finish(const struct kmr_ctl_proposal *proposal)
{
    const struct kmr_ctl_facts *facts = proposal->facts;
    const struct kmr_info_status *status = facts->status;
    const char *primary = proposal->vm->pair->primary.node;
    auto unfinished =
        kmr_ctl_unfinished_of(facts->config, status, proposal->vm->name);

    if (!status->present || !*unfinished.finish) {
        return NULL;
    }
    if (!status->quorate) {
        return NO_QUORUM;
    }
    /* `start` then needs no replicas; see kmr_ctl_create_lacks_replicas(). */
    if (unfinished.kind == KMR_CTL_UNFINISHED_CREATE &&
        proposal->vm->primitive &&
        (proposal->vm->wanted || proposal->vm->pair->generation > 0)) {
        KMR_CTL_OPERAND_SET(&unfinished, all_hosts, NULL);
    }
    KMR_INFO_EACH(node, facts->nodes) {
        if (finish_needs(facts, &unfinished, node->name) &&
            !kmr_info_contains(status->nodes, node->name)) {
            return kmr_ctl_text("%s is offline, so first start it; %s",
                                node->name, proposal->action);
        }
    }
    if (unfinished.kind == KMR_CTL_UNFINISHED_TRANSFER) {
        return doubt_transfer(proposal, &unfinished);
    }
    auto command = kmr_ctl_command_find(unfinished.command);
    bool is_started =
        proposal->vm->primitive && (proposal->vm->wanted || *primary);

    if (unfinished.kind & ENDS_NAME && is_started) {
        return kmr_ctl_text("it was started meanwhile, so first run: kemarictl "
                            "stop %s; then %s",
                            unfinished.vm, proposal->action);
    }
    if (command && (command->needs & KMR_CTL_NEEDS_GUEST) && !*primary) {
        return kmr_ctl_text(NO_GUEST "; %s", proposal->action);
    }
    /* Only the node on which it began has the new disk's data (attach.c). */
    if (g_str_equal(unfinished.command, "attach") &&
        needs_all_hosts(&unfinished) &&
        !g_str_equal(unfinished.node, primary)) {
        return kmr_ctl_text("the guest has moved to %s, so give it up unless "
                            "the guest has the device; %s",
                            primary, proposal->action);
    }
    return NULL;
}

/* Does what the runner does with a command's declaration (run/operation.h). */
static const char *doubt_runner(const struct kmr_ctl_facts *facts,
                                const struct kmr_ctl_vm_facts *vm,
                                const struct kmr_ctl_command *command)
{
    if (!command || !facts->status->present) {
        return NULL;
    }
    if (command->lock == KMR_CTL_LOCK_VM && !facts->status->quorate) {
        return NO_QUORUM;
    }
    if (command->lock == KMR_CTL_LOCK_VM && vm->operation) {
        auto unfinished = kmr_ctl_unfinished_of(facts->config, NULL, vm->name);

        /* Some commands finish an interrupted operation, or tolerate it. */
        if (unfinished.running ||
            (unfinished.kind & ~(command->finishes | command->tolerates))) {
            return await_operation(vm);
        }
    }
    if ((command->needs & KMR_CTL_NEEDS_GUEST) && !*vm->pair->primary.node) {
        return NO_GUEST;
    }
    return NULL;
}

/* ---- The commands ---- */

static const struct {
    const char *command;
    const char *name; /* of the declaration that the runner applies, or NULL */
    enum kmr_ctl_effect_kind effect; /* on the VM; or 0, see plan_effects() */
    const char *(*doubt)(const struct kmr_ctl_proposal *); /* or NULL */
    bool overrules; /* It is safe only if the absent nodes are off. */
} commands[] = {
    [KMR_CTL_ADVICE_START] = { .command = "kemarictl start {vm}",
                               .name = "start",
                               .effect = KMR_CTL_BOOT,
                               .doubt = doubt_start },
    [KMR_CTL_ADVICE_REBOOT] = { .command = "kemarictl reboot {vm}",
                                .name = "reboot",
                                .effect = KMR_CTL_RESTART },
    [KMR_CTL_ADVICE_RESET] = { .command = "kemarictl reset {vm}",
                               .effect = KMR_CTL_RESET },
    [KMR_CTL_ADVICE_FORCE_OFF] = { .command = "kemarictl stop {vm} --force",
                                   .effect = KMR_CTL_KILL },
    [KMR_CTL_ADVICE_REBALANCE] = { .command = "kemarictl rebalance",
                                   .doubt = doubt_rebalance },
    [KMR_CTL_ADVICE_UPGRADE] = { .command = "kemarictl upgrade {vm}",
                                 .doubt = doubt_upgrade },
    [KMR_CTL_ADVICE_PROTECT] = { .command = "kemarictl protect {vm}",
                                 .doubt = doubt_protect },
    [KMR_CTL_ADVICE_RESYNC] = { .command = "kemarictl resync {vm}",
                                .name = "resync" },
    [KMR_CTL_ADVICE_PROVISION] = { .command = "kemarictl provision {vm}",
                                   .name = "provision",
                                   .doubt = doubt_provision },
    [KMR_CTL_ADVICE_EDIT] = { .command = "kemarictl edit {vm}",
                              .name = "edit" },
    [KMR_CTL_ADVICE_FINISH] = { .command = "{command}", .doubt = doubt_finish },
    [KMR_CTL_ADVICE_DELETE_CONSTRAINT] = { .command =
                                               "pcs constraint delete {name}",
                                           .doubt = doubt_deletion },
    [KMR_CTL_ADVICE_DISCARD] = { .command = "kemarictl discard {vm}",
                                 .name = "discard",
                                 .doubt = doubt_discard },
    [KMR_CTL_ADVICE_FORCE_BOOT] = { .command = "kemarictl force-boot {vm}",
                                    .doubt = doubt_force_boot,
                                    .overrules = true },
    [KMR_CTL_ADVICE_FORCE_QUORUM] = { .command = "kemarictl force-quorum {vm}",
                                      .overrules = true },
    [KMR_CTL_ADVICE_CONFIRM_FENCING] = { .command =
                                             "pcs stonith confirm {name}",
                                         .overrules = true },
};

const char *kmr_ctl_advice_command(enum kmr_ctl_advice advice)
{
    return commands[advice].command;
}

/* ---- The guard ---- */

static void free_cluster(void *cluster)
{
    kmr_ctl_cluster_clear(cluster);
    g_free(cluster);
}

/*
 * Counts a forecast, and returns the snapshot for it. The scheduler needs the
 * CIB's large <status>, so that is fetched only here, and only if resources
 * depend on each other. With the plain snapshot, the guard applies only its
 * other rules.
 */
static const struct kmr_ctl_cluster *begin_forecast(struct kmr_ctl_facts *facts)
{
    if (!kmr_ctl_schedule_is_entangled(facts->config) ||
        facts->forecasts++ >= FORECASTS_MAX) {
        return facts->cluster;
    }
    if (!facts->whole) {
        facts->whole =
            kmr_ctl_keep(g_new0(struct kmr_ctl_cluster, 1), free_cluster);
        facts->whole->timeout_ms = facts->cluster->timeout_ms;
        kmr_ctl_cluster_share(facts->whole, facts->cluster);
        QUIETLY(kmr_ctl_cluster_load(facts->whole, KMR_CTL_CLUSTER_CIB));
    }
    return facts->whole;
}

/* Of each line "CAUSE; ADVICE", this drops the advice, which is not judged. */
static const char *causes_of(const char *refusal)
{
    g_auto(GStrv) lines = g_strsplit(refusal, "\n", -1);
    const char **causes = NULL;

    KMR_INFO_EACH(line, lines) {
        line[strcspn(line, ";")] = '\0';
        KMR_CTL_APPEND(causes, g_strchug(line));
    }
    return kmr_ctl_facts_join(causes, "; ");
}

/*
 * Gives an obstacle to each host that lacks something for the boot. A hasty
 * guard asks no node for its files, but the surveys have the answer. A lack of
 * the kind "multipath" is a risk, and does not prevent a boot.
 */
static void mark_lacking_hosts(const struct kmr_ctl_facts *facts,
                               const struct kmr_ctl_boot *boot)
{
    KMR_INFO_EACH(host, boot->hosts) {
        auto node = kmr_ctl_facts_node(facts, host->node);

        KMR_INFO_EACH(lack, node->survey.lacks) {
            if (!host->obstacle && !g_str_equal(lack->kind, "multipath") &&
                g_str_equal(lack->resource, boot->effect->vm)) {
                host->obstacle = kmr_ctl_text("it lacks %s", lack->name);
            }
        }
    }
}

static void plan_effects(const struct kmr_ctl_proposal *proposal,
                         struct kmr_ctl_plan *plan)
{
    const struct kmr_ctl_vm_facts *vm = proposal->vm;
    enum kmr_ctl_advice advice = proposal->advice;
    const char *at = proposal->at;

    if (commands[advice].effect) {
        KMR_CTL_PLAN(plan, commands[advice].effect, .vm = vm->name);
    } else if (advice == KMR_CTL_ADVICE_DISCARD) {
        KMR_CTL_PLAN(plan, KMR_CTL_GIVE_UP, .vm = vm->name, .node = at);
    } else if (advice == KMR_CTL_ADVICE_FORCE_BOOT && *at && vm->down) {
        KMR_CTL_PLAN(plan, KMR_CTL_BOOT, .vm = vm->name, .node = at);
    } else if (advice == KMR_CTL_ADVICE_UPGRADE && vm->pair->primary.outdated) {
        KMR_CTL_PLAN(plan, KMR_CTL_MOVE, .vm = vm->name);
    } else if (advice == KMR_CTL_ADVICE_DELETE_CONSTRAINT) {
        KMR_CTL_PLAN(plan, KMR_CTL_CONFIGURE, .edit = delete_constraint,
                     .data = proposal->constraint);
        KMR_CTL_PLAN(plan, KMR_CTL_BOOT, .vm = vm->name);
    }
}

static bool guard_accepts(const struct kmr_ctl_proposal *proposal,
                          const struct kmr_ctl_plan *plan,
                          const char **ret_objection)
{
    struct kmr_ctl_facts *facts = proposal->facts;
    bool needs_forecast =
        !proposal->is_idle &&
        kmr_ctl_plan_find(plan, KMR_CTL_BOOT | KMR_CTL_RESTART | KMR_CTL_KILL,
                          NULL);
    struct kmr_ctl_evidence evidence = {
        .cluster = needs_forecast ? begin_forecast(facts) : facts->cluster,
        .plan = plan,
        .hasty = true,
    };

    if (QUIETLY(kmr_ctl_evidence_gather(&evidence)) != 0) {
        return false;
    }
    /*
     * `unscheduled` means that the scheduler has no answer. Only it can tell
     * whether deleting a constraint helps. Other commands are judged without
     * it.
     */
    if (evidence.unscheduled &&
        proposal->advice == KMR_CTL_ADVICE_DELETE_CONSTRAINT) {
        *ret_objection = "see the scores with: crm_simulate -Ls";
        return false;
    }
    evidence.unscheduled = NULL;
    KMR_INFO_EACH(boot, evidence.boots) {
        mark_lacking_hosts(facts, boot);
    }
    KMR_INFO_EACH(remark, kmr_ctl_judge(&evidence).remarks) {
        /*
         * An `option` is the consent to a loss. That may be the purpose of a
         * command, but not its side effect.
         */
        bool loses =
            remark->option && !kmr_ctl_plan_find(plan, KMR_CTL_GIVE_UP, NULL);

        if (remark->err || loses) {
            *ret_objection = causes_of(remark->text);
            return false;
        }
    }
    return true;
}

bool kmr_ctl_advice_judge(const struct kmr_ctl_proposal *proposal,
                          const char **ret_objection)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan plan = {};
    const struct kmr_ctl_facts *facts = proposal->facts;
    auto command = &commands[proposal->advice];

    /* Nothing is known against a command for a VM that is only defined. */
    if (!proposal->vm && (proposal->advice == KMR_CTL_ADVICE_PROVISION ||
                          proposal->advice == KMR_CTL_ADVICE_PROTECT)) {
        return true;
    }
    const char *doubt = command->doubt ? command->doubt(proposal) : NULL;

    if (!doubt) {
        doubt = doubt_runner(facts, proposal->vm,
                             kmr_ctl_command_find(command->name));
    }
    if (!doubt &&
        (command->effect & (KMR_CTL_BOOT | KMR_CTL_RESTART | KMR_CTL_KILL))) {
        doubt = doubt_managed(facts, proposal->vm);
    }
    /*
     * Without quorum, the missing nodes may still run the guest. So the command
     * is only part of an objection, which no program takes for one to run.
     */
    if (!doubt && command->overrules && !facts->status->quorate) {
        doubt = kmr_ctl_text(
            "this node cannot tell whether the missing nodes are off, "
            "so look there first; only if they are off, run%s%s: %s",
            *proposal->at ? " on " : "", proposal->at, proposal->command);
    }
    if (doubt) {
        *ret_objection = doubt;
        return false;
    }
    plan_effects(proposal, &plan);
    /* Without the CIB, the guard knows no hosts. */
    return !plan.effects || !facts->config ||
           guard_accepts(proposal, &plan, ret_objection);
}

/* Only force-boot is judged. Each other choice says what it overwrites. */
void kmr_ctl_advice_judge_choices(struct kmr_ctl_facts *facts,
                                  const struct kmr_ctl_vm_facts *vm)
{
    KMR_INFO_EACH(replica, vm->pair->replicated_disks.replicas) {
        const char **advised = NULL;

        KMR_INFO_EACH(choice, replica->choices) {
            const struct kmr_ctl_proposal proposal = {
                .facts = facts,
                .advice = KMR_CTL_ADVICE_FORCE_BOOT,
                .vm = vm,
                .at = replica->node,
                .command = choice,
                .is_idle = true,
            };
            const char *ignored;

            if (!strstr(choice, "kemarictl force-boot") ||
                kmr_ctl_advice_judge(&proposal, &ignored)) {
                KMR_CTL_APPEND(advised, choice);
            }
        }
        replica->choices = advised;
    }
}

const char *kmr_ctl_advice_find_constraint(struct kmr_ctl_facts *facts,
                                           const struct kmr_ctl_vm_facts *vm,
                                           const char **ret_awaited)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan plan = {};
    struct kmr_ctl_evidence evidence = { .cluster = begin_forecast(facts),
                                         .plan = &plan,
                                         .hasty = true };

    KMR_CTL_PLAN(&plan, KMR_CTL_BOOT, .vm = vm->name);
    if (QUIETLY(kmr_ctl_evidence_gather(&evidence)) != 0 || !evidence.boots) {
        return NULL;
    }
    *ret_awaited = evidence.boots[0]->awaited;
    return evidence.boots[0]->constraint;
}
