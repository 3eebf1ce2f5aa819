/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_SITE_PROMOTE_H
#define KMR_KEMARICTL_BACKUP_SITE_PROMOTE_H

/* `kemarictl site promote` starts a VM at this site. */

#include "kemarictl/vm/site_record.h"

/*
 * Makes this site primary, and waits until the VM is protected. `from` names a
 * copy, or is NULL for the newest. If data may be lost, it asks for a
 * confirmation, unless the loss is `accepted`. The caller holds the VM's lock.
 *
 * Returns 0, or else a message to g_free() and a value that is not 0. That is
 * -ECANCELED if the confirmation is missing.
 */
int kmr_ctl_site_promote(struct kmr_ctl_site *site, const char *from,
                         bool accepted, char **ret_error);

#endif
