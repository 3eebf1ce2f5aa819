/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tells for how long a pulled cable of a bond interrupts this node's heartbeats
 * and replication streams, and finds the bonds that would not notice it.
 */
#include "kemarictl/doctor/bond.h"

#include <net/if.h>

#include "cluster/links.h"
#include "cluster/udp_channel.h"
#include "common/file.h"
#include "hypervisor/bridge.h"
#include "kemarictl/vm/task.h"

/*
 * A copper port may keep its carrier for so long (IEEE 802.3, clause 40,
 * maxwait_timer). A copper transceiver can pass for fiber, so all count alike.
 */
#define CARRIER_MS 750U
#define ARP_MISSED_DEFAULT 2U
#define LOWER "lower_" /* begins the link in sysfs to a device below */

static unsigned option(const char *bond, const char *name)
{
    char text[16];

    kmr_file_line(text, sizeof(text), KMR_SYS_NET "/%s/bonding/%s", bond, name);
    return (unsigned)g_ascii_strtoull(text, NULL, 10);
}

/*
 * Returns how long the bond may take to leave a dead port, or 0 if it does not
 * monitor its links.
 */
static long long pause_ms(const char *bond)
{
    long long miimon_ms = option(bond, "miimon");
    long long missed = option(bond, "arp_missed_max");

    if (miimon_ms != 0) {
        return CARRIER_MS + miimon_ms + option(bond, "downdelay");
    }
    /*
     * The ARP monitor tolerates `missed` intervals without a reply. The link
     * has to miss one more, and is judged at the next check.
     */
    return (MAX(missed, ARP_MISSED_DEFAULT) + 2) * option(bond, "arp_interval");
}

/*
 * Lists the bonds at and below the interface of `address`. A bond with one port
 * has nothing to fail over to.
 */
static const char **find_bonds(const char *address)
{
    const char **devices = NULL, **bonds = NULL;
    char top[IF_NAMESIZE];

    if (g_hostname_is_ip_address(address) &&
        kmr_links_find_interface(address, top)) {
        /* An address can have a label, such as "bond0:1". */
        KMR_CTL_APPEND(devices,
                       kmr_ctl_text("%.*s", (int)strcspn(top, ":"), top));
    }
    /*
     * The list grows by the devices below each one. That ends, because the
     * kernel allows no cycle in a stack of devices.
     */
    for (size_t i = 0; devices && devices[i]; i++) {
        g_auto(GStrv) files = kmr_file_list(KMR_SYS_NET "/%s", devices[i]);
        unsigned ports = 0;

        KMR_INFO_EACH(file, files) {
            if (g_str_has_prefix(file, LOWER)) {
                KMR_CTL_APPEND(devices,
                               kmr_ctl_text("%s", file + strlen(LOWER)));
                ports++;
            }
        }
        if (g_strv_contains((const char *const *)files, "bonding") &&
            ports > 1) {
            KMR_CTL_APPEND(bonds, devices[i]);
        }
    }
    return bonds;
}

/* kemarid sends its heartbeats only on the first few of Corosync's `links`. */
static bool carries_all_heartbeats(const char *bond, char **links)
{
    for (unsigned i = 0; i < KMR_UDP_CHANNEL_LINKS && links[i]; i++) {
        if (!kmr_info_contains(find_bonds(links[i]), bond)) {
            return false;
        }
    }
    return true;
}

static void note_unmonitored(struct kmr_info_survey *survey, const char *bond)
{
    if (pause_ms(bond) == 0 &&
        !kmr_info_contains(survey->unmonitored_bonds, bond)) {
        KMR_CTL_APPEND(survey->unmonitored_bonds, bond);
    }
}

void kmr_ctl_bond_inspect(const char *links, const char *streams,
                          struct kmr_info_survey *survey)
{
    g_auto(GStrv) link_list = kmr_links_split(links);
    g_auto(GStrv) stream_list = kmr_links_split(streams);

    survey->has_bond = true;
    KMR_INFO_SET(survey, unmonitored_bonds, NULL);
    KMR_INFO_SET(survey, stream_pause_ms, 0);
    KMR_INFO_EACH(address, link_list) {
        KMR_INFO_EACH(bond, find_bonds(address)) {
            note_unmonitored(survey, bond);
            if (!survey->bond.has_name && pause_ms(bond) > 0 &&
                carries_all_heartbeats(bond, link_list)) {
                KMR_INFO_SET(&survey->bond, name, bond);
                KMR_INFO_SET(&survey->bond, pause_ms, pause_ms(bond));
            }
        }
    }
    KMR_INFO_EACH(address, stream_list) {
        KMR_INFO_EACH(bond, find_bonds(address)) {
            note_unmonitored(survey, bond);
            survey->stream_pause_ms =
                MAX(survey->stream_pause_ms, pause_ms(bond));
        }
    }
}
