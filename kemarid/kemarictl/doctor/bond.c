/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tells for how long a pulled cable of a bond silences this node. */
#include "kemarictl/doctor/bond.h"

#include <net/if.h>

#include <glib.h>

#include "cluster/links.h"
#include "cluster/udp_channel.h"
#include "common/file.h"
#include "hypervisor/bridge.h"
#include "kemarictl/util/json.h"

/*
 * A copper port may keep its carrier for so long (IEEE 802.3, clause 40,
 * maxwait_timer). A copper transceiver can pass for fiber, so all count alike.
 */
#define CARRIER_MS 750U
#define ARP_MISSED_DEFAULT 2U
#define LOWER "lower_"

static unsigned option(const char *bond, const char *name)
{
    char text[16];

    kmr_file_line(text, sizeof(text), KMR_SYS_NET "/%s/bonding/%s", bond, name);
    return (unsigned)g_ascii_strtoull(text, NULL, 10);
}

/* Returns 0 if the bond does not monitor its links. */
static json_int_t pause_ms(const char *bond)
{
    json_int_t miimon_ms = option(bond, "miimon");
    json_int_t missed = option(bond, "arp_missed_max");

    if (miimon_ms != 0) {
        return CARRIER_MS + miimon_ms + option(bond, "downdelay");
    }
    /* The link has to miss one reply more, and is judged at the next check. */
    return (MAX(missed, ARP_MISSED_DEFAULT) + 2) * option(bond, "arp_interval");
}

/*
 * Returns the bonds at and below the interface of `address`, as the keys of a
 * new object. A bond with one port has nothing to fail over to.
 */
static json_t *find_bonds(const char *address)
{
    g_autoptr(GPtrArray) devices = g_ptr_array_new_with_free_func(g_free);
    json_t *bonds = json_object();
    char top[IF_NAMESIZE];

    if (g_hostname_is_ip_address(address) &&
        kmr_links_find_interface(address, top)) {
        /* An address can have a label, such as "bond0:1". */
        g_ptr_array_add(devices, g_strndup(top, strcspn(top, ":")));
    }
    /* The kernel allows no cycle in a stack of devices. */
    for (unsigned i = 0; i < devices->len; i++) {
        const char *device = devices->pdata[i];
        g_auto(GStrv) files = kmr_file_list(KMR_SYS_NET "/%s", device);
        unsigned before = devices->len;

        for (char **file = files; *file; file++) {
            if (g_str_has_prefix(*file, LOWER)) {
                g_ptr_array_add(devices, g_strdup(*file + strlen(LOWER)));
            }
        }
        if (g_strv_contains((const char *const *)files, "bonding") &&
            devices->len - before > 1) {
            json_object_set_new(bonds, device, json_true());
        }
    }
    return bonds;
}

static bool carries_heartbeats(const char *bond, char **links)
{
    for (unsigned i = 0; i < KMR_UDP_CHANNEL_LINKS && links[i]; i++) {
        json_auto_t *bonds = find_bonds(links[i]);

        if (!json_object_get(bonds, bond)) {
            return false;
        }
    }
    return true;
}

json_t *kmr_ctl_bond_find_common(const char *links)
{
    g_auto(GStrv) addresses = kmr_links_split(links);
    json_auto_t *bonds = addresses[0] ? find_bonds(addresses[0]) : NULL;
    const json_t *value;
    const char *bond;

    json_object_foreach(bonds, bond, value) {
        if (pause_ms(bond) > 0 && carries_heartbeats(bond, addresses)) {
            return json_pack("{s:s, s:I}", "name", bond, "pause_ms",
                             pause_ms(bond));
        }
    }
    return json_object();
}

json_int_t kmr_ctl_bond_longest_pause_ms(const char *addresses)
{
    g_auto(GStrv) list = kmr_links_split(addresses);
    json_int_t longest_ms = 0;

    for (char **address = list; *address; address++) {
        json_auto_t *bonds = find_bonds(*address);
        const json_t *value;
        const char *bond;

        json_object_foreach(bonds, bond, value) {
            longest_ms = MAX(longest_ms, pause_ms(bond));
        }
    }
    return longest_ms;
}

void kmr_ctl_bond_list_unmonitored(const char *addresses, json_t *names)
{
    g_auto(GStrv) list = kmr_links_split(addresses);

    for (char **address = list; *address; address++) {
        json_auto_t *bonds = find_bonds(*address);
        const json_t *value;
        const char *bond;

        json_object_foreach(bonds, bond, value) {
            json_auto_t *name = json_string(bond);

            if (pause_ms(bond) == 0 && !kmr_ctl_json_contains(names, name)) {
                json_array_append(names, name);
            }
        }
    }
}
