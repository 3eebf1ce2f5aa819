/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_DOCTOR_RESOURCES_H
#define KMR_KEMARICTL_DOCTOR_DOCTOR_RESOURCES_H

/* The part of `kemarictl doctor` that checks the VMs' Pacemaker resources. */

#include <jansson.h>

/*
 * Appends the problems of all resources of ocf:kemari:vm to `findings`
 * (diagnosis.h). It adds nothing if Pacemaker does not respond.
 */
void kmr_ctl_doctor_resources_check(json_t *findings);

#endif
