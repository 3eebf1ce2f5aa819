/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Applies the rules of docs/design/ownership.md to a supposed failure. The
 * result is only shown, and never decides anything. It assumes that fencing
 * works, and ignores Pacemaker's constraints.
 */
#include "kemarictl/doctor/host_loss.h"

#include <glib.h>

#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/task.h"

/* The worst effect comes first. */
enum effect {
    DOWN,
    WAITS,
    UNKNOWN,
    REBOOTS,
    WAITS_FOR_FENCING,
    TAKEOVER,
    LOSES_STANDBY,
    NONE
};

static const struct {
    const char *name;
    enum kmr_ctl_verdict verdict;
    const char *text; /* continues "2 VMs" */
} effects[] = {
    [DOWN] = { "down", KMR_CTL_CRITICAL, "would be down" },
    [WAITS] = { "waits", KMR_CTL_CRITICAL, "would wait until a node returns" },
    [UNKNOWN] = { "unknown", KMR_CTL_UNKNOWN, "cannot be judged now" },
    [REBOOTS] = { "reboots", KMR_CTL_WARNING, "would reboot on another host" },
    [WAITS_FOR_FENCING] = { "waits-for-fencing", KMR_CTL_WARNING,
                            "would continue after fencing" },
    [TAKEOVER] = { "takeover", KMR_CTL_OK, "would continue on another host" },
    [LOSES_STANDBY] = { "loses-standby", KMR_CTL_OK, "would lose the standby" },
    [NONE] = { .verdict = KMR_CTL_OK },
};

static enum effect delay_of_fencing(const struct kmr_ctl_host_loss *loss)
{
    if (loss->quorum == KMR_CTL_QUORUM_LOST ||
        kmr_ctl_pacemaker_lacks_fencing(loss->cluster)) {
        return WAITS;
    }
    return WAITS_FOR_FENCING;
}

/*
 * Returns what the next ownership record would wait for, or NONE (R3, R5). A
 * majority of the voters needs no quorum of Corosync.
 */
static enum effect delay_of_vote(const struct kmr_ctl_host_loss *loss,
                                 const struct kmr_info_pair *pair)
{
    size_t voters = kmr_info_count(pair->voters), left = 0;
    bool loses_voter = false;

    KMR_INFO_EACH(voter, pair->voters) {
        const struct kmr_info_member *member =
            KMR_INFO_FIND(loss->cluster->status->members, name, voter);

        if (strcmp(voter, loss->node) == 0) {
            loses_voter = true;
        } else if (!kmr_info_contains(pair->missing_voters, voter)) {
            left += member && member->responsive;
        }
    }
    if (voters == 2 && loses_voter && left == 1) {
        return delay_of_fencing(loss);
    }
    return 2 * left > voters ? NONE : WAITS;
}

/* Returns true if another host is in service, and has the VM's data (R8). */
static bool can_boot_elsewhere(const struct kmr_ctl_host_loss *loss,
                               const struct kmr_info_pair *pair)
{
    const struct kmr_info_replicated_disks *disks = &pair->replicated_disks;

    KMR_INFO_EACH(host, loss->hosts) {
        bool has_data =
            !disks->present || kmr_info_contains(disks->current, host->name);

        if (has_data && !g_str_equal(host->name, loss->node) &&
            g_str_equal(host->state, "online") && !host->vote_only &&
            !kmr_ctl_pacemaker_is_down(loss->cluster, host->name)) {
            return true;
        }
    }
    return false;
}

static enum effect lose_primary(const struct kmr_ctl_host_loss *loss,
                                const struct kmr_info_pair *pair)
{
    enum effect delay = delay_of_vote(loss, pair);

    if (!kmr_ctl_pair_status_is(pair, "protected")) {
        if (delay != WAITS && loss->quorum != KMR_CTL_QUORUM_LOST &&
            can_boot_elsewhere(loss, pair)) {
            return REBOOTS;
        }
        return DOWN;
    }
    /* Only fencing keeps the old primary from writing to shared disks (R6). */
    if (!pair->replicated_disks.present && !pair->reserved) {
        delay = MIN(delay, delay_of_fencing(loss));
    }
    /* The guest would run, but maybe twice, or without its clients or disks. */
    if (*pair->unsafe_fencing || *pair->network.reason ||
        g_str_equal(pair->reason_code, "storage") ||
        *pair->standby_storage_fault) {
        return MIN(delay, UNKNOWN);
    }
    return MIN(delay, TAKEOVER);
}

static enum effect effect_of_role(const struct kmr_ctl_host_loss *loss,
                                  const struct kmr_info_pair *pair)
{
    if (strcmp(pair->primary.node, loss->node) == 0) {
        return lose_primary(loss, pair);
    }
    if (strcmp(pair->standby.node, loss->node) != 0) {
        return NONE;
    }
    /* Output is held until the record no longer names the standby (R1). */
    return kmr_ctl_pair_status_is(pair, "protected")
               ? MIN(delay_of_vote(loss, pair), LOSES_STANDBY)
               : LOSES_STANDBY;
}

static enum effect effect_on(const struct kmr_ctl_host_loss *loss,
                             const struct kmr_info_pair *pair)
{
    if (kmr_ctl_pair_status_is(pair, "stopped") ||
        kmr_ctl_pair_status_is(pair, "failed")) {
        return NONE;
    }
    if (loss->quorum == KMR_CTL_QUORUM_FATAL) {
        return DOWN;
    }
    if (pair->stale || kmr_ctl_pair_status_is(pair, "holding") ||
        kmr_ctl_pair_status_is(pair, "migrating")) {
        return UNKNOWN;
    }
    return MIN(effect_of_role(loss, pair),
               loss->quorum == KMR_CTL_QUORUM_UNKNOWN ? UNKNOWN : NONE);
}

bool kmr_ctl_host_loss_defeats(const struct kmr_ctl_host_loss *loss,
                               const struct kmr_info_pair *pair)
{
    return kmr_ctl_pair_status_is_fresh(pair, "protected") &&
           effect_on(loss, pair) <= WAITS;
}

struct kmr_info_loss kmr_ctl_host_loss_predict(
    const struct kmr_ctl_host_loss *loss)
{
    bool loses_quorum = loss->quorum == KMR_CTL_QUORUM_LOST ||
                        loss->quorum == KMR_CTL_QUORUM_FATAL;
    g_autoptr(GString) text =
        g_string_new(loses_quorum ? "quorum would be lost" : "");
    struct kmr_info_loss result = { .present = true };
    unsigned counts[NONE] = { 0 };
    /* A loss of quorum is at least a warning. */
    enum effect worst = loses_quorum ? WAITS_FOR_FENCING : NONE;

    KMR_INFO_EACH(pair, loss->cluster->status->pairs) {
        enum effect effect = effect_on(loss, pair);

        if (effect != NONE) {
            struct kmr_info_affected_vm vm = { .name = pair->name,
                                               .effect = effects[effect].name };

            KMR_CTL_APPEND_COPY(result.vms, vm);
            counts[effect]++;
            worst = MIN(worst, effect);
        }
    }
    for (size_t i = 0; i < NONE; i++) {
        if (counts[i] > 0) {
            g_string_append_printf(text, "%s%u VM%s %s", text->len ? "; " : "",
                                   counts[i], counts[i] == 1 ? "" : "s",
                                   effects[i].text);
        }
    }
    KMR_INFO_SORT(result.vms, name);
    result.verdict = kmr_ctl_pair_status_verdict_text(effects[worst].verdict);
    result.text =
        text->len ? kmr_ctl_text("%s", text->str) : "no VM would be affected";
    if (loss->quorum != KMR_CTL_QUORUM_UNKNOWN) {
        result.quorate = json_boolean(!loses_quorum);
    }
    return result;
}
