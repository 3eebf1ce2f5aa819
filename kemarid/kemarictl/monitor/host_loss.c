/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Applies the rules of docs/design/ownership.md to a supposed failure. The
 * result is only shown, and never decides anything. It assumes that fencing
 * works, and ignores Pacemaker's constraints.
 */
#include "kemarictl/monitor/host_loss.h"

#include <glib.h>

#include "kemarictl/monitor/summary.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/pacemaker.h"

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
    return loss->quorum == KMR_CTL_QUORUM_LOST ||
                   kmr_ctl_pacemaker_fencing_is_disabled()
               ? WAITS
               : WAITS_FOR_FENCING;
}

/*
 * Returns what the next ownership record would wait for, or NONE (R3, R5). A
 * majority of the voters needs no quorum of Corosync.
 */
static enum effect delay_of_vote(const struct kmr_ctl_host_loss *loss,
                                 const json_t *pair)
{
    const json_t *members = json_object_get(loss->status, "members");
    const json_t *voters = json_object_get(pair, "voters"), *voter;
    size_t left = 0, i;
    bool loses_voter = false;

    json_array_foreach(voters, i, voter) {
        const char *name = json_string_value(voter);

        if (strcmp(name, loss->node) == 0) {
            loses_voter = true;
        } else if (!kmr_ctl_json_contains(json_object_get(pair,
                                                          "missing_voters"),
                                          voter)) {
            left += kmr_ctl_json_bool(kmr_ctl_json_find(members, "name", name),
                                      "responsive");
        }
    }
    if (json_array_size(voters) == 2 && loses_voter && left == 1) {
        return delay_of_fencing(loss);
    }
    return 2 * left > json_array_size(voters) ? NONE : WAITS;
}

/* Returns true if another host is in service, and has the VM's data (R8). */
static bool can_boot_elsewhere(const struct kmr_ctl_host_loss *loss,
                               const json_t *pair)
{
    const json_t *disks = kmr_ctl_pair_status_disks(pair), *host;
    size_t i;

    json_array_foreach(loss->hosts, i, host) {
        bool has_data =
            !disks || kmr_ctl_json_contains(json_object_get(disks, "current"),
                                            json_object_get(host, "name"));

        if (has_data && !kmr_ctl_json_is(host, "name", loss->node) &&
            kmr_ctl_json_is(host, "state", "online") &&
            !kmr_ctl_pacemaker_is_down_on(kmr_ctl_json_str(host, "name")) &&
            !kmr_ctl_json_bool(host, "vote_only")) {
            return true;
        }
    }
    return false;
}

static enum effect lose_primary(const struct kmr_ctl_host_loss *loss,
                                const json_t *pair)
{
    enum effect delay = delay_of_vote(loss, pair);

    if (!kmr_ctl_pair_status_is(pair, "protected")) {
        return delay != WAITS && loss->quorum != KMR_CTL_QUORUM_LOST &&
                       can_boot_elsewhere(loss, pair)
                   ? REBOOTS
                   : DOWN;
    }
    /* Only fencing keeps the old primary from writing to shared disks (R6). */
    if (!kmr_ctl_pair_status_disks(pair) &&
        !kmr_ctl_json_bool(pair, "reserved")) {
        delay = MIN(delay, delay_of_fencing(loss));
    }
    /* The guest would run, but maybe twice, or without its clients or disks. */
    if (*kmr_ctl_pair_status_fencing_fault(pair) ||
        *kmr_ctl_pair_status_network_fault(pair) ||
        kmr_ctl_json_is(pair, "reason_code", "storage") ||
        *kmr_ctl_pair_status_standby_storage_fault(pair)) {
        return MIN(delay, UNKNOWN);
    }
    return MIN(delay, TAKEOVER);
}

static enum effect effect_of_role(const struct kmr_ctl_host_loss *loss,
                                  const json_t *pair)
{
    if (strcmp(kmr_ctl_pair_status_node(pair, "primary"), loss->node) == 0) {
        return lose_primary(loss, pair);
    }
    if (strcmp(kmr_ctl_pair_status_node(pair, "standby"), loss->node) != 0) {
        return NONE;
    }
    /* Output is held until the record no longer names the standby (R1). */
    return kmr_ctl_pair_status_is(pair, "protected")
               ? MIN(delay_of_vote(loss, pair), LOSES_STANDBY)
               : LOSES_STANDBY;
}

static enum effect effect_on(const struct kmr_ctl_host_loss *loss,
                             const json_t *pair)
{
    if (kmr_ctl_pair_status_is(pair, "stopped") ||
        kmr_ctl_pair_status_is(pair, "failed")) {
        return NONE;
    }
    if (loss->quorum == KMR_CTL_QUORUM_FATAL) {
        return DOWN;
    }
    if (kmr_ctl_json_bool(pair, "stale") ||
        kmr_ctl_pair_status_is(pair, "holding") ||
        kmr_ctl_pair_status_is(pair, "migrating")) {
        return UNKNOWN;
    }
    return MIN(effect_of_role(loss, pair),
               loss->quorum == KMR_CTL_QUORUM_UNKNOWN ? UNKNOWN : NONE);
}

bool kmr_ctl_host_loss_defeats(const struct kmr_ctl_host_loss *loss,
                               const json_t *pair)
{
    return kmr_ctl_pair_status_is_fresh(pair, "protected") &&
           effect_on(loss, pair) <= WAITS;
}

json_t *kmr_ctl_host_loss_predict(const struct kmr_ctl_host_loss *loss)
{
    bool loses_quorum = loss->quorum == KMR_CTL_QUORUM_LOST ||
                        loss->quorum == KMR_CTL_QUORUM_FATAL;
    g_autoptr(GString) text =
        g_string_new(loses_quorum ? "quorum would be lost" : "");
    json_t *vms = json_array(), *pair;
    unsigned counts[NONE] = { 0 };
    /* A loss of quorum is at least a warning. */
    enum effect worst = loses_quorum ? WAITS_FOR_FENCING : NONE;
    size_t i;

    json_array_foreach(json_object_get(loss->status, "pairs"), i, pair) {
        enum effect effect = effect_on(loss, pair);

        if (effect != NONE) {
            json_auto_t *vm =
                json_pack("{s:s, s:s}", "name", kmr_ctl_json_str(pair, "name"),
                          "effect", effects[effect].name);

            kmr_ctl_json_insert_by_name(vms, vm);
            counts[effect]++;
            worst = MIN(worst, effect);
        }
    }
    for (i = 0; i < NONE; i++) {
        if (counts[i] > 0) {
            g_string_append_printf(text, "%s%u VM%s %s", text->len ? "; " : "",
                                   counts[i], counts[i] == 1 ? "" : "s",
                                   effects[i].text);
        }
    }
    return json_pack("{s:s, s:o, s:s, s:o}", "verdict",
                     kmr_ctl_summary_verdict_text(effects[worst].verdict),
                     "quorate",
                     loss->quorum == KMR_CTL_QUORUM_UNKNOWN
                         ? json_null()
                         : json_boolean(!loses_quorum),
                     "text", text->len ? text->str : "no VM would be affected",
                     "vms", vms);
}
