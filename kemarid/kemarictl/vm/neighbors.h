/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_NEIGHBORS_H
#define KMR_KEMARICTL_VM_NEIGHBORS_H

/*
 * Lists the domains that this node knows, whoever manages them. The functions
 * block, and append scratch values to a list for KMR_INFO_EACH().
 */

#include "kemarictl/disk/domain.h"

struct kmr_ctl_neighbor {
    const char *title;                   /* such as "the VM vm0" */
    const char *vm;                      /* only for a VM of Kemari, or NULL */
    const struct kmr_ctl_domain *domain; /* NULL if there is a `doubt` */
    const char *doubt;                   /* says what could not be read */
};

/*
 * Appends the VMs of Kemari and of VirtualDomain. Omits one whose `config` file
 * this node lacks, because a node that cannot run a VM need not have that.
 */
void kmr_ctl_neighbors_of_cluster(const xmlNode *config,
                                  struct kmr_ctl_neighbor ***list);

/* Appends libvirt's running domains, or all as they are at their next boot. */
void kmr_ctl_neighbors_of_libvirt(bool next_boot,
                                  struct kmr_ctl_neighbor ***list);

#endif
