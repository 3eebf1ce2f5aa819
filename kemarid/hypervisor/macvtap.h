/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_MACVTAP_H
#define KMR_HYPERVISOR_MACVTAP_H

/*
 * A macvtap device has the guest's MAC address, so it may be up only where the
 * guest runs. libvirt sees to that when it resumes or pauses a guest, but it
 * takes no part in a takeover or a handover. Nothing here blocks.
 */

#include <stdbool.h>

#include <net/if.h>

struct kmr_macvtap {
    char name[IFNAMSIZ];
    char uplink[IFNAMSIZ]; /* the lower device; "" if in another namespace */
    bool up;               /* IFF_UP of the macvtap device */
    bool uplink_up;        /* false if the uplink is down, or has no carrier */
};

/* Returns false if `name` in the sysfs directory `net_dir` is no macvtap. */
bool kmr_macvtap_read(const char *net_dir, const char *name,
                      struct kmr_macvtap *ret_device);

/*
 * Starts to set the device and its uplink up, or only the device down. No
 * failure is reported: the caller reads the state later, and tries again.
 */
void kmr_macvtap_set(const struct kmr_macvtap *device, bool up);

#endif
