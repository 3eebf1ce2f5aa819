/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_GUARD_FORECAST_H
#define KMR_KEMARICTL_GUARD_FORECAST_H

/* Asks Pacemaker's scheduler what a plan would lead to. */

#include "kemarictl/guard/evidence.h"

/*
 * Adds the `upsets` to `evidence`, and completes its `boots`, which must be
 * there already. If the scheduler gives no answer, this sets `unscheduled`. The
 * scheduler is not asked if the plan cannot affect another resource.
 */
kmr_err kmr_ctl_forecast(struct kmr_ctl_evidence *evidence);

#endif
