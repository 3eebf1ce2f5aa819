/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks that each node can be fenced, and is dead once it counts as fenced. */
#include "kemarictl/doctor/needs_fencing.h"

#include <stdlib.h>

#include "cluster/fence_devices.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/doctor/needs_guest.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"

/* Pacemaker 3.0.2 has added the first name of each pair. */
#define ENABLED "fencing-enabled stonith-enabled"
#define WATCHDOG_TIMEOUT "fencing-watchdog-timeout stonith-watchdog-timeout"
#define FENCER_TIMEOUT "fencing-timeout stonith-timeout"

#define SBD_DEFAULT_TIMEOUT_S 5
/* After the loss of quorum, sbd feeds the watchdog for this long. */
#define SBD_REACTION_S 4
#define FENCER_DEFAULT_TIMEOUT_S 60
#define QDEVICE_DEFAULT_SYNC_MS 30000

/* Returns a duration in seconds, which are rounded up, or -1 if negative. */
static long parse_s(const char *text)
{
    char *unit;
    long value = strtol(text, &unit, 10);

    if (value < 0) {
        return -1;
    }
    value = MIN(value, G_MAXINT);
    unit += strspn(unit, " ");
    if (g_ascii_strncasecmp(unit, "ms", 2) == 0) {
        return (value + 999) / 1000;
    }
    return value * (g_ascii_tolower(*unit) == 'h'   ? 3600
                    : g_ascii_tolower(*unit) == 'm' ? 60
                                                    : 1);
}

static bool uses_watchdog(const struct kmr_ctl_facts *facts, const char *node)
{
    struct kmr_ctl_property timeout = { 0 };

    while (kmr_ctl_facts_next_property(facts, WATCHDOG_TIMEOUT, &timeout)) {
        if (parse_s(timeout.value) != 0) {
            return !node ||
                   kmr_fence_devices_allow_watchdog(facts->config, node);
        }
    }
    return false;
}

/* ---- The devices ---- */

void kmr_ctl_needs_fencing_enabled(struct kmr_ctl_facts *facts)
{
    struct kmr_ctl_property enabled = { 0 };

    while (kmr_ctl_facts_next_property(facts, ENABLED, &enabled)) {
        g_autofree char *value = g_ascii_strdown(enabled.value, -1);

        if (g_strv_contains(KMR_ARGV("false", "off", "no", "n", "0"), value)) {
            kmr_ctl_facts_report_property(facts, &enabled, "true");
        }
    }
}

static bool is_started(const char *device)
{
    const xmlNode *resources = kmr_ctl_pacemaker_section("resources");

    return !resources || kmr_xml_findf(resources,
                                       ".//resource[@id='%s'][@active='true']"
                                       "[@failed='false']",
                                       device);
}

static bool has_not_failed(const char *device)
{
    return is_started(device) ||
           !kmr_xml_findf(kmr_ctl_pacemaker_section("failures"),
                          "failure[@op_key='%s_start_0']", device);
}

/* Reports the nodes that lose their last device by `filter`, and only by it. */
static void require_device(struct kmr_ctl_facts *facts,
                           kmr_fence_devices_filter *weaker,
                           kmr_fence_devices_filter *filter)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);

    for (char **node = nodes; *node; node++) {
        if (!uses_watchdog(facts, *node) &&
            !kmr_fence_devices_cover(facts->config, *node, filter) &&
            (!filter ||
             kmr_fence_devices_cover(facts->config, *node, weaker))) {
            KMR_CTL_UNMET(facts, .name = *node);
        }
    }
}

void kmr_ctl_needs_fencing_device(struct kmr_ctl_facts *facts)
{
    require_device(facts, NULL, NULL);
}

void kmr_ctl_needs_fencing_working_device(struct kmr_ctl_facts *facts)
{
    require_device(facts, NULL, has_not_failed);
}

/* Pacemaker starts nothing without quorum, or while a node awaits fencing. */
void kmr_ctl_needs_fencing_started_device(struct kmr_ctl_facts *facts)
{
    if (!KMR_INFO_FIND(facts->unmet, id, "no-quorum") &&
        !KMR_INFO_FIND(facts->unmet, id, "node-not-fenced")) {
        require_device(facts, has_not_failed, is_started);
    }
}

/* Before the fencing, Pacemaker starts nothing on a host that has returned. */
static bool waits_for_instance(const struct kmr_ctl_facts *facts,
                               const struct kmr_info_pair *pair)
{
    bool has_host = false;

    KMR_INFO_EACH(member, facts->status->members) {
        if (!member->responsive || member->vote_only ||
            g_str_equal(member->name, pair->primary.node)) {
            continue;
        }
        if (kmr_xml_findf(kmr_ctl_pacemaker_section("resources"),
                          ".//resource[@id='%s']/node[@name='%s']",
                          pair->resource, member->name)) {
            return false;
        }
        has_host = true;
    }
    return has_host;
}

/* With more voters, and disks of its own, a held guest waits only for votes. */
static bool waits_for_fencing(const struct kmr_ctl_facts *facts,
                              const struct kmr_info_pair *pair)
{
    return kmr_ctl_needs_guest_is_down(facts, pair) ||
           (kmr_ctl_needs_guest_seeks_standby(pair) &&
            waits_for_instance(facts, pair)) ||
           (kmr_ctl_pair_status_is(pair, "holding") &&
            kmr_ctl_pair_status_needs_fencing(pair));
}

/*
 * Until it has elected a DC, Pacemaker takes each node for unclean. Nobody must
 * be asked to confirm that a member of Corosync is off.
 */
void kmr_ctl_needs_fencing_lost_nodes(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);
    bool waits = false;

    KMR_INFO_EACH(pair, facts->pairs) {
        waits |= waits_for_fencing(facts, pair);
        /* Pacemaker need not know that, for example if it is stopped. */
        if (kmr_ctl_needs_guest_waits_for(pair, KMR_WAIT_FENCING) &&
            (kmr_ctl_needs_guest_is_down(facts, pair) ||
             pair->primary.present || pair->standby.present)) {
            KMR_CTL_UNMET(facts, .node = pair->wait_node);
        }
    }
    for (char **node = nodes; waits && facts->status->quorate && *node;
         node++) {
        const struct kmr_info_member *member =
            kmr_ctl_facts_member(facts, *node);

        if ((!member || !member->corosync) &&
            !g_str_equal(*node, facts->local) &&
            kmr_xml_findf(kmr_ctl_pacemaker_section("nodes"),
                          "node[@name='%s'][@unclean='true'][@online='false']",
                          *node)) {
            KMR_CTL_UNMET(facts, .node = *node);
        }
    }
}

static void report_doubt(struct kmr_ctl_facts *facts, const char *node,
                         enum kmr_fence_doubt doubt, const char *device)
{
    g_autofree char *cause = NULL, *command = NULL, *action = NULL;

    if (doubt == KMR_FENCE_DOUBT_FABRIC) {
        cause = g_strdup_printf("%s leaves %s running", device, node);
        action = g_strdup_printf(
            "use three nodes with replicated or reserved disks, or put a power "
            "device into each fencing level, as with: pcs stonith level add 1 "
            "%s %s POWER_DEVICE",
            node, device);
    } else if (doubt == KMR_FENCE_DOUBT_CYCLE) {
        cause = g_strdup_printf("%s succeeds before %s is off (method=cycle)",
                                device, node);
        command = g_strdup_printf("pcs stonith update %s method=onoff", device);
        action =
            g_strconcat("replace it if it cannot switch off, or else run: ",
                        command, NULL);
    } else {
        cause =
            g_strdup_printf("%s is told not to switch %s off", device, node);
        command = g_strdup_printf(
            "pcs stonith update %s pcmk_off_action= pcmk_reboot_action=",
            device);
        action = g_strconcat("run: ", command, NULL);
    }
    KMR_CTL_UNMET(facts, .value = cause, .wanted = action, .command = command);
}

void kmr_ctl_needs_fencing_power(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);

    for (char **node = nodes; *node; node++) {
        g_autofree char *device = NULL;
        enum kmr_fence_doubt doubt =
            kmr_fence_devices_doubt(facts->config, *node,
                                    kmr_ctl_settings()->fabric, &device);

        if (doubt != KMR_FENCE_DOUBT_NONE &&
            !kmr_ctl_facts_only_votes(facts, *node)) {
            report_doubt(facts, *node, doubt, device);
        }
    }
}

/* ---- SBD's watchdog ---- */

static long sbd_s_of(const struct kmr_ctl_facts *facts, const char *node)
{
    return (long)kmr_ctl_json_int(json_object_get(facts->surveys, node),
                                  "sbd_s");
}

/* Returns the longest SBD_WATCHDOG_TIMEOUT that Pacemaker relies on, or 0. */
static long longest_sbd_s(const struct kmr_ctl_facts *facts)
{
    const json_t *survey;
    const char *node;
    long longest_s = 0;

    json_object_foreach(facts->surveys, node, survey) {
        if (uses_watchdog(facts, node)) {
            longest_s = MAX(longest_s, sbd_s_of(facts, node));
        }
    }
    return longest_s;
}

/* A negative value means twice SBD's own timeout. */
static long assumed_s(const struct kmr_ctl_property *timeout, long sbd_s)
{
    long value = parse_s(timeout->value);

    return value < 0 ? 2 * (sbd_s ? sbd_s : SBD_DEFAULT_TIMEOUT_S) : value;
}

long kmr_ctl_needs_fencing_watchdog_s(const struct kmr_ctl_facts *facts)
{
    struct kmr_ctl_property timeout = { 0 };
    long longest_s = 0;

    while (kmr_ctl_facts_next_property(facts, WATCHDOG_TIMEOUT, &timeout)) {
        long each_s = assumed_s(&timeout, sbd_s_of(facts, facts->local));

        longest_s = MAX(longest_s, each_s);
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

void kmr_ctl_needs_fencing_sbd_config(struct kmr_ctl_facts *facts)
{
    const json_t *survey;
    const char *node;

    json_object_foreach(facts->surveys, node, survey) {
        if (json_object_get(survey, "sbd_s") && sbd_s_of(facts, node) == 0 &&
            uses_watchdog(facts, node)) {
            KMR_CTL_UNMET(facts, .node = node);
        }
    }
}

void kmr_ctl_needs_fencing_sbd_majority(struct kmr_ctl_facts *facts)
{
    if (longest_sbd_s(facts) &&
        kmr_ctl_facts_corosync("quorum.two_node", 0) == 1) {
        KMR_CTL_UNMET(facts, .name = "two_node");
    }
}

void kmr_ctl_needs_fencing_sbd_qdevice(struct kmr_ctl_facts *facts)
{
    long sync_s = longest_sbd_s(facts) ? qdevice_sync_s() : 0;
    g_autofree char *wanted = g_strdup_printf("%ld", sync_s);
    const json_t *survey;
    const char *node;

    json_object_foreach(facts->surveys, node, survey) {
        long sbd_s = sbd_s_of(facts, node);
        g_autofree char *value = g_strdup_printf("%ld", sbd_s);

        if (sbd_s && sbd_s < sync_s && uses_watchdog(facts, node)) {
            KMR_CTL_UNMET(facts, .node = node, .value = value,
                          .wanted = wanted);
        }
    }
}

void kmr_ctl_needs_fencing_sbd_timeout(struct kmr_ctl_facts *facts)
{
    long sbd_s = longest_sbd_s(facts);
    long reset_s = sbd_s ? qdevice_sync_s() + SBD_REACTION_S + sbd_s : 0;
    g_autofree char *wanted =
        g_strdup_printf("%ld", MAX(reset_s + 1, 2 * sbd_s));
    struct kmr_ctl_property timeout = { 0 };

    while (kmr_ctl_facts_next_property(facts, WATCHDOG_TIMEOUT, &timeout)) {
        long fenced_s = assumed_s(&timeout, sbd_s);

        if (fenced_s != 0 && fenced_s <= reset_s) {
            g_snprintf(timeout.value, sizeof(timeout.value),
                       "%ld s, but counts as fenced after %ld s", reset_s,
                       fenced_s);
            kmr_ctl_facts_report_property(facts, &timeout, wanted);
        }
    }
}

/* The fencer gives up after 1.2 times its timeout, even for a watchdog. */
void kmr_ctl_needs_fencing_sbd_patience(struct kmr_ctl_facts *facts)
{
    long watchdog_s = kmr_ctl_needs_fencing_watchdog_s(facts);
    g_autofree char *wanted = g_strdup_printf("%ld", 2 * watchdog_s);
    struct kmr_ctl_property limit = { 0 };
    bool more = kmr_ctl_facts_next_property(facts, FENCER_TIMEOUT, &limit);

    if (!more) {
        limit = (struct kmr_ctl_property){ .name = "stonith-timeout",
                                           .is_plain = true };
    }
    do {
        long limit_s = parse_s(limit.value);

        if (watchdog_s >=
            (limit_s > 0 ? limit_s : FENCER_DEFAULT_TIMEOUT_S) * 6 / 5) {
            g_snprintf(limit.value, sizeof(limit.value), "%ld", watchdog_s);
            kmr_ctl_facts_report_property(facts, &limit, wanted);
        }
    } while (more &&
             kmr_ctl_facts_next_property(facts, FENCER_TIMEOUT, &limit));
}

void kmr_ctl_needs_fencing_sbd_fifth_node(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);

    if (g_strv_length(nodes) == 4 && uses_watchdog(facts, NULL) &&
        !kmr_ctl_facts_has_qdevice()) {
        KMR_CTL_UNMET(facts, .name = "nodes");
    }
}
