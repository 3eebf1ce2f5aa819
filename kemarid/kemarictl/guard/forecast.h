/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_GUARD_FORECAST_H
#define KMR_KEMARICTL_GUARD_FORECAST_H

/* Asks Pacemaker's scheduler what a plan would lead to. */

#include "kemarictl/guard/evidence.h"

/*
 * Adds the upsets, and the fates of the boots, which must be there already. The
 * scheduler does not run if no resource depends on another.
 */
kmr_err kmr_ctl_forecast(struct kmr_ctl_evidence *evidence);

#endif
