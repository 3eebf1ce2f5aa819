/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The rule that no data is given up without consent, and none under a guest
 * that runs. The preview says what kemarid knows the data to be.
 */
#include <errno.h>

#include "kemarictl/guard/judge.h"
#include "kemarictl/util/scratch.h"

/* A guest that goes on under another resource does so in a new QEMU. */
static bool ends_qemu(const struct kmr_ctl_effect *effect)
{
    return (effect->kind & (KMR_CTL_STOPS | KMR_CTL_RESTART)) ||
           (effect->live && effect->replaces);
}

/*
 * Judges the end of a QEMU. If an image was deleted under it, its open file is
 * the only copy, and ends with the process.
 */
static void judge_end(const struct kmr_info_pair *pair,
                      struct kmr_ctl_ruling *ruling)
{
    if (!*pair->deleted_image) {
        return;
    }
    KMR_CTL_REMARK(
        ruling, .option = KMR_CTL_ACCEPT_DATA_LOSS,
        .text =
            kmr_ctl_text("The ONLY COPY of a disk of %s is lost: %s was "
                         "deleted on %s, and only its QEMU still has it.",
                         pair->name, pair->deleted_image, pair->primary.node),
        .refusal = kmr_ctl_text(
            "only the QEMU of %s still has the deleted image %s; to save it, "
            "run: kemarictl protect %s; to lose it, run: kemarictl stop "
            "%s " KMR_CTL_ACCEPT_DATA_LOSS,
            pair->name, pair->deleted_image, pair->name, pair->name));
}

static const char *describe(const struct kmr_ctl_effect *effect,
                            const struct kmr_info_replica *replica)
{
    if (effect->text) {
        return effect->text;
    }
    if (effect->path) {
        return kmr_ctl_text("  %s: %s is %s", effect->node, effect->path,
                            effect->kind == KMR_CTL_DELETE ? "deleted"
                                                           : "overwritten");
    }
    if (replica) {
        return kmr_ctl_text("To be overwritten: %s", replica->text);
    }
    return kmr_ctl_text("To be overwritten: the replica on %s", effect->node);
}

/*
 * Judges the loss of an image that is not what the replica's history records.
 * Its `finding` is "written" if it is still the same file or device, and
 * "other" if its path now leads to another one. `replica_path` is where the
 * recorded one is now, or "".
 *
 * No consent covers an unrelated device while the replica's own is still there.
 * A file that was put in the replica's place is `changed`, and may be a repair.
 */
static void judge_image(const struct kmr_info_replica *replica,
                        const struct kmr_info_image *image,
                        struct kmr_ctl_ruling *ruling)
{
    if (g_str_equal(image->finding, "other") && *image->replica_path &&
        !replica->changed && !replica->empty) {
        KMR_CTL_REMARK(ruling, .err = -ESTALE,
                       .text = kmr_ctl_text(
                           "this would take the wrong disk on %s: %s; first "
                           "make %s lead to what is now %s, or take that away",
                           replica->node, image->text, image->path,
                           image->replica_path));
    } else if (!g_str_equal(image->finding, "written")) {
        KMR_CTL_REMARK(ruling, .option = KMR_CTL_ACCEPT_DATA_LOSS,
                       .text = kmr_ctl_text("WARNING: %s", image->text));
    }
}

static void judge_loss(const struct kmr_info_pair *pair,
                       const struct kmr_ctl_effect *effect,
                       struct kmr_ctl_ruling *ruling)
{
    const struct kmr_info_replica *replica =
        KMR_INFO_FIND(pair->replicated_disks.replicas, node,
                      effect->node ? effect->node : "");
    const char *text = describe(effect, replica);

    KMR_CTL_REMARK(ruling, .text = text, .restates = effect,
                   .option =
                       effect->outdated ? NULL : KMR_CTL_ACCEPT_DATA_LOSS);
    /* An image may be something else than its path suggests. */
    KMR_INFO_EACH(image, replica ? replica->images : NULL) {
        if (!effect->path || g_str_equal(image->path, effect->path)) {
            judge_image(replica, image, ruling);
        }
    }
}

static bool may_run(const struct kmr_ctl_evidence *evidence, const char *vm)
{
    struct kmr_ctl_vm_resource resource =
        kmr_ctl_vm_resource_of(evidence->cluster, vm);
    const struct kmr_info_pair *pair = kmr_ctl_evidence_pair(evidence, vm);

    return *pair->primary.node || *pair->unmanaged_on || resource.enabled ||
           resource.active;
}

void kmr_ctl_rule_data(const struct kmr_ctl_evidence *evidence,
                       struct kmr_ctl_ruling *ruling)
{
    const struct kmr_ctl_plan *plan = evidence->plan;
    const char *running = NULL;

    KMR_INFO_EACH(effect, plan->effects) {
        if (effect->urgent || !effect->vm) {
            continue;
        }
        auto pair = kmr_ctl_evidence_pair(evidence, effect->vm);

        if (ends_qemu(effect)) {
            judge_end(pair, ruling);
        }
        if (effect->kind & KMR_CTL_LOSES) {
            judge_loss(pair, effect, ruling);
        }
        /* If the plan stops the VM first, the gate checks this again then. */
        if ((effect->kind & (KMR_CTL_OVERWRITE | KMR_CTL_DELETE)) &&
            !kmr_ctl_plan_find(plan, KMR_CTL_STOPS, effect->vm) &&
            may_run(evidence, effect->vm)) {
            running = effect->vm;
        }
    }
    if (running) {
        KMR_CTL_REMARK(ruling, .err = -EBUSY,
                       .text =
                           kmr_ctl_text("%s is not stopped, so its images "
                                        "stay; first run: kemarictl stop %s",
                                        running, running));
    }
}
