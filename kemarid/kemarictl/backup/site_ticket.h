/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_SITE_TICKET_H
#define KMR_KEMARICTL_BACKUP_SITE_TICKET_H

/*
 * Moves a manual ticket with booth(8). The functions block, may be repeated,
 * and return 0, or -errno and a message to g_free() in the optional
 * `ret_error`.
 */

#include <stdbool.h>

/*
 * Asks the booth of this site, or of the `other` one, whether it holds the
 * ticket. Fails if it does not answer in 10 s, or has no such manual ticket.
 */
int kmr_ctl_site_ticket_held(const char *ticket, bool other, bool *ret_held,
                             char **ret_error);

/* Grants the ticket to this site, even if the other site holds it. */
int kmr_ctl_site_ticket_grant(const char *ticket, char **ret_error);

/* Revokes the ticket if this site holds it. */
int kmr_ctl_site_ticket_revoke(const char *ticket, char **ret_error);

/* Lets `resource` run only while this site holds the ticket. */
int kmr_ctl_site_ticket_require(const char *ticket, const char *resource,
                                char **ret_error);

#endif
