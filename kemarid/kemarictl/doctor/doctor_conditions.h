/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_DOCTOR_CONDITIONS_H
#define KMR_KEMARICTL_DOCTOR_DOCTOR_CONDITIONS_H

/* Turns the table's conditions into findings of the doctor (diagnosis.h). */

#include <jansson.h>

/*
 * Appends the conditions of the cluster and of this node. Returns true if
 * kemarid answers, and has quorum.
 */
bool kmr_ctl_doctor_conditions_add_needs(json_t *findings);

/* Appends all others. `health` is kemarid's reply. */
void kmr_ctl_doctor_conditions_add_incidents(json_t *findings,
                                             const json_t *health);

/* Returns true if each node has its own view of what `finding` is about. */
bool kmr_ctl_doctor_conditions_is_view(const json_t *finding);

#endif
