/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Puts a plan before the guard and the user. See approval.h. */
#include "kemarictl/run/approval.h"

#include <errno.h>
#include <stdio.h>

#include "kemarictl/guard/preview.h"
#include "kemarictl/run/consent.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/lock.h"

#define DEFINITIONS_LOCK "all/definitions"

struct kmr_ctl_approval {
    struct kmr_ctl_plan plan; /* the effects that are approved so far */
    /* The guard has its own snapshot, so that the command's view stays. */
    struct kmr_ctl_cluster cluster;
    GHashTable *locks; /* by name, without the runner's own */
    GHashTable *said;  /* the lines that the user has seen */
    char *headline;    /* the first such line with "Plan: ", or NULL */
};

struct kmr_ctl_approval *kmr_ctl_approval_new(void)
{
    struct kmr_ctl_approval *approval = g_new0(struct kmr_ctl_approval, 1);

    approval->locks =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free,
                              (GDestroyNotify)kmr_ctl_lock_release);
    approval->said =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);
    return approval;
}

void kmr_ctl_approval_free(struct kmr_ctl_approval *approval)
{
    kmr_ctl_plan_clear(&approval->plan);
    kmr_ctl_cluster_clear(&approval->cluster);
    g_hash_table_unref(approval->locks);
    g_hash_table_unref(approval->said);
    g_free(approval->headline);
    g_free(approval);
}

const struct kmr_ctl_plan *kmr_ctl_approval_plan(
    const struct kmr_ctl_operation *op)
{
    return &op->approval->plan;
}

const char *kmr_ctl_approval_headline(const struct kmr_ctl_operation *op)
{
    return op->approval->headline;
}

/* ---- The judgments ---- */

/* Returns true if `plan` has an effect of one of `kinds` that is not urgent. */
static bool needs_judgment(const struct kmr_ctl_plan *plan, unsigned kinds)
{
    KMR_INFO_EACH(effect, plan->effects) {
        if ((effect->kind & kinds) && !effect->urgent) {
            return true;
        }
    }
    return false;
}

/* Brings the parts of the guard's snapshot up to date that `plan` needs. */
static kmr_err update_snapshot(struct kmr_ctl_operation *op,
                               const struct kmr_ctl_plan *plan)
{
    struct kmr_ctl_cluster *cluster = &op->approval->cluster;
    /* A dry run promises nothing, so the command's snapshot will do. */
    auto fetch =
        op->dry_run ? kmr_ctl_cluster_complete : kmr_ctl_cluster_update;

    if (!cluster->status) {
        kmr_ctl_cluster_share(cluster, &op->vm.cluster);
    }
    if (!needs_judgment(plan, ~KMR_CTL_NOTE)) {
        return kmr_ctl_cluster_complete(cluster, KMR_CTL_CLUSTER_STATUS);
    }
    if (needs_judgment(plan, KMR_CTL_WRITES_CIB | KMR_CTL_NEED)) {
        return fetch(cluster, KMR_CTL_CLUSTER_ALL);
    }
    /*
     * A move may be the way out of a node whose Pacemaker is broken, so it can
     * do without the CIB.
     */
    if (needs_judgment(plan, KMR_CTL_MOVE)) {
        QUIETLY(fetch(cluster, KMR_CTL_CLUSTER_CIB));
    }
    return fetch(cluster, KMR_CTL_CLUSTER_STATUS);
}

static kmr_err judge(struct kmr_ctl_operation *op,
                     const struct kmr_ctl_plan *plan,
                     struct kmr_ctl_ruling *ret_ruling)
{
    TRY(update_snapshot(op, plan));
    return kmr_ctl_judge_plan(&op->approval->cluster, plan, false, ret_ruling);
}

static void say(struct kmr_ctl_approval *approval, const char *line)
{
    puts(line);
    g_hash_table_add(approval->said, g_strdup(line));
    if (!approval->headline && g_str_has_prefix(line, "Plan: ")) {
        approval->headline = g_strndup(line, strcspn(line, "\n"));
    }
}

static kmr_err take_lock(struct kmr_ctl_operation *op, const char *name,
                         const char *awaited)
{
    struct kmr_ctl_lock *new = NULL;

    /* A dry run takes no lock, so that it cannot make another command fail. */
    if (op->dry_run || g_hash_table_contains(op->approval->locks, name)) {
        return 0;
    }
    TRY(kmr_ctl_lock_acquire(name, op->args->command->name, awaited, &new));
    g_hash_table_insert(op->approval->locks, g_strdup(name), new);
    return 0;
}

/* A move needs no lock, because it has to work during a long backup. */
static kmr_err lock_other_vms(struct kmr_ctl_operation *op,
                              const struct kmr_ctl_plan *plan)
{
    KMR_INFO_EACH(effect, plan->effects) {
        if ((effect->kind & (KMR_CTL_WRITES_CIB | KMR_CTL_LOSES)) &&
            effect->vm && !effect->urgent &&
            g_strcmp0(effect->vm, op->vm.name) != 0) {
            TRY(take_lock(op, effect->vm, NULL));
        }
    }
    return 0;
}

kmr_err kmr_ctl_approval_get(struct kmr_ctl_operation *op,
                             const struct kmr_ctl_plan *plan)
{
    struct kmr_ctl_approval *approval = op->approval;
    struct kmr_ctl_ruling ruling;

    if (!plan->effects && !plan->summary) {
        return 0;
    }
    TRY(lock_other_vms(op, plan));
    TRY(judge(op, plan, &ruling));
    TRY(kmr_ctl_consent_check_possible(op, &ruling));
    KMR_INFO_EACH(line, kmr_ctl_preview(&approval->cluster, plan, op->vm.name,
                                        &ruling)) {
        say(approval, line);
    }
    TRY(kmr_ctl_consent_get(op, &ruling));
    KMR_INFO_EACH(effect, plan->effects) {
        kmr_ctl_plan_add(&approval->plan, effect);
    }
    return 0;
}

kmr_err kmr_ctl_approval_review(struct kmr_ctl_operation *op,
                                const struct kmr_ctl_plan *plan)
{
    KMR_CTL_SCRATCH_SCOPE;
    struct kmr_ctl_ruling ruling;

    TRY(judge(op, plan, &ruling));
    KMR_INFO_EACH(remark, ruling.remarks) {
        if (g_hash_table_contains(op->approval->said, remark->text)) {
            continue;
        }
        /* The user's consent covers only what the preview has said. */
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

/* ---- The lock of all definitions ---- */

/*
 * Lists the definitions that have yet to be stored. The gate marks an effect as
 * `begun` when a commit makes it. A definition that the CIB already had never
 * gets that mark, so the begun boot of its VM counts instead.
 */
static void list_unstored(const struct kmr_ctl_plan *plan,
                          struct kmr_ctl_plan *unstored)
{
    KMR_INFO_EACH(effect, plan->effects) {
        auto boot = kmr_ctl_plan_find(plan, KMR_CTL_BOOT, effect->vm);

        if (effect->kind == KMR_CTL_DEFINE && !effect->begun &&
            !(boot && boot->begun)) {
            kmr_ctl_plan_add(unstored, effect);
        }
    }
}

kmr_err kmr_ctl_approval_lock_definitions(struct kmr_ctl_operation *op)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan unstored = {};

    list_unstored(&op->approval->plan, &unstored);
    if (op->defines_late || !unstored.effects ||
        g_hash_table_contains(op->approval->locks, DEFINITIONS_LOCK)) {
        return 0;
    }
    /*
     * "" waits for any holder. That one waits for no other lock, so this cannot
     * deadlock.
     */
    TRY(take_lock(op, DEFINITIONS_LOCK, ""));
    int err = kmr_ctl_approval_review(op, &unstored);

    /* To the next call, a held lock means that the review has passed. */
    if (err) {
        g_hash_table_remove(op->approval->locks, DEFINITIONS_LOCK);
    }
    return err;
}

void kmr_ctl_approval_unlock_definitions(struct kmr_ctl_operation *op)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan unstored = {};

    list_unstored(&op->approval->plan, &unstored);
    if (!unstored.effects) {
        g_hash_table_remove(op->approval->locks, DEFINITIONS_LOCK);
    }
}
