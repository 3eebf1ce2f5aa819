/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_RUN_CONSENT_H
#define KMR_KEMARICTL_RUN_CONSENT_H

/* Gets the user's consent to what the guard has remarked. */

#include "kemarictl/guard/judge.h"
#include "kemarictl/run/operation.h"

/* Fails if `ruling` asks for an option that the command does not have. */
kmr_err kmr_ctl_consent_check_possible(const struct kmr_ctl_operation *op,
                                       const struct kmr_ctl_ruling *ruling);

/*
 * Call this after the preview. It fails unless the command line or the terminal
 * gives each consent, and with -ENOKEY if that to a loss of data is missing. A
 * dry run prints the missing options for Cockpit, and needs no consent to a
 * loss.
 *
 * --accept-data-loss is void if the user has seen a preview with fewer losses.
 */
kmr_err kmr_ctl_consent_get(struct kmr_ctl_operation *op,
                            const struct kmr_ctl_ruling *ruling);

#endif
