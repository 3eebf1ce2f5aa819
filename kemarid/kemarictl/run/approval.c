/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lets a step pass only while the guard approves of it. See approval.h. */
#include "kemarictl/run/approval.h"

#include <errno.h>
#include <stdio.h>

#include "common/clock.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/guard/cib_change.h"
#include "kemarictl/guard/preview.h"
#include "kemarictl/run/consent.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/lock.h"

/* Loading and judging take about this long, so a repetition knows no better. */
#define FRESH_MS 3000u
#define DEFINITIONS_LOCK "all/definitions"
#define BAN_ID "kemari-delete-%s"

/* These effects may change the CIB in further ways, such as a timeout. */
#define WRITES_CIB                                                       \
    (KMR_CTL_CONFIGURE | KMR_CTL_DEFINE | KMR_CTL_BOOT | KMR_CTL_STOPS | \
     KMR_CTL_RESTART | KMR_CTL_DRAIN | KMR_CTL_OVERWRITE | KMR_CTL_DELETE)
/* These are judged again before they begin, even in the middle of a plan. */
#define HARMS                                                         \
    (KMR_CTL_STOPS | KMR_CTL_RESTART | KMR_CTL_MOVE | KMR_CTL_DRAIN | \
     KMR_CTL_LOSES)

struct kmr_ctl_approval {
    struct kmr_ctl_effect_gate gate;
    GHashTable *locks; /* by name, without the runner's own */
    GHashTable *said;  /* the lines that the user has seen */
    char *headline;
    char *banned; /* the VM that has the constraint BAN_ID, or NULL */
    bool has_begun, is_undoing;
};

static struct kmr_ctl_approval *approval_of(struct kmr_ctl_operation *op)
{
    if (!op->approval) {
        op->approval = g_new0(struct kmr_ctl_approval, 1);
        op->approval->locks =
            g_hash_table_new_full(g_str_hash, g_str_equal, g_free,
                                  (GDestroyNotify)kmr_ctl_lock_release);
        op->approval->said =
            g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);
    }
    return op->approval;
}

/* ---- The first judgment ---- */

static kmr_err lock(struct kmr_ctl_operation *op, const char *name,
                    const char *awaited)
{
    struct kmr_ctl_lock *new = NULL;

    if (g_hash_table_contains(op->approval->locks, name)) {
        return 0;
    }
    TRY(kmr_ctl_lock_acquire(name, op->args->command->name, awaited, &new));
    g_hash_table_insert(op->approval->locks, g_strdup(name), new);
    /* The snapshot may lack what the last holder has done. */
    op->loaded_ms = 0;
    return 0;
}

/* A move needs no lock, because it has to work during a long backup. */
static kmr_err lock_all(struct kmr_ctl_operation *op,
                        const struct kmr_ctl_plan *plan)
{
    KMR_INFO_EACH(effect, plan->effects) {
        if ((effect->kind & (WRITES_CIB | KMR_CTL_LOSES)) && effect->vm &&
            !effect->urgent && g_strcmp0(effect->vm, op->vm.name) != 0) {
            TRY(lock(op, effect->vm, NULL));
        }
    }
    /* Its holder waits for no other lock, so this comes last. */
    if (kmr_ctl_plan_find(plan, KMR_CTL_DEFINE, NULL)) {
        TRY(lock(op, DEFINITIONS_LOCK, ""));
    }
    return 0;
}

static bool has_judged(const struct kmr_ctl_plan *plan, unsigned kinds)
{
    KMR_INFO_EACH(effect, plan->effects) {
        if ((effect->kind & kinds) && !effect->urgent) {
            return true;
        }
    }
    return false;
}

static bool is_fresh(const struct kmr_ctl_operation *op)
{
    return op->loaded_ms != 0 && kmr_now_ms() < op->loaded_ms + FRESH_MS;
}

/* Gets a snapshot for `plan`, and leaves that of the command as it is. */
static kmr_err look(const struct kmr_ctl_operation *op,
                    const struct kmr_ctl_plan *plan,
                    struct kmr_ctl_cluster *cluster)
{
    bool needs_cib = has_judged(plan, WRITES_CIB | KMR_CTL_NEED);

    kmr_ctl_cluster_share(cluster, &op->vm.cluster);
    bool reloads = !is_fresh(op) && has_judged(plan, ~KMR_CTL_NOTE);

    if (reloads || !cluster->status) {
        TRY(kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_STATUS));
    }
    if (!reloads && cluster->cib && cluster->mon) {
        return 0;
    }
    if (needs_cib) {
        return kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_PACEMAKER);
    }
    /* A move may be the way out of a node whose Pacemaker is broken. */
    if (has_judged(plan, KMR_CTL_MOVE)) {
        QUIETLY(kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_CIB));
    }
    return 0;
}

static void say(struct kmr_ctl_approval *approval, const char *line)
{
    puts(line);
    g_hash_table_add(approval->said, g_strdup(line));
    if (!approval->headline && g_str_has_prefix(line, "Plan: ")) {
        approval->headline = g_strndup(line, strcspn(line, "\n"));
    }
}

kmr_err kmr_ctl_approval_get(struct kmr_ctl_operation *op,
                             const struct kmr_ctl_plan *plan)
{
    struct kmr_ctl_approval *approval = approval_of(op);
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};
    struct kmr_ctl_ruling ruling;

    if (!plan->effects && !plan->summary) {
        return 0;
    }
    /* A dry run takes no lock, so that it cannot make another command fail. */
    if (!op->dry_run) {
        TRY(lock_all(op, plan));
    }
    uint64_t looked_ms = is_fresh(op) ? op->loaded_ms : kmr_now_ms();

    TRY(look(op, plan, &cluster));
    TRY(kmr_ctl_judge_plan(&cluster, plan, false, &ruling));
    TRY(kmr_ctl_consent_check_possible(op, &ruling));
    op->judged_ms = looked_ms;
    KMR_INFO_EACH(line, kmr_ctl_preview(&cluster, plan, op->vm.name, &ruling)) {
        say(approval, line);
    }
    return kmr_ctl_consent_get(op, &ruling);
}

const char *kmr_ctl_approval_headline(const struct kmr_ctl_operation *op)
{
    return op->approval ? op->approval->headline : NULL;
}

/* ---- The second judgment ---- */

static kmr_err judge_again(struct kmr_ctl_operation *op,
                           const struct kmr_ctl_plan *plan)
{
    KMR_CTL_SCRATCH_SCOPE;
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};
    struct kmr_ctl_ruling ruling;

    op->loaded_ms = 0;
    TRY(look(op, plan, &cluster));
    TRY(kmr_ctl_judge_plan(&cluster, plan, false, &ruling));
    KMR_INFO_EACH(remark, ruling.remarks) {
        if (remark->restates ||
            g_hash_table_contains(op->approval->said, remark->text)) {
            continue;
        }
        if (remark->option) {
            return kmr_ctl_fail(-EAGAIN,
                                "the plan did not say this; to decide on it, "
                                "repeat the command:\n%s",
                                remark->text);
        }
        say(op->approval, remark->text);
    }
    return 0;
}

/* Adds or lifts a constraint that keeps `vm` from booting anywhere. */
static kmr_err set_ban(xmlNode *config, const char *vm, bool on)
{
    const xmlNode *resource =
        kmr_xml_find(kmr_ctl_vm_resource_primitive(config, vm),
                     "ancestor-or-self::*[parent::resources]");
    xmlNode *constraints = kmr_xml_child(config, "constraints");

    kmr_xml_drop(kmr_xml_findf(constraints, "*[@id='" BAN_ID "']", vm));
    if (on && resource) {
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

static kmr_err ban(struct kmr_ctl_operation *op, const char *vm, bool on)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    g_free(op->approval->banned);
    op->approval->banned = on ? g_strdup(vm) : NULL;
    TRY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG));
    return KMR_CTL_CLUSTER_CHANGE(&cluster, set_ban, vm, on);
}

/*
 * The lock does not bind pcs. But once the ban is in the CIB, a VM that is
 * found stopped stays so.
 */
static kmr_err judge_under_ban(struct kmr_ctl_operation *op,
                               const struct kmr_ctl_plan *step, const char *vm)
{
    TRY(ban(op, vm, true));
    int err = judge_again(op, step);

    if (err) {
        QUIETLY(ban(op, vm, false));
    }
    return err;
}

/* ---- The gate ---- */

static bool matches(const struct kmr_ctl_effect *effect, unsigned kinds,
                    const char *subject)
{
    bool names = !subject || g_strcmp0(effect->vm, subject) == 0 ||
                 g_strcmp0(effect->path, subject) == 0 ||
                 (!effect->vm && g_strcmp0(effect->node, subject) == 0);

    /* A live change enables and disables resources under a running guest. */
    return names && ((effect->kind & kinds) ||
                     (effect->live && (kinds & (KMR_CTL_BOOT | KMR_CTL_STOP))));
}

/* Lists the harm that begins now, with the nodes and the boot that it needs. */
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
    KMR_INFO_EACH(effect, step->effects ? plan->effects : NULL) {
        bool follows = effect->kind == KMR_CTL_BOOT && !effect->replaces &&
                       kmr_ctl_plan_find(step, KMR_CTL_STOPS, effect->vm);
        bool repairs = effect->kind == KMR_CTL_GIVE_UP &&
                       kmr_ctl_plan_find(step, KMR_CTL_MOVE, effect->vm);

        if (follows || repairs || effect->kind == KMR_CTL_NEED) {
            kmr_ctl_plan_add(step, effect);
        }
    }
}

static kmr_err require(const struct kmr_ctl_operation *op, unsigned kinds,
                       const char *subject)
{
    KMR_INFO_EACH(effect, op->plan.effects) {
        if (matches(effect, kinds, subject)) {
            return 0;
        }
    }
    return kmr_ctl_fail(-EPERM,
                        "a step (%#x) on %s is not in the plan, and was not "
                        "taken; please report this bug",
                        kinds, subject ? subject : "the cluster");
}

/* Before the first step, the whole plan can still be given up. */
static kmr_err prepare(void *data, unsigned kinds, const char *subject)
{
    struct kmr_ctl_operation *op = data;

    if (op->approval->is_undoing) {
        return 0;
    }
    TRY(require(op, kinds, subject));
    if (!op->approval->has_begun && kmr_now_ms() >= op->judged_ms + FRESH_MS) {
        TRY(judge_again(op, &op->plan));
    }
    op->approval->has_begun = true;
    return 0;
}

static kmr_err judge_step(struct kmr_ctl_operation *op, unsigned kinds,
                          const char *subject)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan step = {};

    list_step(&op->plan, kinds, subject, &step);
    auto deletion = kmr_ctl_plan_find(&step, KMR_CTL_DELETE, NULL);

    /* Only a new snapshot shows that a planned stop has happened, and lasts. */
    if (!op->approval->has_begun && !deletion &&
        !kmr_ctl_plan_find(&step, KMR_CTL_OVERWRITE, NULL)) {
        return prepare(op, kinds, subject);
    }
    op->approval->has_begun = true;
    if (deletion) {
        return judge_under_ban(op, &step, deletion->vm);
    }
    return step.effects ? judge_again(op, &step) : 0;
}

static kmr_err begin(void *data, unsigned kinds, const char *subject)
{
    struct kmr_ctl_operation *op = data;

    if (op->approval->is_undoing && !(kinds & KMR_CTL_LOSES)) {
        return 0;
    }
    TRY(require(op, kinds, subject));
    TRY(judge_step(op, kinds, subject));
    KMR_INFO_EACH(effect, op->plan.effects) {
        effect->begun |= matches(effect, kinds, subject);
    }
    return 0;
}

static kmr_err begin_commit(void *op, const xmlNode *old, const xmlNode *new)
{
    KMR_CTL_SCRATCH_SCOPE;
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan changes = {};

    kmr_ctl_cib_change_list(old, new, &changes);
    KMR_INFO_EACH(change, changes.effects) {
        if (change->kind == KMR_CTL_CONFIGURE) {
            TRY(prepare(op, WRITES_CIB, NULL));
        } else if (change->kind == KMR_CTL_STOP) {
            TRY(begin(op, KMR_CTL_STOPS, change->vm));
        } else {
            TRY(begin(op, change->kind,
                      change->vm ? change->vm : change->node));
        }
    }
    return 0;
}

static void end_commit(void *data)
{
    struct kmr_ctl_operation *op = data;
    auto definition = kmr_ctl_plan_find(&op->plan, KMR_CTL_DEFINE, NULL);

    /* The next command finds the definition in the CIB. */
    if (definition && definition->begun) {
        g_hash_table_remove(op->approval->locks, DEFINITIONS_LOCK);
    }
}

void kmr_ctl_approval_open_gate(struct kmr_ctl_operation *op)
{
    approval_of(op)->gate =
        (struct kmr_ctl_effect_gate){ begin, prepare, begin_commit, end_commit,
                                      op };
    kmr_ctl_effect_set_gate(&op->approval->gate);
}

void kmr_ctl_approval_allow_undo(struct kmr_ctl_operation *op)
{
    approval_of(op)->is_undoing = true;
}

void kmr_ctl_approval_end(struct kmr_ctl_operation *op, bool success)
{
    struct kmr_ctl_approval *approval = approval_of(op);

    /* After a failure, some of the images may be gone. */
    if (success && approval->banned) {
        QUIETLY(ban(op, kmr_ctl_text("%s", approval->banned), false));
    }
    kmr_ctl_effect_set_gate(NULL);
    g_hash_table_unref(approval->locks);
    g_hash_table_unref(approval->said);
    g_free(approval->headline);
    g_free(approval->banned);
    g_clear_pointer(&op->approval, g_free);
}
