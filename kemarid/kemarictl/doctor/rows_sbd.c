/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The conditions under which SBD's watchdog proves that a node is dead. */
#include "cluster/fence_devices.h"
#include "kemarictl/doctor/property.h"
#include "kemarictl/doctor/rows.h"

/* Each property has two names. Pacemaker 3.0.2 has added the first. */
#define WATCHDOG_TIMEOUT "fencing-watchdog-timeout stonith-watchdog-timeout"
#define FENCER_TIMEOUT "fencing-timeout stonith-timeout"

#define SBD_DEFAULT_TIMEOUT_S 5
/* After the loss of quorum, sbd feeds the watchdog for this long. */
#define SBD_REACTION_S 4
#define FENCER_DEFAULT_TIMEOUT_S 60
#define QDEVICE_DEFAULT_SYNC_MS 30000

bool kmr_ctl_rows_sbd_is_used(const struct kmr_ctl_facts *facts,
                              const char *node)
{
    KMR_INFO_EACH(timeout, kmr_ctl_property_list(facts, WATCHDOG_TIMEOUT)) {
        if (kmr_ctl_property_seconds(timeout) != 0) {
            return !node ||
                   kmr_fence_devices_allow_watchdog(facts->config, node);
        }
    }
    return false;
}

/* Returns the longest SBD_WATCHDOG_TIMEOUT that Pacemaker relies on, or 0. */
static long longest_sbd_s(const struct kmr_ctl_facts *facts)
{
    long longest_s = 0;

    KMR_INFO_EACH(node, facts->surveyed) {
        if (kmr_ctl_rows_sbd_is_used(facts, node->name)) {
            longest_s = MAX(longest_s, node->survey.sbd_s);
        }
    }
    return longest_s;
}

/*
 * Returns after how long Pacemaker takes a lost node for reset. A negative
 * `timeout` means twice SBD's own, `sbd_s`, which is 0 if unknown.
 */
static long assumed_s(const struct kmr_ctl_property *timeout, long sbd_s)
{
    long value = kmr_ctl_property_seconds(timeout);

    if (value >= 0) {
        return value;
    }
    return 2 * (sbd_s ? sbd_s : SBD_DEFAULT_TIMEOUT_S);
}

long kmr_ctl_rows_sbd_watchdog_s(const struct kmr_ctl_facts *facts)
{
    long longest_s = 0;

    KMR_INFO_EACH(timeout, kmr_ctl_property_list(facts, WATCHDOG_TIMEOUT)) {
        longest_s =
            MAX(longest_s, assumed_s(timeout, facts->local->survey.sbd_s));
    }
    return longest_s;
}

/* An isolated node learns of its lost quorum only after this time. */
static long qdevice_sync_s(void)
{
    return kmr_ctl_facts_has_qdevice()
               ? kmr_ctl_facts_corosync("quorum.device.sync_timeout",
                                        QDEVICE_DEFAULT_SYNC_MS) /
                     1000
               : 0;
}

/* A survey has an `sbd_s` of 0 if the node has no configuration of SBD. */
static void check_config(struct kmr_ctl_facts *facts,
                         const struct kmr_ctl_node_facts *node)
{
    if (node->survey.has_sbd_s && node->survey.sbd_s == 0 &&
        kmr_ctl_rows_sbd_is_used(facts, node->name)) {
        KMR_CTL_UNMET(facts, .node = node->name);
    }
}

static void check_majority(struct kmr_ctl_facts *facts)
{
    if (longest_sbd_s(facts) &&
        kmr_ctl_facts_corosync("quorum.two_node", 0) == 1) {
        KMR_CTL_UNMET(facts);
    }
}

static void check_qdevice(struct kmr_ctl_facts *facts)
{
    long sync_s = longest_sbd_s(facts) ? qdevice_sync_s() : 0;

    KMR_INFO_EACH(node, facts->surveyed) {
        long sbd_s = node->survey.sbd_s;

        if (sbd_s && sbd_s < sync_s &&
            kmr_ctl_rows_sbd_is_used(facts, node->name)) {
            KMR_CTL_UNMET(facts, .node = node->name,
                          .value = kmr_ctl_text("%ld", sbd_s),
                          .wanted = kmr_ctl_text("%ld", sync_s));
        }
    }
}

/*
 * An isolated node has to reset itself (`reset_s`) before Pacemaker takes it
 * for fenced (`fenced_s`).
 */
static void check_timeout(struct kmr_ctl_facts *facts)
{
    long sbd_s = longest_sbd_s(facts);
    long reset_s = sbd_s ? qdevice_sync_s() + SBD_REACTION_S + sbd_s : 0;

    KMR_INFO_EACH(timeout, kmr_ctl_property_list(facts, WATCHDOG_TIMEOUT)) {
        long fenced_s = assumed_s(timeout, sbd_s);

        if (fenced_s != 0 && fenced_s <= reset_s) {
            /* The row's {value} is this text, in place of the property's. */
            timeout->value =
                kmr_ctl_text("%ld s, but counts as fenced after %ld s", reset_s,
                             fenced_s);
            kmr_ctl_property_report(facts, timeout,
                                    kmr_ctl_text("%ld",
                                                 MAX(reset_s + 1, 2 * sbd_s)));
        }
    }
}

/* The fencer gives up after 1.2 times its timeout, even for a watchdog. */
static void check_patience(struct kmr_ctl_facts *facts)
{
    long watchdog_s = kmr_ctl_rows_sbd_watchdog_s(facts);
    struct kmr_ctl_property unset = { .name = "stonith-timeout", .value = "" };
    auto limits = kmr_ctl_property_list(facts, FENCER_TIMEOUT);

    if (!limits) {
        KMR_CTL_APPEND(limits, &unset);
    }
    KMR_INFO_EACH(limit, limits) {
        long limit_s = kmr_ctl_property_seconds(limit);

        if (watchdog_s >=
            (limit_s > 0 ? limit_s : FENCER_DEFAULT_TIMEOUT_S) * 6 / 5) {
            /* The row's {value} is the watchdog's time, not the property's. */
            limit->value = kmr_ctl_text("%ld", watchdog_s);
            kmr_ctl_property_report(facts, limit,
                                    kmr_ctl_text("%ld", 2 * watchdog_s));
        }
    }
}

static void check_fifth_node(struct kmr_ctl_facts *facts)
{
    if (kmr_info_count(facts->nodes) == 4 &&
        kmr_ctl_rows_sbd_is_used(facts, NULL) && !kmr_ctl_facts_has_qdevice()) {
        KMR_CTL_UNMET(facts);
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_sbd[] = {
    /* With `stonith-watchdog-timeout`, each node has SBD's configuration. */
    {
        .id = "sbd-unconfigured",
        .topic = "fencing",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_ANY_BOOT,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_survey = check_config,
        .cause = "Pacemaker relies on SBD's watchdog, but there is no "
                 "/etc/default/sbd or /etc/sysconfig/sbd, so a guest could "
                 "run twice",
        .command = "pcs stonith sbd enable",
    },
    /* SBD's watchdog is not used with `two_node`. */
    {
        .id = "sbd-two-nodes",
        .topic = "fencing",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_ANY_BOOT,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check = check_majority,
        .cause = "SBD's watchdog cannot choose between two nodes, so a guest "
                 "could run twice",
        .action = "add a vote-only node or a quorum device, or unset "
                  "stonith-watchdog-timeout",
    },
    /* `SBD_WATCHDOG_TIMEOUT` is at least a quorum device's `sync_timeout`. */
    {
        .id = "sbd-quorum-device",
        .topic = "fencing",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_ANY_BOOT,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check = check_qdevice,
        .cause = "SBD ignores a quorum device whose sync_timeout ({wanted} s) "
                 "exceeds SBD_WATCHDOG_TIMEOUT ({value} s), so a guest could "
                 "run twice",
        .action = "raise the latter in SBD's configuration file",
    },
    /*
     * `stonith-watchdog-timeout` exceeds `SBD_WATCHDOG_TIMEOUT` plus any
     * `sync_timeout` by more than 4 s.
     */
    {
        .id = "sbd-timeout",
        .topic = "fencing",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_ANY_BOOT,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check = check_timeout,
        .cause = "an isolated node can run for {value}, so a guest could run "
                 "twice",
    },
    /* `stonith-timeout` outlasts the watchdog. */
    {
        .id = "sbd-fencer-timeout",
        .topic = "fencing",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_NEW_VM,
        .flags = KMR_CTL_ROW_STALLS_FENCING,
        .check = check_patience,
        .cause = "SBD's watchdog fences a node in {value} s, but Pacemaker "
                 "gives up earlier",
    },
    /* Four nodes use fence devices instead of SBD's watchdog. */
    {
        .id = "sbd-four-nodes",
        .topic = "quorum",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .check = check_fifth_node,
        .cause = "a failure while one node is off ends all guests, because "
                 "SBD resets a node without quorum",
        .action = "add a fifth node",
    },
    {},
};
