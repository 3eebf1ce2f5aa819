/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The rule that a boot is promised only if it can happen. It refuses the whole
 * plan, so no guest is stopped for a boot that would not follow.
 */
#include <errno.h>

#include "kemarictl/guard/boot_hosts.h"
#include "kemarictl/guard/judge.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/pair_status.h"

static const char *advise_on_data(const char *reason, const char *vm)
{
    return kmr_ctl_text("%s; bring such a node back; if that data is "
                        "permanently lost, run: kemarictl force-boot %s",
                        reason, vm);
}

/* kemarid waits for a person, and says for what (core/wait_kind.h). */
static const char *explain_wait(const struct kmr_info_pair *pair)
{
    const char *reason = kmr_ctl_pair_status_reason(pair);

    if (g_str_equal(pair->waits_for, "data")) {
        return advise_on_data(reason, pair->name);
    }
    if (g_str_equal(pair->waits_for, "choice")) {
        return kmr_ctl_text("%s; if the VM runs nowhere, run on the node with "
                            "the right data: kemarictl force-boot %s",
                            reason, pair->name);
    }
    return kmr_ctl_text("%s; see: kemarictl status %s", reason, pair->name);
}

/*
 * Corosync may have its quorum without them. Of only two voters, one can decide
 * once the other is fenced, so only one that is online counts as missing.
 */
static bool lacks_voters(const struct kmr_info_status *status,
                         const struct kmr_info_pair *pair)
{
    size_t voters = kmr_info_count(pair->voters), able = 0;

    KMR_INFO_EACH(voter, pair->voters) {
        able += kmr_info_contains(status->nodes, voter)
                    ? !kmr_info_contains(pair->missing_voters, voter)
                    : voters <= 2;
    }
    return voters > 0 && able <= voters / 2;
}

/* Shared disks would count every stale replica as current (core/claim.c). */
static bool leaves_replicas(const struct kmr_ctl_evidence *evidence,
                            const struct kmr_ctl_boot *boot)
{
    const char *vm = boot->effect->vm;
    auto define = kmr_ctl_plan_find(evidence->plan, KMR_CTL_DEFINE, vm);
    auto disks = &kmr_ctl_evidence_pair(evidence, vm)->replicated_disks;

    return !boot->effect->node && kmr_info_count(disks->current) > 0 &&
           (define ? !define->origin
                   : boot->domain && !boot->domain->replicated);
}

/* Returns what in kemarid's status keeps all hosts from the boot, or NULL. */
static const char *find_vm_obstacle(const struct kmr_ctl_evidence *evidence,
                                    const struct kmr_ctl_boot *boot)
{
    const struct kmr_ctl_effect *effect = boot->effect;
    const struct kmr_info_pair *pair =
        kmr_ctl_evidence_pair(evidence, effect->vm);

    if (!evidence->cluster->status->quorate) {
        return "this node has no quorum; start more nodes, and try again";
    }
    /* This says if the guest's data is in an image that `domain` lacks. */
    const char *stray = kmr_ctl_pair_status_stray_disk(pair, boot->domain);

    /*
     * With a `node`, the plan itself puts the data in order. It fills the
     * images of the definition, which is wrong only if a running guest has
     * others.
     */
    if (effect->node) {
        return *pair->primary.node && boot->domain ? stray : NULL;
    }
    if (stray) {
        return stray;
    }
    if (*pair->unmanaged_on) {
        return kmr_ctl_text("it runs outside Kemari on %s; see: kemarictl "
                            "status %s",
                            pair->unmanaged_on, effect->vm);
    }
    if (*pair->waits_for && !*pair->primary.node) {
        return explain_wait(pair);
    }
    if (*pair->primary.node && leaves_replicas(evidence, boot)) {
        return "it runs with replicated disks, but is defined without them";
    }
    if (lacks_voters(evidence->cluster->status, pair)) {
        return "no majority of its voters is online with a usable state file; "
               "start more nodes, or their kemarids. If they or the files are "
               "lost for good, see: kemarictl force-boot --help";
    }
    return NULL;
}

static bool is_data_offline(const struct kmr_ctl_evidence *evidence,
                            const char *vm)
{
    auto current =
        kmr_ctl_evidence_pair(evidence, vm)->replicated_disks.current;

    KMR_INFO_EACH(node, current) {
        if (kmr_info_contains(evidence->cluster->status->nodes, node)) {
            return false;
        }
    }
    return kmr_info_count(current) > 0;
}

/* Returns a line that says how to boot a changed replica, or "". */
static const char *advise_on_change(const struct kmr_ctl_evidence *evidence,
                                    const char *vm)
{
    auto disks = &kmr_ctl_evidence_pair(evidence, vm)->replicated_disks;
    const char *first = kmr_ctl_plan_find(evidence->plan, KMR_CTL_DEFINE, vm)
                            ? "define it without --start, and "
                            : "";

    KMR_INFO_EACH(replica, disks->replicas) {
        if (replica->changed && !replica->empty &&
            kmr_info_contains(disks->current, replica->node)) {
            return kmr_ctl_text("\nTo boot it with that change, %srun on %s: "
                                "kemarictl force-boot %s",
                                first, replica->node, vm);
        }
    }
    return "";
}

/* Returns a line for each host, none of which is able. */
static const char *list_obstacles(const struct kmr_ctl_boot *boot)
{
    const char *text = "";

    KMR_INFO_EACH(host, boot->hosts) {
        text = kmr_ctl_text("%s\n  %s: %s", text, host->node, host->obstacle);
    }
    return text;
}

/* Explains why no host is able, and what would help. */
static const char *list_hosts(const struct kmr_ctl_evidence *evidence,
                              const struct kmr_ctl_boot *boot)
{
    const char *vm = boot->effect->vm;
    const char *text =
        !boot->effect->node && is_data_offline(evidence, vm)
            ? advise_on_data("each node with its current data is offline", vm)
            : kmr_ctl_text("no host is ready for it; see: kemarictl status %s",
                           vm);

    text = kmr_ctl_text("%s%s", text, list_obstacles(boot));
    if (boot->effect->kind != KMR_CTL_BOOT || boot->effect->node) {
        return text;
    }
    if (boot->needs_choice) {
        return kmr_ctl_text("%s\nTo choose a replica, define it without "
                            "--start, and run: kemarictl start %s",
                            text, vm);
    }
    const char *advice = advise_on_change(evidence, vm);

    if (!*advice && boot->is_in_doubt) {
        advice = kmr_ctl_text("\nUnless an offline node has newer data, run on "
                              "the node with the right data: kemarictl "
                              "force-boot %s",
                              vm);
    }
    return kmr_ctl_text("%s%s", text, advice);
}

static const char *find_scheduler_obstacle(const struct kmr_ctl_boot *boot)
{
    const char **able = kmr_ctl_boot_hosts_able(boot);

    if (boot->decoy) {
        return kmr_ctl_text("Pacemaker would clear %s for it, but %s",
                            boot->decoy->node, boot->decoy->obstacle);
    }
    if (boot->awaited) {
        return kmr_ctl_text("because of the constraint %s, %s",
                            boot->constraint, boot->awaited);
    }
    if (boot->constraint) {
        return kmr_ctl_text("the constraint %s holds it back; to lift that, "
                            "run: pcs constraint delete %s",
                            boot->constraint, boot->constraint);
    }
    if (boot->fate && !kmr_ctl_schedule_runs(boot->fate)) {
        g_autofree char *nodes = g_strjoinv(" or ", (char **)able);

        return kmr_ctl_text(
            "Pacemaker would not run it on %s; check the "
            "utilization and the scores with: crm_simulate -LUs",
            nodes);
    }
    return NULL;
}

static const char *find_obstacle(const struct kmr_ctl_evidence *evidence,
                                 const struct kmr_ctl_boot *boot)
{
    const char *obstacle = find_vm_obstacle(evidence, boot);

    if (obstacle) {
        return obstacle;
    }
    if (boot->obstacle) {
        return boot->obstacle;
    }
    if (!kmr_ctl_boot_hosts_able(boot)) {
        return list_hosts(evidence, boot);
    }
    return find_scheduler_obstacle(boot);
}

/*
 * force-boot makes the choice, but kemarid knows a VM only once its resource
 * has started. So the guard must let that start happen.
 */
static bool awaits_choice(const struct kmr_ctl_evidence *evidence,
                          const struct kmr_ctl_boot *boot)
{
    return boot->needs_choice && !kmr_ctl_boot_hosts_able(boot) &&
           !find_vm_obstacle(evidence, boot) && !boot->obstacle &&
           !kmr_ctl_plan_find(evidence->plan, KMR_CTL_DEFINE, boot->effect->vm);
}

static const char *describe_choice(const struct kmr_ctl_boot *boot)
{
    const char *vm = boot->effect->vm;

    return kmr_ctl_text("WARNING: the boot of %s waits until you run, on the "
                        "node with the right data: kemarictl force-boot %s%s",
                        vm, vm, list_obstacles(boot));
}

/*
 * No refusal, because force-boot goes by the parameters of the last start, and
 * so may need this one.
 */
static const char *describe_shared(const char *vm)
{
    return kmr_ctl_text("WARNING: %s last ran with replicated disks. Unless a "
                        "replica was chosen since, the boot waits until you "
                        "run: kemarictl force-boot %s",
                        vm, vm);
}

void kmr_ctl_rule_boot(const struct kmr_ctl_evidence *evidence,
                       struct kmr_ctl_ruling *ruling)
{
    KMR_INFO_EACH(boot, evidence->boots) {
        const char *vm = boot->effect->vm;
        const char *obstacle = find_obstacle(evidence, boot);
        bool runs = *kmr_ctl_evidence_pair(evidence, vm)->primary.node;

        if (awaits_choice(evidence, boot)) {
            KMR_CTL_REMARK(ruling, .text = describe_choice(boot));
        } else if (obstacle) {
            KMR_CTL_REMARK(ruling, .err = -EBUSY,
                           .text = kmr_ctl_text("%s %s: %s", vm,
                                                runs ? "could not boot again"
                                                     : "cannot boot",
                                                obstacle));
        } else if (leaves_replicas(evidence, boot) && !boot->is_allowed) {
            KMR_CTL_REMARK(ruling, .text = describe_shared(vm));
        }
    }
}
