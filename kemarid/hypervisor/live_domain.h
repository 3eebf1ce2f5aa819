/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_LIVE_DOMAIN_H
#define KMR_HYPERVISOR_LIVE_DOMAIN_H

/*
 * Follows the host's side of a running domain. libvirt has no event for most
 * live changes, but rewrites its status file in /run after each. So nothing
 * here waits for libvirtd.
 */

#include <sys/stat.h>
#include <sys/types.h>

#include <libxml/tree.h>

#include "common/proc.h"
#include "core/network.h"

struct kmr_live_nic {
    char tap[KMR_IFNAME_MAX];
    uint8_t mac[KMR_MAC_BYTES];      /* the guest's */
    char ovs_bridge[KMR_IFNAME_MAX]; /* of Open vSwitch, or "" */
    /* Its port may drop untagged frames, or those from another address. */
    bool restricted;
};

/* It starts out zeroed. */
struct kmr_live_domain {
    /* a hash of what libvirt can change but no checkpoint carries, or 0 */
    uint64_t settings;
    bool host_only;     /* A NIC's network ends at this host, as with NAT. */
    bool network_disks; /* QEMU writes to its disks only through TCP. */
    bool reboots;       /* libvirt resets the guest when it has powered off. */
    char *display;      /* the URI of its first VNC or SPICE server, or NULL */
    unsigned nic_count;
    struct kmr_live_nic nics[KMR_NICS_MAX];
    /* The images of its hard disks with their bases, and swtpm's directory. */
    char **files;   /* or NULL */
    char **volumes; /* its other hard disks (storage/pathprobe.h), or NULL */
    /* These two have the paths of files and block devices, or are NULL. */
    char **read_only; /* of its read-only disks and CDs, with their bases */
    char **bases;     /* of the backing images of its other disks */
    pid_t qemu;
    struct kmr_proc swtpm; /* Its pid is 0 if there is none. */
    struct stat file;      /* private */
};

/* Returns the path of libvirt's status file for `vm`, to g_free(). */
char *kmr_live_domain_status_file(const char *vm);

/* Reads the domain again if it has changed. A failure keeps the old values. */
void kmr_live_domain_update(struct kmr_live_domain *live, const char *vm);

/* Frees the members, and zeroes them. */
void kmr_live_domain_clear(struct kmr_live_domain *live);

/*
 * Returns the `display` of a live <domain>, to g_free(). Unlike `virsh
 * domdisplay`, it has VNC's port, and not the offset from 5900.
 */
char *kmr_live_domain_display(const xmlNode *domain);

/* Returns the NIC that has the device `tap`, or NULL. */
const struct kmr_live_nic *kmr_live_domain_nic(
    const struct kmr_live_domain *live, const char *tap);

/* Returns the path or name of the disk `alias`, to free(), or NULL. */
char *kmr_live_domain_disk_source(const char *vm, const char *alias);

#endif
