/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The rule that a planned move goes only to a side that is known to be fit. It
 * also holds for a guest that Pacemaker moves because of the plan.
 */
#include <errno.h>

#include "kemarictl/guard/judge.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/pair_status.h"

/*
 * Returns why the standby is unfit, or NULL. `asked` says that the user has
 * asked for this very move.
 */
static const char *find_fault(const struct kmr_info_pair *pair, bool asked)
{
    if (!*pair->standby.node) {
        return kmr_ctl_text("it has no standby; see: kemarictl status %s",
                            pair->name);
    }
    if (*pair->standby_storage_fault) {
        return kmr_ctl_text("%s; see: kemarictl status %s",
                            pair->standby_storage_fault, pair->name);
    }
    if (*pair->standby.health && !g_str_equal(pair->standby.health, "ok")) {
        return kmr_ctl_text("its standby on %s reports %s; see: kemarictl "
                            "status %s",
                            pair->standby.node, pair->standby.health,
                            pair->name);
    }
    /*
     * `reason` says what is wrong with the guest's network. kemarid itself
     * awaits pending probes, and knows when a move repairs the network.
     */
    if (!*pair->network.reason ||
        kmr_ctl_pair_status_network_is_pending(pair) ||
        kmr_ctl_pair_status_network_is(pair, "primary-down")) {
        return NULL;
    }
    if (!kmr_ctl_pair_status_network_is(pair, "host-only")) {
        return kmr_ctl_text("%s; to move it anyway, run: kemarictl takeover %s",
                            pair->network.reason, pair->name);
    }
    /* A network that ends at the host prevents only a move not asked for. */
    if (asked) {
        return NULL;
    }
    return kmr_ctl_text("%s; to move it anyway, run: kemarictl handover %s",
                        pair->network.reason, pair->name);
}

static void judge_move(const struct kmr_ctl_plan *plan,
                       const struct kmr_info_pair *pair, bool asked,
                       struct kmr_ctl_ruling *ruling)
{
    const char *vm = pair->name;
    const char *fault = find_fault(pair, asked);

    if (fault) {
        KMR_CTL_REMARK(ruling, .err = -EBUSY,
                       .text =
                           kmr_ctl_text("%s cannot move now: %s", vm, fault));
        return;
    }
    if (*pair->network.reason) {
        KMR_CTL_REMARK(ruling, .text = kmr_ctl_text("WARNING: %s",
                                                    pair->network.reason));
    }
    /*
     * If `verify` has found that the replicas differ, the guest gets other
     * data. That needs no further consent in a repair, whose GIVE_UP asks for
     * one.
     */
    auto repair = kmr_ctl_plan_find(plan, KMR_CTL_GIVE_UP, vm);

    if (!*pair->verify.mismatch || (repair && !repair->outdated)) {
        return;
    }
    KMR_CTL_REMARK(
        ruling, .option = KMR_CTL_ACCEPT_DATA_LOSS,
        .text = kmr_ctl_text("%s goes on with other data on %s: %s", vm,
                             pair->standby.node, pair->verify.mismatch),
        .refusal = kmr_ctl_text(
            "%s is not moved: %s; to repair that, run: kemarictl verify %s "
            "--keep=NODE; to move it anyway, run: kemarictl handover "
            "%s " KMR_CTL_ACCEPT_DATA_LOSS,
            vm, pair->verify.mismatch, vm, vm));
}

/* Returns true if Pacemaker moves the guest as a side effect of the plan. */
static bool is_taken_along(const struct kmr_ctl_evidence *evidence,
                           const struct kmr_info_pair *pair)
{
    KMR_INFO_EACH(upset, evidence->upsets) {
        if (upset->pair == pair && kmr_ctl_schedule_survives(upset->fate)) {
            return true;
        }
    }
    return false;
}

void kmr_ctl_rule_move(const struct kmr_ctl_evidence *evidence,
                       struct kmr_ctl_ruling *ruling)
{
    const struct kmr_ctl_plan *plan = evidence->plan;

    KMR_INFO_EACH(pair, evidence->cluster->status->pairs) {
        auto move = kmr_ctl_plan_find(plan, KMR_CTL_MOVE, pair->name);

        if (move ? !move->urgent : is_taken_along(evidence, pair)) {
            judge_move(plan, pair, move && move->asked, ruling);
        }
    }
}
