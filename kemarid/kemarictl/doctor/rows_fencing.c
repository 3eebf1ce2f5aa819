/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The conditions under which a lost node is fenced, and is then dead. */
#include "cluster/fence_devices.h"
#include "kemarictl/doctor/property.h"
#include "kemarictl/doctor/rows.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/cib_rule.h"

/* These are two names of one property. Pacemaker 3.0.2 has added the first. */
#define ENABLED "fencing-enabled stonith-enabled"

static void check_enabled(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(enabled, kmr_ctl_property_list(facts, ENABLED)) {
        if (kmr_ctl_cib_is_false(enabled->value)) {
            kmr_ctl_property_report(facts, enabled, "true");
        }
    }
}

/* ---- The devices ---- */

/* Without crm_mon's output, a device gets the benefit of the doubt. */
static bool is_started(const char *device, const void *mon)
{
    return !mon ||
           kmr_xml_findf(
               mon,
               "resources//resource[@id='%s'][@active='true'][@failed='false']",
               device);
}

static bool has_not_failed(const char *device, const void *mon)
{
    return is_started(device, mon) ||
           !kmr_xml_findf(mon, "failures/failure[@op_key='%s_start_0']",
                          device);
}

/*
 * Returns true if the watchdog can fence `node`, or a device that passes the
 * filter `works`. With NULL, any enabled device will do.
 */
static bool is_covered(const struct kmr_ctl_facts *facts,
                       const struct kmr_ctl_node_facts *node,
                       kmr_fence_devices_filter *works)
{
    return kmr_ctl_rows_sbd_is_used(facts, node->name) ||
           kmr_fence_devices_cover(facts->config, node->name, works,
                                   facts->mon);
}

static void check_device(struct kmr_ctl_facts *facts,
                         const struct kmr_ctl_node_facts *node)
{
    if (!is_covered(facts, node, NULL)) {
        KMR_CTL_UNMET(facts, .name = node->name);
    } else if (!is_covered(facts, node, has_not_failed)) {
        KMR_CTL_UNMET(facts, .row = "fence-device-failed", .name = node->name);
    }
}

/* Pacemaker starts nothing without quorum, or while a node awaits fencing. */
static void check_started(struct kmr_ctl_facts *facts,
                          const struct kmr_ctl_node_facts *node)
{
    if (!kmr_ctl_condition_found(facts, "no-quorum", NULL) &&
        !kmr_ctl_condition_found(facts, "node-not-fenced", NULL) &&
        !is_covered(facts, node, is_started) &&
        is_covered(facts, node, has_not_failed)) {
        KMR_CTL_UNMET(facts, .name = node->name);
    }
}

/* Reports a device whose success does not prove that the node is off. */
static void check_power(struct kmr_ctl_facts *facts,
                        const struct kmr_ctl_node_facts *node)
{
    g_autofree char *device = NULL;
    enum kmr_fence_doubt doubt =
        kmr_fence_devices_doubt(facts->config, node->name,
                                kmr_ctl_settings()->fabric, &device);
    struct kmr_ctl_case found = {};

    switch (doubt) {
    case KMR_FENCE_DOUBT_NONE:
        return;
    case KMR_FENCE_DOUBT_FABRIC:
        found.value = kmr_ctl_text("%s leaves %s running", device, node->name);
        found.wanted = kmr_ctl_text(
            "use three nodes with replicated or reserved disks, or put a power "
            "device into each fencing level, as with: pcs stonith level add 1 "
            "%s %s POWER_DEVICE",
            node->name, device);
        break;
    case KMR_FENCE_DOUBT_CYCLE:
        found.value =
            kmr_ctl_text("%s succeeds before %s is off (method=cycle)", device,
                         node->name);
        found.wanted = "replace it if it cannot switch off, or else run: ";
        found.command =
            kmr_ctl_text("pcs stonith update %s method=onoff", device);
        break;
    case KMR_FENCE_DOUBT_ACTION:
        found.value =
            kmr_ctl_text("%s is told not to switch %s off", device, node->name);
        found.wanted = "run: ";
        found.command = kmr_ctl_text(
            "pcs stonith update %s pcmk_off_action= pcmk_reboot_action=",
            device);
        break;
    }
    kmr_ctl_condition_report(facts, found);
}

/* ---- A lost node ---- */

/*
 * Returns true if other hosts could take a standby, but Pacemaker runs the VM's
 * resource on none of them. It starts nothing until each lost node is fenced.
 */
static bool waits_for_instance(const struct kmr_ctl_facts *facts,
                               const struct kmr_ctl_vm_facts *vm)
{
    bool has_host = false;

    KMR_INFO_EACH(member, facts->status->members) {
        if (!member->responsive || member->vote_only ||
            g_str_equal(member->name, vm->pair->primary.node)) {
            continue;
        }
        if (kmr_xml_findf(facts->mon,
                          "resources//resource[@id='%s']/node[@name='%s']",
                          vm->id, member->name)) {
            return false;
        }
        has_host = true;
    }
    return has_host;
}

/*
 * A held guest with replicated or reserved disks, and with more than two
 * voters, waits only for votes.
 */
static bool waits_for_fencing(const struct kmr_ctl_facts *facts,
                              const struct kmr_ctl_vm_facts *vm)
{
    return vm->down || (vm->seeks_standby && waits_for_instance(facts, vm)) ||
           (kmr_ctl_pair_status_is(vm->pair, "holding") &&
            kmr_ctl_pair_status_needs_fencing(vm->pair));
}

/*
 * Reports each node whose fencing kemarid waits for. If any VM is held up, it
 * also reports those that Pacemaker has yet to fence.
 */
static void check_lost_nodes(struct kmr_ctl_facts *facts)
{
    bool waits = false;

    KMR_INFO_EACH(vm, facts->vms) {
        const struct kmr_info_pair *pair = vm->pair;

        waits |= waits_for_fencing(facts, vm);
        /* Pacemaker may not know of this wait, for example if it is stopped. */
        if (kmr_ctl_rows_waits_for(pair, KMR_WAIT_FENCING) &&
            (vm->down || pair->primary.present || pair->standby.present)) {
            KMR_CTL_UNMET(facts, .node = pair->wait_node,
                          .name = pair->wait_node);
        }
    }
    KMR_INFO_EACH(node, facts->nodes) {
        /*
         * Until it has elected a DC, Pacemaker takes each node for unclean.
         * Nobody must be asked to confirm that a member of Corosync is off.
         */
        if (waits && facts->status->quorate && !node->member.corosync &&
            node != facts->local &&
            kmr_xml_find(node->mon,
                         "self::*[@unclean='true'][@online='false']")) {
            KMR_CTL_UNMET(facts, .node = node->name, .name = node->name);
        }
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_fencing[] = {
    /* `stonith-enabled` is not false. */
    {
        .id = "fencing-disabled",
        .topic = "fencing",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_NEW_VM,
        .flags = KMR_CTL_ROW_STALLS_FENCING,
        .check = check_enabled,
        .cause = "a lost node needs fencing, but {name} is {value}",
    },
    /*
     * An enabled device or the watchdog can fence each node after it has died.
     */
    {
        .id = "fence-device-missing",
        .topic = "fencing",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_NEW_VM,
        .flags = KMR_CTL_ROW_STALLS_FENCING,
        .check_node = check_device,
        .cause = "no fence device is enabled for {name}",
        .action = "enable one with `pcs stonith enable`, or run: pcs stonith "
                  "create ID AGENT pcmk_host_list={name} OPTIONS",
    },
    /* No node's fence device has failed to start. */
    {
        .id = "fence-device-failed",
        .topic = "fencing",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_NEW_VM,
        .flags = KMR_CTL_ROW_STALLS_FENCING,
        .cause = "the fence device for {name} has failed to start",
        .action = "check its power, address and password, and run: {command}",
        .command = "pcs stonith cleanup",
    },
    /* While a guest or a standby waits for it, each lost node is fenced. */
    {
        .id = "node-not-fenced",
        .topic = "fencing",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .flags = KMR_CTL_ROW_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_WAITS,
        .check = check_lost_nodes,
        .cause = "{node} is lost and not fenced",
        .action = "boot it; or, if it is certainly off, run: {command}",
        .advice = KMR_CTL_ADVICE_CONFIRM_FENCING,
    },
    /* Each node's fence device is started. */
    {
        .id = "fence-device-stopped",
        .topic = "fencing",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_node = check_started,
        .cause = "no fence device for {name} is started",
        .action = "see why with: pcs stonith status",
    },
    /*
     * With shared disks or two nodes, no fencing can succeed only by [fabric
     * devices, or devices that cycle](install.md#fencing).
     */
    {
        .id = "fabric-fencing",
        .topic = "fencing",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .refuses = KMR_CTL_OCCASION_NEW_VM,
        .flags = KMR_CTL_ROW_SHARED_ONLY | KMR_CTL_ROW_STALLS_FENCING |
                 KMR_CTL_ROW_HOSTS_ONLY,
        .check_node = check_power,
        .cause = "the fence device {value}, but a takeover with shared "
                 "disks or two nodes needs its power cut",
        .action = "{wanted}{command}",
    },
    {},
};
