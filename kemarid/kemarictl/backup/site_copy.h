/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_SITE_COPY_H
#define KMR_KEMARICTL_BACKUP_SITE_COPY_H

/*
 * Sends a VM's disks to the other site, and checks the copies that arrive.
 * `scratch` is as in backup.h. The functions block, print their progress, and
 * may be repeated. They return 0, or else a message to g_free() in `ret_error`
 * and a value that is not 0.
 */

#include "kemarictl/vm/site_record.h"

/*
 * Sends a copy if this site is primary and the VM runs. Stops the VM if the
 * other site has taken over. The caller holds the VM's lock.
 */
int kmr_ctl_site_copy_send(struct kmr_ctl_site *site, const char *scratch,
                           char **ret_error);

/*
 * Checks the newest copy at a secondary site, and removes old ones. It takes
 * the VM's lock only after the long check, which must not delay a promotion.
 */
int kmr_ctl_site_copy_receive(const struct kmr_ctl_site *site,
                              char **ret_error);

/*
 * Shuts the guest down, sends a final copy, and gives up the ticket. The caller
 * holds the VM's lock.
 */
int kmr_ctl_site_copy_demote(struct kmr_ctl_site *site, const char *scratch,
                             char **ret_error);

#endif
