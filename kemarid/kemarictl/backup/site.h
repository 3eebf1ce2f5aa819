/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_SITE_H
#define KMR_KEMARICTL_BACKUP_SITE_H

/* `kemarictl site` moves a VM between two clusters. */

#include "kemarictl/util/command.h"

/* These are the command's options, and the details of its help. */
extern const struct kmr_ctl_option kmr_ctl_site_options[];
extern const char kmr_ctl_site_details[];


#endif
