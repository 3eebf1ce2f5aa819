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

/* Sets the `action` of the <domain> `root`. Returns false if it is unknown. */
bool kmr_ctl_on_poweroff_set(xmlNode *root, const char *action);

/* Returns true if the domain `xml` has the action "destroy". */
bool kmr_ctl_on_poweroff_stays_off(const char *xml);

/*
 * Makes the VM's next power-off within an hour a reboot, whatever its action.
 * The request is in the CIB, so it outlasts its command and a failover. This
 * blocks, and follows error.h.
 */
kmr_err kmr_ctl_on_poweroff_request_reboot(const char *vm);

/* Deletes any such request, and returns true if it was valid. This blocks. */
bool kmr_ctl_on_poweroff_take_reboot(const char *vm);

#endif
