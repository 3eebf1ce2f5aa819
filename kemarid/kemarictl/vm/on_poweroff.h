/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_ON_POWEROFF_H
#define KMR_KEMARICTL_VM_ON_POWEROFF_H

/*
 * Says what follows when a guest powers itself off. The actions are libvirt's:
 * "restart", which is the default, and "destroy", which keeps the guest off.
 *
 * The choice is in the domain's <metadata>. libvirt's own <on_poweroff> shows
 * no intent, because it writes "destroy" into every domain.
 */

#include <libxml/tree.h>

#include "kemarictl/util/error.h"
#include "kemarictl/vm/cluster.h"

/* Sets the `action` of the <domain> `root`. Returns false if it is unknown. */
bool kmr_ctl_on_poweroff_set(xmlNode *root, const char *action);

/* Returns true if the <domain> `root` has the action "destroy". */
bool kmr_ctl_on_poweroff_stays_off(const xmlNode *root);

/*
 * Makes the VM's next power-off within an hour a reboot, whatever its action.
 * The request is in the CIB, so it outlasts its command and a failover. 
 */
kmr_err kmr_ctl_on_poweroff_request_reboot(xmlNode *config, const char *vm);

/* Deletes any such request from the live CIB. Returns true if it was valid. */
bool kmr_ctl_on_poweroff_take_reboot(struct kmr_ctl_cluster *cluster,
                                     const char *vm);

#endif
