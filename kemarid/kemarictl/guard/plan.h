/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_GUARD_PLAN_H
#define KMR_KEMARICTL_GUARD_PLAN_H

/*
 * What a command will do, as a value. The phase `check` lists the effects in
 * the order in which they happen, and prints none of them:
 *
 *     kmr_ctl_plan_summarize(plan, "%s is rolled back to %s.", vm, backup);
 *     KMR_CTL_PLAN(plan, KMR_CTL_STOP, .vm = vm);
 *     KMR_CTL_PLAN(plan, KMR_CTL_OVERWRITE, .vm = vm, .node = n, .path = p);
 *     KMR_CTL_PLAN(plan, KMR_CTL_BOOT, .vm = vm, .node = n);
 *
 * The guard judges the plan (judge.h), and the preview, the consents and the
 * history come from it. These are the members of each kind, with the optional
 * ones in brackets:
 *
 * NOTE       text. Cockpit highlights one that begins with "WARNING: ".
 * RISK       text, option, [refusal]
 * NEED       [node]: Without one, all nodes of the cluster must be online.
 * CONFIGURE  [vm, edit, data, replaces, heir, live]: Give `edit` unless it
 *            cannot affect where any resource runs, as with a marker. Kemari's
 *            own records in the CIB's templates need no effect.
 * DEFINE     vm, xml, [replaces]
 * BOOT       vm, [node, origin, replaces, live]: A VM without a resource gets
 *            one. `node` says that the plan puts the VM's data there, or that
 *            it runs there `live`. Otherwise the data must be current
 *            somewhere. A new VM with shared disks has no `node`. `origin`
 *            repeats `node` if the history of that replica still counts,
 *            because only a command on that node can override it.
 * STOP, KILL, RESET, RESTART  vm
 * MOVE       vm, [asked]
 * DRAIN      node
 * OVERWRITE, DELETE  vm, node, path, [outdated]: The VM must be stopped by
 *            then. Images that this very command has created need no effect.
 * GIVE_UP    vm, [node, text]: With `node`, the preview says what the replica
 *            there really is.
 *
 * The last three need --accept-data-loss, so their `text` must not depend on
 * the present time. The guard may ask for that option for any STOP, KILL,
 * RESTART or MOVE, too. A command that is not `destructive` is then refused.
 */

#include <glib.h>

#include "kemarictl/util/effect.h"

#define KMR_CTL_ACCEPT_DATA_LOSS "--accept-data-loss"

struct kmr_ctl_effect {
    enum kmr_ctl_effect_kind kind;
    const char *vm, *node, *path;
    const char *text;   /* its line in the preview, in place of the usual one */
    const char *xml;    /* the domain */
    const char *origin; /* only with replicated disks */

    /* Makes the whole change in a copy of <configuration>, and nothing else. */
    kmr_err (*edit)(xmlNode *config, const void *data);
    const void *data; /* It must last as long as the plan. */

    /* For DEFINE, a VM's former name. Else a primitive that `edit` removes. */
    const char *replaces;
    const char *heir;    /* a primitive that `edit` adds for a running guest */
    const char *option;  /* gives the consent; spaces separate alternatives */
    const char *refusal; /* the error without it, in place of the usual one */

    bool live;     /* The guest runs on meanwhile, and so do its dependents. */
    bool asked;    /* The user has asked for this very move. */
    bool outdated; /* The new data has all of the old, so nothing is lost. */
    bool urgent;   /* It averts worse, as a takeover does, and is not judged. */
    bool begun;    /* Only the gate sets this, in its own copy. */
};

/* A zeroed plan is empty. It owns a copy of each text. */
struct kmr_ctl_plan {
    const char *summary;             /* or NULL */
    struct kmr_ctl_effect **effects; /* a list for KMR_INFO_EACH() */
    GPtrArray *pool;                 /* private */
};

/* Appends an effect, whose members follow as designated initializers. */
#define KMR_CTL_PLAN(plan, kind_, ...) \
    kmr_ctl_plan_add(plan,             \
                     &(struct kmr_ctl_effect){ .kind = (kind_), __VA_ARGS__ })
void kmr_ctl_plan_add(struct kmr_ctl_plan *plan,
                      const struct kmr_ctl_effect *effect);

/*
 * Sets the sentence that follows "Plan: ". It stands for what happens to the
 * command's own VM. Without it, each such effect gets its usual line.
 */
void kmr_ctl_plan_summarize(struct kmr_ctl_plan *plan, const char *format, ...)
    G_GNUC_PRINTF(2, 3);

/* Appends a NOTE. */
void kmr_ctl_plan_note(struct kmr_ctl_plan *plan, const char *format, ...)
    G_GNUC_PRINTF(2, 3);

/* Returns the first effect of one of `kinds` on `vm`, or on any for NULL. */
const struct kmr_ctl_effect *kmr_ctl_plan_find(const struct kmr_ctl_plan *plan,
                                               unsigned kinds, const char *vm);

/* Empties `plan`. The attribute does so at the end of a scope. */
void kmr_ctl_plan_clear(struct kmr_ctl_plan *plan);
#define KMR_CTL_PLAN_AUTO __attribute__((cleanup(kmr_ctl_plan_clear)))

#endif
