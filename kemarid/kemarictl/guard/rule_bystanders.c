/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The rule that a plan stops no other resource, and reboots no other guest.
 * What only moves, or has to leave a drained node, is named in the preview.
 */
#include <errno.h>

#include "kemarictl/guard/judge.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/pair_status.h"

static const char *name_of(const struct kmr_ctl_upset *upset)
{
    return upset->pair ? upset->pair->name : upset->fate->id;
}

/* Returns true if the plan itself moves the guest. */
static bool is_moved(const struct kmr_ctl_evidence *evidence,
                     const struct kmr_ctl_upset *upset)
{
    return upset->pair &&
           kmr_ctl_plan_find(evidence->plan, KMR_CTL_MOVE, upset->pair->name);
}

/* Returns true if the upset refuses the plan, as a stop or a reboot does. */
static bool is_victim(const struct kmr_ctl_evidence *evidence,
                      const struct kmr_ctl_upset *upset)
{
    const struct kmr_ctl_fate *fate = upset->fate;
    const struct kmr_ctl_effect *drain =
        kmr_ctl_plan_find(evidence->plan, KMR_CTL_DRAIN, NULL);

    /* A drain is meant to clear its node of what Kemari does not manage. */
    if (drain && !upset->pair && g_str_equal(fate->from, drain->node)) {
        return false;
    }
    /*
     * Unless a constraint forbids a planned move, kemarid knows better than the
     * scheduler whether the standby's node can run the guest.
     */
    if (!drain && !upset->constraint && is_moved(evidence, upset)) {
        return false;
    }
    return !*fate->to || (fate->restarts && fate->is_guest);
}

/* Returns the VM that `constraint` makes another one follow, or NULL. */
static const char *find_leader(const struct kmr_ctl_cluster *cluster,
                               const char *constraint)
{
    const char *id =
        kmr_ctl_xml_str(cluster->config,
                        "//clone[@id=//" KMR_CTL_CIB_COLOCATION
                        "[@id='%s']/@with-rsc]/" KMR_CTL_CIB_VM "/@id",
                        constraint);

    KMR_INFO_EACH(pair, cluster->status->pairs) {
        if (g_str_equal(kmr_ctl_pair_status_resource(pair), id)) {
            return pair->name;
        }
    }
    return NULL;
}

static const char *advise(const struct kmr_ctl_evidence *evidence,
                          const struct kmr_ctl_upset *upset)
{
    const char *leader = find_leader(evidence->cluster, upset->constraint);

    if (upset->standby_node) {
        return kmr_ctl_text("its standby belongs on %s, so first run: "
                            "kemarictl rebalance",
                            upset->standby_node);
    }
    if (leader && is_moved(evidence, upset) &&
        !kmr_ctl_plan_find(evidence->plan, KMR_CTL_DRAIN, NULL)) {
        return kmr_ctl_text("to move both, run: kemarictl handover %s", leader);
    }
    return kmr_ctl_text("to lift that, run: pcs constraint delete %s",
                        upset->constraint);
}

static const char *describe_victim(const struct kmr_ctl_evidence *evidence,
                                   const struct kmr_ctl_upset *upset)
{
    if (!upset->constraint) {
        return kmr_ctl_text("%s would be stopped by Pacemaker; check its "
                            "group, its utilization and its failures with: "
                            "pcs status --full",
                            name_of(upset));
    }
    return kmr_ctl_text("%s would be stopped by Pacemaker, because of the "
                        "constraint %s; %s",
                        name_of(upset), upset->constraint,
                        advise(evidence, upset));
}

/* Returns the first line of a refusal. */
static const char *head_of(const struct kmr_ctl_evidence *evidence)
{
    const struct kmr_ctl_plan *plan = evidence->plan;
    auto drain = kmr_ctl_plan_find(plan, KMR_CTL_DRAIN, NULL);
    auto move = kmr_ctl_plan_find(plan, KMR_CTL_MOVE, NULL);
    auto stop = kmr_ctl_plan_find(plan, KMR_CTL_STOPS, NULL);

    if (drain) {
        return kmr_ctl_text("%s cannot be drained now:", drain->node);
    }
    if (move) {
        return kmr_ctl_text("%s cannot move now:", move->vm);
    }
    if (!stop) {
        return "this would stop other resources:";
    }
    const xmlNode *primitive =
        kmr_ctl_vm_resource_primitive(evidence->cluster->config, stop->vm);

    return kmr_ctl_text("other resources depend on %s; to stop them too, run: "
                        "pcs resource disable %s --wait",
                        stop->vm, kmr_ctl_xml_str(primitive, "@id"));
}

static const char *describe_change(const struct kmr_ctl_upset *upset)
{
    const struct kmr_ctl_fate *fate = upset->fate;

    if (!*fate->to) {
        return kmr_ctl_text("Pacemaker stops %s on %s.", name_of(upset),
                            fate->from);
    }
    return kmr_ctl_text(fate->restarts ? "Pacemaker restarts %s on %s."
                                       : "Pacemaker moves %s to %s.",
                        name_of(upset), fate->to);
}

/*
 * Judges a plan for which the scheduler has no answer. A handover may be the
 * way out of a broken node, and a stop that of a broken guest. So these only
 * get a note, and any other plan is refused.
 */
static void judge_blindly(const struct kmr_ctl_evidence *evidence,
                          struct kmr_ctl_ruling *ruling)
{
    const struct kmr_ctl_plan *plan = evidence->plan;
    auto effect = kmr_ctl_plan_find(plan, KMR_CTL_MOVE | KMR_CTL_STOPS, NULL);

    if (effect &&
        !kmr_ctl_plan_find(plan, KMR_CTL_DRAIN | KMR_CTL_BOOT, NULL)) {
        KMR_CTL_REMARK(ruling, .text = kmr_ctl_text(
                                   "The constraints of %s are not checked: %s",
                                   effect->vm, evidence->unscheduled));
        return;
    }
    KMR_CTL_REMARK(ruling, .err = -EIO,
                   .text = kmr_ctl_text("cannot tell what Pacemaker would do: "
                                        "%s; see: crm_verify -LV",
                                        evidence->unscheduled));
}

void kmr_ctl_rule_bystanders(const struct kmr_ctl_evidence *evidence,
                             struct kmr_ctl_ruling *ruling)
{
    const char *victims = "";

    if (evidence->unscheduled) {
        judge_blindly(evidence, ruling);
        return;
    }
    KMR_INFO_EACH(upset, evidence->upsets) {
        /* A fence device works wherever its monitor runs. */
        bool matters = !upset->fate->is_fence_device || !*upset->fate->to;

        if (is_victim(evidence, upset)) {
            victims = kmr_ctl_text("%s\n%s", victims,
                                   describe_victim(evidence, upset));
        } else if (matters && !is_moved(evidence, upset)) {
            KMR_CTL_REMARK(ruling, .text = describe_change(upset));
        }
    }
    if (*victims) {
        KMR_CTL_REMARK(ruling, .err = -EBUSY,
                       .text =
                           kmr_ctl_text("%s%s", head_of(evidence), victims));
    }
}
