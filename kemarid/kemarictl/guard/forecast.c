/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Applies a plan to a copy of the CIB, and compares the scheduler's answers
 * with and without the plan. A fate (schedule.h) is what becomes of one
 * primitive. An upset (evidence.h) is a fate that harms a resource which the
 * plan does not name. See forecast.h.
 */
#include "kemarictl/guard/forecast.h"

#include "hypervisor/xmltree.h"
#include "kemarictl/guard/boot_hosts.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/task.h"

/* These effects can change where Pacemaker runs other resources. */
#define SCHEDULED \
    (KMR_CTL_BOOT | KMR_CTL_STOPS | KMR_CTL_RESTART | KMR_CTL_MOVE)

/* One state of the cluster during the plan, or after it. */
struct stage {
    xmlNode *cib;
    struct kmr_ctl_fate **fates; /* NULL until the scheduler is asked */
    xmlNode *settled;            /* the CIB after Pacemaker has acted */
};

/* Returns the ID of the VM's primitive, or "". */
static const char *id_in(const xmlNode *cib, const char *vm)
{
    return kmr_ctl_xml_str(
        kmr_ctl_vm_resource_primitive(kmr_xml_child(cib, "configuration"), vm),
        "@id");
}

/* ---- The plan in the CIB ---- */

/* Returns true if the plan sends the guest to its standby. */
static bool leaves(const struct kmr_ctl_plan *plan,
                   const struct kmr_info_pair *pair)
{
    const struct kmr_ctl_effect *drain =
        kmr_ctl_plan_find(plan, KMR_CTL_DRAIN, NULL);

    return *pair->standby.node &&
           (kmr_ctl_plan_find(plan, KMR_CTL_MOVE, pair->name) ||
            (drain && g_str_equal(drain->node, pair->primary.node)));
}

static kmr_err apply_effect(xmlNode *cib, const struct kmr_ctl_effect *effect)
{
    xmlNode *config = kmr_xml_child(cib, "configuration");

    /* For a DEFINE, `replaces` names a VM, and not a primitive. */
    if (effect->replaces && effect->kind != KMR_CTL_DEFINE) {
        kmr_ctl_schedule_forget(cib, effect->replaces);
    }
    if (effect->kind == KMR_CTL_DRAIN) {
        kmr_ctl_schedule_set_standby(cib, effect->node);
    }
    if ((effect->kind & KMR_CTL_STOPS) && *id_in(cib, effect->vm)) {
        return kmr_ctl_vm_resource_enable(config, effect->vm, false);
    }
    return effect->edit ? effect->edit(config, effect->data) : 0;
}

/* Applies all effects but the boots. */
static kmr_err apply_changes(const struct kmr_ctl_evidence *evidence,
                             xmlNode *cib)
{
    kmr_ctl_schedule_follow(cib, evidence->cluster->status);
    KMR_INFO_EACH(pair, evidence->cluster->status->pairs) {
        if (leaves(evidence->plan, pair)) {
            kmr_ctl_schedule_set_running(cib,
                                         kmr_ctl_pair_status_resource(pair),
                                         pair->standby.node, "");
        }
    }
    KMR_INFO_EACH(effect, evidence->plan->effects) {
        TRY(apply_effect(cib, effect));
    }
    return 0;
}

/*
 * Enables the resource of each BOOT, and clears its failures and its scores.
 * Pacemaker does not notice a RESTART, so that resource stays as it is.
 */
static kmr_err enable_boots(const struct kmr_ctl_evidence *evidence,
                            xmlNode *cib)
{
    xmlNode *config = kmr_xml_child(cib, "configuration");

    KMR_INFO_EACH(boot, evidence->boots) {
        const char *vm = boot->effect->vm;
        const char *runs_on = boot->effect->live ? boot->effect->node : NULL;

        if (boot->effect->kind == KMR_CTL_BOOT) {
            TRY(kmr_ctl_vm_resource_create(config, vm));
            TRY(kmr_ctl_vm_resource_enable(config, vm, true));
            kmr_ctl_schedule_forget(cib, id_in(cib, vm));
            kmr_ctl_schedule_set_running(cib, id_in(cib, vm),
                                         runs_on ? runs_on : "", "");
        }
    }
    return 0;
}

/* ---- The comparison ---- */

/*
 * Fills in `fates` and `settled` of `stage`, unless it has them. Returns false,
 * and notes why, if the scheduler gives no answer.
 */
static bool ask(struct kmr_ctl_evidence *evidence, struct stage *stage)
{
    char *error = NULL;

    if (stage->fates) {
        return true;
    }
    stage->settled = stage->cib;
    if (CATCH(&error,
              kmr_ctl_schedule_settle(&stage->settled, &stage->fates))) {
        evidence->unscheduled = kmr_ctl_keep(error, g_free);
    }
    return !error;
}

static const struct kmr_info_pair *pair_of(
    const struct kmr_ctl_evidence *evidence, const char *id)
{
    KMR_INFO_EACH(pair, evidence->cluster->status->pairs) {
        if (g_str_equal(kmr_ctl_pair_status_resource(pair), id)) {
            return pair;
        }
    }
    return NULL;
}

/* Returns true if the plan itself ends, boots or replaces the primitive. */
static bool is_planned(const struct kmr_ctl_evidence *evidence, const char *id)
{
    KMR_INFO_EACH(effect, evidence->plan->effects) {
        bool acts = effect->live || (effect->kind & SCHEDULED & ~KMR_CTL_MOVE);

        if (g_strcmp0(effect->replaces, id) == 0 ||
            (acts && effect->vm &&
             g_str_equal(id_in(evidence->cluster->cib, effect->vm), id))) {
            return true;
        }
    }
    return false;
}

static bool has_live_effect(const struct kmr_ctl_plan *plan)
{
    KMR_INFO_EACH(effect, plan->effects) {
        if (effect->live) {
            return true;
        }
    }
    return false;
}

/* Returns true if a bystander that runs on `from` stops, moves or restarts. */
static bool is_upset(const struct kmr_ctl_evidence *evidence,
                     const struct kmr_ctl_fate *fate, const char *from)
{
    /* In a live change, a placeholder spares the dependents their restart. */
    return *from && !is_planned(evidence, fate->id) &&
           (!g_str_equal(fate->to, from) ||
            (fate->restarts && !has_live_effect(evidence->plan)));
}

static unsigned count_lost(struct kmr_ctl_fate **fates)
{
    unsigned count = 0;

    KMR_INFO_EACH(fate, fates) {
        count += fate->is_guest && !kmr_ctl_schedule_survives(fate);
    }
    return count;
}

/*
 * Pacemaker can move a guest only to its standby. So a colocation that would
 * stop a guest can often be met once that standby is on another node.
 */
static const char *find_better_standby(const struct kmr_ctl_evidence *evidence,
                                       const struct stage *stage,
                                       const struct kmr_info_pair *pair)
{
    const char *id = kmr_ctl_pair_status_resource(pair);

    /* Try each other node on which Pacemaker knows the resource. */
    KMR_XML_EACH(idle, stage->cib,
                 "status/node_state[.//lrm_resource/@id='%s']/@uname"
                 "[.!='%s' and .!='%s']",
                 id, pair->primary.node, pair->standby.node) {
        const char *node = kmr_ctl_xml_str(idle, ".");
        xmlNode *cib = kmr_ctl_schedule_copy(stage->cib);
        struct kmr_ctl_fate **fates = NULL;

        if (leaves(evidence->plan, pair)) {
            kmr_ctl_schedule_set_running(cib, id, node, "");
        } else {
            kmr_ctl_schedule_set_running(cib, id, pair->primary.node, node);
        }
        if (QUIETLY(kmr_ctl_schedule_get(cib, &fates)) == 0 &&
            kmr_ctl_schedule_survives(kmr_ctl_schedule_fate(fates, id)) &&
            count_lost(fates) < count_lost(stage->fates)) {
            return node;
        }
    }
    return NULL;
}

/* Sets the `constraint` of `upset`, and its `standby_node` if one helps. */
static void find_cause(const struct kmr_ctl_evidence *evidence,
                       const struct stage *stage, struct kmr_ctl_upset *upset)
{
    upset->constraint = kmr_ctl_schedule_blame(stage->cib, upset->fate->id,
                                               kmr_ctl_schedule_survives);
    if (upset->constraint && upset->pair && !evidence->hasty &&
        kmr_ctl_pair_status_is(upset->pair, "protected") &&
        !kmr_ctl_plan_find(evidence->plan, KMR_CTL_STOPS, NULL)) {
        upset->standby_node = find_better_standby(evidence, stage, upset->pair);
    }
}

/* Returns true if an earlier stage has stopped it, or found the same move. */
static bool is_known(const struct kmr_ctl_evidence *evidence,
                     const struct kmr_ctl_fate *fate)
{
    KMR_INFO_EACH(upset, evidence->upsets) {
        if (g_str_equal(upset->fate->id, fate->id) &&
            (!kmr_ctl_schedule_survives(upset->fate) ||
             g_str_equal(upset->fate->to, fate->to))) {
            return true;
        }
    }
    return false;
}

/*
 * Returns true if the plan is the cause of `fate`. `anyway` is the cluster
 * without the plan. The scheduler is asked about that only on demand.
 */
static bool is_caused(struct kmr_ctl_evidence *evidence, struct stage *anyway,
                      const struct kmr_ctl_fate *fate)
{
    if (evidence->counts_all) {
        return true;
    }
    if (!ask(evidence, anyway)) {
        return false;
    }
    auto usual = kmr_ctl_schedule_fate(anyway->fates, fate->id);

    /* A resource that would stop anyway counts only if the plan moves it. */
    if (!*usual->to) {
        return kmr_ctl_schedule_survives(fate);
    }
    return !g_str_equal(usual->to, fate->to) ||
           usual->restarts != fate->restarts;
}

/* Appends the upsets that `stage` has because of the plan to `evidence`. */
static void find_upsets(struct kmr_ctl_evidence *evidence, struct stage *stage,
                        struct stage *anyway)
{
    if (!ask(evidence, stage)) {
        return;
    }
    KMR_INFO_EACH(fate, stage->fates) {
        struct kmr_ctl_upset upset = { .fate = fate,
                                       .pair = pair_of(evidence, fate->id) };
        /* kemarid knows better than Pacemaker where its guests run. */
        const char *from = upset.pair ? upset.pair->primary.node : fate->from;

        if (!is_upset(evidence, fate, from) || is_known(evidence, fate) ||
            !is_caused(evidence, anyway, fate)) {
            continue;
        }
        if (!*fate->to || (fate->restarts && fate->is_guest)) {
            find_cause(evidence, stage, &upset);
        }
        KMR_CTL_APPEND_COPY(evidence->upsets, upset);
    }
}

/*
 * kemarid does not know that a host lacks a file, so Pacemaker may try that one
 * first. Returns that host if other resources would have to give way for it.
 */
static const struct kmr_ctl_boot_host *find_decoy(
    const struct kmr_ctl_evidence *evidence, const struct kmr_ctl_boot *boot,
    const xmlNode *cib, struct stage *anyway)
{
    const char *vm = boot->effect->vm, *id = id_in(cib, vm);
    const char **tried = NULL;
    bool has_decoys = false;

    KMR_INFO_EACH(host, boot->hosts) {
        if (!host->obstacle || host->fails_late) {
            KMR_CTL_APPEND(tried, host->node);
        }
        has_decoys |= host->fails_late;
    }
    if (!has_decoys) {
        return NULL;
    }
    /* The upsets of this attempt must not get into the real evidence. */
    struct kmr_ctl_evidence trial = { .cluster = evidence->cluster,
                                      .plan = evidence->plan,
                                      .hasty = true };
    struct stage attempt = { .cib = kmr_ctl_schedule_copy(cib) };

    kmr_ctl_schedule_set_bootable(attempt.cib, id, tried,
                                  kmr_ctl_evidence_pair(evidence, vm)->owner);
    find_upsets(&trial, &attempt, anyway);
    auto host = KMR_INFO_FIND(boot->hosts, node,
                              kmr_ctl_schedule_fate(attempt.fates, id)->to);

    return trial.upsets && host && host->fails_late ? host : NULL;
}

/* Takes `stage` to the moment at which the boots are enabled. */
static kmr_err prepare_boots(struct kmr_ctl_evidence *evidence,
                             struct stage *stage, struct stage *anyway)
{
    /* What a stop takes along is down until the boot, maybe for hours. */
    if (kmr_ctl_plan_find(evidence->plan, KMR_CTL_STOPS, NULL)) {
        find_upsets(evidence, stage, anyway);
        *stage = (struct stage){ .cib = stage->settled };
    }
    TRY(enable_boots(evidence, stage->cib));
    KMR_INFO_EACH(boot, evidence->boots) {
        const char *vm = boot->effect->vm;

        boot->decoy = find_decoy(evidence, boot, stage->cib, anyway);
        kmr_ctl_schedule_set_bootable(
            stage->cib, id_in(stage->cib, vm), kmr_ctl_boot_hosts_able(boot),
            kmr_ctl_evidence_pair(evidence, vm)->owner);
    }
    return 0;
}

static const char *describe_awaited(const struct kmr_ctl_evidence *evidence,
                                    const xmlNode *primitive)
{
    const char *id = kmr_ctl_cib_prop(primitive, "id");
    const struct kmr_info_pair *pair = pair_of(evidence, id);

    if (pair) {
        return kmr_ctl_text("it waits for %s; see: kemarictl status %s",
                            pair->name, pair->name);
    }
    if (!kmr_ctl_cib_is_stopped(kmr_ctl_cib_meta(primitive, "target-role"))) {
        return kmr_ctl_text("it waits for %s; see why with: pcs status", id);
    }
    const char *disabled = kmr_ctl_xml_str(
        primitive,
        "ancestor-or-self::*[meta_attributes/nvpair/@name='target-role'][1]"
        "/@id");

    return kmr_ctl_text("it waits for %s; run: pcs resource enable %s", id,
                        *disabled ? disabled : id);
}

/*
 * Describes the ticket or the stopped resource for which the constraint of
 * `boot` waits, or returns NULL. Without such a constraint, the guest would
 * boot without its storage, or while it runs at another site. So this text
 * replaces the advice to delete it.
 */
static const char *find_awaited(const struct kmr_ctl_evidence *evidence,
                                const struct stage *stage,
                                const struct kmr_ctl_boot *boot)
{
    const xmlNode *config = kmr_xml_child(stage->cib, "configuration");
    const xmlNode *constraint =
        kmr_xml_findf(config, "constraints/*[@id='%s']", boot->constraint);

    if (kmr_xml_is(constraint, "rsc_ticket")) {
        return kmr_ctl_text("it waits for the ticket %s, which another site "
                            "may have",
                            kmr_ctl_cib_prop(constraint, "ticket"));
    }
    /* These are the resources that an order or a positive colocation names. */
    KMR_XML_EACH(name, constraint,
                 "self::*[not(starts-with(@score, '-'))]/@*[name()='first' or "
                 "name()='with-rsc'] | self::*[not(starts-with(@score, '-'))]"
                 "[not(self::rsc_location)]/*/resource_ref/@id") {
        KMR_XML_EACH(primitive, config,
                     "resources//primitive[ancestor-or-self::*/@id='%s']",
                     kmr_ctl_xml_str(name, ".")) {
            auto fate =
                kmr_ctl_schedule_fate(stage->fates,
                                      kmr_ctl_cib_prop(primitive, "id"));

            if (fate != boot->fate && !kmr_ctl_schedule_runs(fate)) {
                return describe_awaited(evidence, primitive);
            }
        }
    }
    return NULL;
}

/* Sets the `fate` of each boot, and the constraint that prevents it. */
static void find_boots(struct kmr_ctl_evidence *evidence,
                       const struct stage *stage)
{
    KMR_INFO_EACH(boot, evidence->boots) {
        const char *id = id_in(stage->cib, boot->effect->vm);

        boot->fate = kmr_ctl_schedule_fate(stage->fates, id);
        if (!kmr_ctl_schedule_runs(boot->fate) &&
            kmr_ctl_boot_hosts_able(boot)) {
            boot->constraint =
                kmr_ctl_schedule_blame(stage->cib, id, kmr_ctl_schedule_runs);
        }
        if (boot->constraint) {
            boot->awaited = find_awaited(evidence, stage, boot);
        }
    }
}

/*
 * An heir (plan.h) takes over a running guest, which ends if the heir gets no
 * node. find_upsets() skips it, because a new primitive ran nowhere before.
 */
static void find_homeless_heirs(struct kmr_ctl_evidence *evidence,
                                const struct stage *stage)
{
    KMR_INFO_EACH(effect, evidence->plan->effects) {
        if (!effect->heir) {
            continue;
        }
        struct kmr_ctl_upset upset = {
            .fate = kmr_ctl_schedule_fate(stage->fates, effect->heir),
        };

        if (!*upset.fate->to) {
            KMR_CTL_APPEND_COPY(evidence->upsets, upset);
        }
    }
}

static bool needs_scheduler(const struct kmr_ctl_evidence *evidence)
{
    const xmlNode *config = evidence->cluster->config;
    /* In an unknown configuration, any resource may depend on another. */
    bool entangled = !config || kmr_ctl_schedule_is_entangled(config);

    KMR_INFO_EACH(effect, evidence->plan->effects) {
        if (!effect->urgent && (effect->edit || effect->kind == KMR_CTL_DRAIN ||
                                (entangled && (effect->kind & SCHEDULED)))) {
            return true;
        }
    }
    return entangled && evidence->counts_all;
}

/* Returns a copy of the CIB as it is going to be even without the plan. */
static xmlNode *look_ahead(const struct kmr_ctl_evidence *evidence)
{
    const struct kmr_ctl_plan *plan = evidence->plan;
    const struct kmr_info_status *status = evidence->cluster->status;
    xmlNode *cib = kmr_ctl_schedule_copy(evidence->cluster->cib);
    g_autoptr(GString) unused = g_string_new(NULL);

    /* The resource agent completes the constraints within a minute. */
    kmr_ctl_constraints_complete(kmr_xml_child(cib, "configuration"), unused);
    /* A guest that waits for room or for another one boots when it can. */
    KMR_INFO_EACH(pair, status->pairs) {
        if (!*pair->primary.node) {
            kmr_ctl_schedule_set_bootable(
                cib, kmr_ctl_pair_status_resource(pair),
                kmr_ctl_boot_hosts_with_data(status, pair), pair->owner);
        }
    }
    /* A maintenance only postpones what a move or a stop does to others. */
    if (kmr_ctl_plan_find(plan, KMR_CTL_MOVE | KMR_CTL_STOPS, NULL) &&
        !has_live_effect(plan)) {
        kmr_ctl_schedule_end_maintenance(cib);
    }
    return cib;
}

kmr_err kmr_ctl_forecast(struct kmr_ctl_evidence *evidence)
{
    const struct kmr_ctl_cluster *cluster = evidence->cluster;
    char *error = NULL;

    if (!needs_scheduler(evidence)) {
        return 0;
    }
    if (CATCH(&error, kmr_ctl_cluster_require(cluster, KMR_CTL_CLUSTER_CIB))) {
        evidence->unscheduled = kmr_ctl_keep(error, g_free);
        return 0;
    }
    if (!kmr_xml_child(cluster->cib, "status")) {
        evidence->unscheduled = "the CIB's status is unknown";
        return 0;
    }
    struct stage anyway = { .cib = look_ahead(evidence) };
    struct stage stage = { .cib = kmr_ctl_schedule_copy(anyway.cib) };

    kmr_ctl_schedule_follow(anyway.cib, cluster->status);
    TRY(apply_changes(evidence, stage.cib));
    if (evidence->boots &&
        kmr_ctl_plan_find(evidence->plan, KMR_CTL_BOOT, NULL)) {
        TRY(prepare_boots(evidence, &stage, &anyway));
    }
    find_upsets(evidence, &stage, &anyway);
    if (!evidence->unscheduled) {
        find_boots(evidence, &stage);
        find_homeless_heirs(evidence, &stage);
    }
    return 0;
}
