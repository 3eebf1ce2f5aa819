/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_BACKUP_REACH_H
#define KMR_KEMARICTL_BACKUP_BACKUP_REACH_H

/*
 * A backup that only one host sees is lost with that host, as on a mount point
 * without its mount. So another node has to find a token file in the store.
 */

#include "kemarictl/run/operation.h"

#define KMR_CTL_BACKUP_LOCAL "--local"

/*
 * Tests `store`, or its parent if it does not exist yet. Without the proof,
 * adds a warning or a risk to the plan. The token is removed at once.
 */
kmr_err kmr_ctl_backup_reach_plan(struct kmr_ctl_operation *op,
                                  const char *store, bool *ret_is_shared);

#endif
