/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_PROPERTY_H
#define KMR_KEMARICTL_DOCTOR_PROPERTY_H

/*
 * Gives a check each setting of a cluster property, so that it can judge them
 * all. Which one is in force can depend on a rule, on the time, and on the
 * release of Pacemaker that runs the scheduler.
 */

#include "kemarictl/doctor/condition.h"

struct kmr_ctl_property {
    const char *name, *value;
    /* The ID of its <nvpair>, or NULL if `pcs property set` replaces it. */
    const char *id;
};

/* Returns a scratch list of those in `names`, which has spaces between them. */
struct kmr_ctl_property **kmr_ctl_property_list(
    const struct kmr_ctl_facts *facts, const char *names);

/*
 * Reports a case with its {name}, {value}, and a {command} that sets `wanted`.
 */
void kmr_ctl_property_report(struct kmr_ctl_facts *facts,
                             const struct kmr_ctl_property *property,
                             const char *wanted);

/* Returns a duration in seconds, which are rounded up, or -1 if negative. */
long kmr_ctl_property_seconds(const struct kmr_ctl_property *property);

#endif
