/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What the doctor finds about this host's replication links, and about its
 * guests' networks, which kemarid probes (docs/design/failover.md).
 */
#include <net/if.h>

#include "cluster/links.h"
#include "kemarictl/doctor/rows.h"
#include "hypervisor/bridge.h"
#include "hypervisor/stp.h"

#define LINK_MIN_MBIT_S 1000

static void check_link(struct kmr_ctl_facts *facts, const char *address)
{
    char name[IF_NAMESIZE];

    if (!kmr_links_find_interface(address, name)) {
        KMR_CTL_UNMET(facts, .name = address);
        return;
    }
    long mbit_s = kmr_links_interface_mbit(KMR_SYS_NET, name);

    /* The speed is 0 if the NIC does not tell it. */
    if (mbit_s == 0) {
        kmr_ctl_condition_pass(facts, name);
    } else if (mbit_s < LINK_MIN_MBIT_S) {
        KMR_CTL_UNMET(facts, .row = "link-slow", .name = name,
                      .value = kmr_ctl_text("%ld", mbit_s));
    } else {
        kmr_ctl_condition_pass(facts,
                               kmr_ctl_text("%s, %ld Mbit/s", name, mbit_s));
    }
}

static void check_links(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) links = kmr_links_split(facts->health.replication_address);

    KMR_INFO_EACH(address, links) {
        /* If a name did not resolve, a new lookup would only take long. */
        if (g_hostname_is_ip_address(address) ||
            !kmr_ctl_condition_found(facts, "name-unresolved",
                                     facts->local->name)) {
            check_link(facts, address);
        }
    }
}

/*
 * Only the node that runs a guest reports on it. If a protected guest has NICs
 * that are "unchecked" without a reason, its probes are switched off.
 */
static void check_probes(struct kmr_ctl_facts *facts,
                         const struct kmr_ctl_vm_facts *vm)
{
    const struct kmr_info_pair *pair = vm->pair;

    if (!g_str_equal(pair->primary.node, facts->local->name)) {
        return;
    }
    if (kmr_ctl_pair_status_network_is(pair, "ok")) {
        kmr_ctl_condition_pass(facts,
                               kmr_ctl_text("%s: both nodes are on its network",
                                            vm->name));
    } else if (kmr_ctl_pair_status_network_is(pair, "unchecked") &&
               kmr_ctl_pair_status_is(pair, "protected") &&
               pair->network.nics > 0 && !*pair->network.reason) {
        KMR_CTL_UNMET(facts);
    }
}

static void check_bridges(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(pair, facts->status->pairs) {
        KMR_INFO_EACH(bridge, pair->network.bridges) {
            unsigned delay_s = kmr_stp_delay_s(bridge);

            if (delay_s > 0) {
                KMR_CTL_UNMET(facts, .name = bridge,
                              .value = kmr_ctl_text("%u", delay_s));
            }
        }
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_network[] = {
    /* No NIC has a replication address. */
    {
        .id = "link-missing",
        .topic = "replication",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .check = check_links,
        .cause = "no NIC has the address {name}",
        .action = "set replication_address in [node] of kemari.conf",
    },
    /* A replication NIC has less than 1 Gbit/s. */
    {
        .id = "link-slow",
        .topic = "replication",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .cause = "{name} runs at only {value} Mbit/s, so busy guests will be "
                 "throttled",
        .action = "set replication_address in [node] of kemari.conf to the "
                  "address of a faster NIC",
    },
    /* A guest has `network_probes = no`. */
    {
        .id = "probes-off",
        .topic = "network",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_vm = check_probes,
        .cause = "{vm}: with network_probes = no, a wrong VLAN goes unnoticed",
        .action = "test each host's switch port after a change",
    },
    /* A guest's bridge runs STP in user space. */
    {
        .id = "bridge-stp",
        .topic = "network",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = check_bridges,
        .cause = "{name} runs STP through /sbin/bridge-stp, so a new standby "
                 "has no network for up to {value} s",
        .action = "if the bridge has only one uplink, run: {command}",
        .command = "ip link set {name} type bridge stp_state 0",
    },
    {},
};
