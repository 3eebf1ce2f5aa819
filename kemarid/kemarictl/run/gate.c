/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Lets a step pass only while the guard approves of it; see gate.h. The cluster
 * may change while a command runs. So the guard judges the whole plan again
 * before the first step, and each harmful effect before it begins.
 *
 * A step is a call that is about to change something. It names the `kinds` of
 * effect that would cover it, and its `subject`: a VM, a node, a path, or NULL.
 */
#include "kemarictl/run/gate.h"

#include <errno.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/guard/cib_change.h"
#include "kemarictl/run/approval.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib.h"

#define BAN_ID "kemari-delete-%s"

/* These are judged again before they begin, even in the middle of a plan. */
#define HARMS                                                         \
    (KMR_CTL_STOPS | KMR_CTL_RESTART | KMR_CTL_MOVE | KMR_CTL_DRAIN | \
     KMR_CTL_LOSES)

/* A process runs one operation at a time. */
static struct gate {
    struct kmr_ctl_operation *op;
    const struct kmr_ctl_plan *plan; /* the approved one */
    const char *banned; /* the VM that has the constraint BAN_ID, or NULL */
    bool found_ban;     /* It was there before the last change of it. */
    bool has_begun;     /* The whole plan has passed its last review. */
    bool is_undoing;
} gate;

/* ---- The ban ---- */

enum ban { LIFT, IMPOSE };

/* The ban is a constraint that keeps `vm` from booting anywhere. */
static kmr_err set_ban(xmlNode *config, const char *vm, enum ban ban)
{
    const xmlNode *resource =
        kmr_xml_find(kmr_ctl_vm_resource_primitive(config, vm),
                     "ancestor-or-self::*[parent::resources]");
    xmlNode *constraints = kmr_xml_child(config, "constraints");
    xmlNode *former = kmr_xml_findf(constraints, "*[@id='" BAN_ID "']", vm);

    gate.found_ban = former != NULL;
    kmr_xml_drop(former);
    if (ban == IMPOSE && resource) {
        kmr_ctl_cib_put(constraints,
                        "<rsc_location id='" BAN_ID "' rsc='%s'>"
                        "<rule id='" BAN_ID "-rule' score='-INFINITY'>"
                        "<expression id='" BAN_ID "-expression' "
                        "attribute='#uname' operation='defined'/>"
                        "</rule></rsc_location>",
                        vm, kmr_ctl_xml_str(resource, "@id"), vm, vm);
    }
    return 0;
}

static kmr_err commit_ban(const char *vm, enum ban ban)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    gate.banned = ban == IMPOSE ? g_intern_string(vm) : NULL;
    return KMR_CTL_CLUSTER_CHANGE(&cluster, set_ban, vm, ban);
}

/*
 * Judges a deletion of images. The VM's lock does not keep pcs from booting it.
 * But once the ban is in the CIB, a VM that is found stopped stays so.
 */
static kmr_err review_under_ban(const struct kmr_ctl_plan *step, const char *vm)
{
    TRY(commit_ban(vm, IMPOSE));
    int err = kmr_ctl_approval_review(gate.op, step);

    /* An earlier ban stays, because some of the images may be gone. */
    if (err && !gate.found_ban) {
        QUIETLY(commit_ban(vm, LIFT));
    }
    return err;
}

/* ---- The steps ---- */

/* Returns true if `effect` covers a step; see kmr_ctl_effect_begin(). */
static bool matches(const struct kmr_ctl_effect *effect, unsigned kinds,
                    const char *subject)
{
    bool has_subject = !subject || g_strcmp0(effect->vm, subject) == 0 ||
                       g_strcmp0(effect->path, subject) == 0 ||
                       (!effect->vm && g_strcmp0(effect->node, subject) == 0);

    /* A live change enables and disables resources under a running guest. */
    return has_subject &&
           ((effect->kind & kinds) ||
            (effect->live && (kinds & (KMR_CTL_BOOT | KMR_CTL_STOP))));
}

/*
 * Fills `step` with the harmful effects that begin now. If there are any, it
 * adds what the guard needs to judge them: the boot that follows a stop, the
 * GIVE_UP that makes a move a repair, and the nodes that must take part.
 */
static void list_step(const struct kmr_ctl_plan *plan, unsigned kinds,
                      const char *subject, struct kmr_ctl_plan *step)
{
    KMR_INFO_EACH(effect, plan->effects) {
        /* One MOVE may stand for several handovers. */
        bool is_new = !effect->begun || effect->kind == KMR_CTL_MOVE;

        if (is_new && (effect->kind & HARMS) && !effect->live &&
            !effect->urgent && matches(effect, kinds, subject)) {
            kmr_ctl_plan_add(step, effect);
        }
    }
    if (!step->effects) {
        return;
    }
    KMR_INFO_EACH(effect, plan->effects) {
        bool follows = effect->kind == KMR_CTL_BOOT && !effect->replaces &&
                       kmr_ctl_plan_find(step, KMR_CTL_STOPS, effect->vm);
        bool repairs = effect->kind == KMR_CTL_GIVE_UP &&
                       kmr_ctl_plan_find(step, KMR_CTL_MOVE, effect->vm);

        if (follows || repairs || effect->kind == KMR_CTL_NEED) {
            kmr_ctl_plan_add(step, effect);
        }
    }
}

static kmr_err require_in_plan(unsigned kinds, const char *subject)
{
    KMR_INFO_EACH(effect, gate.plan->effects) {
        if (matches(effect, kinds, subject)) {
            return 0;
        }
    }
    return kmr_ctl_fail(-EPERM,
                        "a step (%#x) on %s is not in the plan, and was not "
                        "taken; please report this bug",
                        kinds, subject ? subject : "the cluster");
}

/* Makes the checks that each step needs, even one that only prepares. */
static kmr_err admit(unsigned kinds, const char *subject)
{
    TRY(require_in_plan(kinds, subject));
    /* Each commit of a definition is such a step, so none escapes the lock. */
    if (kinds == KMR_CTL_DEFINE) {
        gate.op->defines_late = false;
    }
    TRY(kmr_ctl_approval_lock_definitions(gate.op));
    /* Before the first step, the whole plan can still be given up. */
    if (!gate.has_begun) {
        TRY(kmr_ctl_approval_review(gate.op, gate.plan));
        gate.has_begun = true;
    }
    return 0;
}

static kmr_err prepare(unsigned kinds, const char *subject)
{
    return gate.is_undoing ? 0 : admit(kinds, subject);
}

static kmr_err review_step(unsigned kinds, const char *subject, bool is_first)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan step = {};

    list_step(gate.plan, kinds, subject, &step);
    auto deletion = kmr_ctl_plan_find(&step, KMR_CTL_DELETE, NULL);

    if (deletion) {
        return review_under_ban(&step, deletion->vm);
    }
    /*
     * admit() has just judged the whole plan, which is enough except for an
     * OVERWRITE. For the whole plan, the guard assumes that its stop succeeds.
     * Only for the step alone does it check that the VM is stopped.
     */
    if (is_first && !kmr_ctl_plan_find(&step, KMR_CTL_OVERWRITE, NULL)) {
        return 0;
    }
    return step.effects ? kmr_ctl_approval_review(gate.op, &step) : 0;
}

static kmr_err begin(unsigned kinds, const char *subject)
{
    bool is_first = !gate.has_begun; /* admit() changes that. */

    if (gate.is_undoing && !(kinds & KMR_CTL_LOSES)) {
        return 0;
    }
    TRY(admit(kinds, subject));
    TRY(review_step(kinds, subject, is_first));
    KMR_INFO_EACH(effect, gate.plan->effects) {
        effect->begun |= matches(effect, kinds, subject);
    }
    return 0;
}

static kmr_err begin_commit(const xmlNode *old, const xmlNode *new)
{
    KMR_CTL_SCRATCH_SCOPE;
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan changes = {};

    kmr_ctl_cib_change_list(old, new, &changes);
    KMR_INFO_EACH(change, changes.effects) {
        /*
         * The CIB does not show which effect makes a CONFIGURE, or whether a
         * disabled resource stands for a STOP or a KILL.
         */
        if (change->kind == KMR_CTL_CONFIGURE) {
            TRY(prepare(KMR_CTL_WRITES_CIB, NULL));
        } else if (change->kind == KMR_CTL_STOP) {
            TRY(begin(KMR_CTL_STOPS, change->vm));
        } else {
            TRY(begin(change->kind, change->vm ? change->vm : change->node));
        }
    }
    return 0;
}

static void end_commit(void)
{
    kmr_ctl_approval_unlock_definitions(gate.op);
}

void kmr_ctl_gate_open(struct kmr_ctl_operation *op)
{
    static const struct kmr_ctl_effect_gate keeper = {
        .begin = begin,
        .prepare = prepare,
        .commit = begin_commit,
        .committed = end_commit,
    };

    gate = (struct gate){ .op = op, .plan = kmr_ctl_approval_plan(op) };
    kmr_ctl_effect_set_gate(&keeper);
}

void kmr_ctl_gate_allow_undo(void)
{
    gate.is_undoing = true;
}

void kmr_ctl_gate_close(bool success)
{
    /* After a failure the ban stays, because some of the images may be gone. */
    if (success && gate.banned) {
        QUIETLY(commit_ban(gate.banned, LIFT));
    }
    kmr_ctl_effect_set_gate(NULL);
    gate = (struct gate){};
}
