/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_SITE_TICKET_H
#define KMR_KEMARICTL_BACKUP_SITE_TICKET_H

/*
 * Moves a manual ticket with booth(8). The functions block, and may be
 * repeated.
 */

#include <libxml/tree.h>

#include "kemarictl/util/error.h"

/* Fails if booth does not answer in 10 s, or has no such manual ticket. */
kmr_err kmr_ctl_site_ticket_check(const char *ticket);

/* Returns true if the other site's booth answers, and holds the ticket. */
bool kmr_ctl_site_ticket_is_at_peer(const char *ticket);

/* Grants the ticket to this site, even if the other site holds it. */
kmr_err kmr_ctl_site_ticket_grant(const char *ticket);

/* Revokes the ticket if this site holds it. */
kmr_err kmr_ctl_site_ticket_revoke(const char *ticket);

/*
 * These edit a copy of the CIB as a grant or a revocation of `ticket` would,
 * for the guard. Other resources than the VM may depend on it, too.
 */
kmr_err kmr_ctl_site_ticket_assume_granted(xmlNode *config, const void *ticket);
kmr_err kmr_ctl_site_ticket_assume_revoked(xmlNode *config, const void *ticket);

#endif
