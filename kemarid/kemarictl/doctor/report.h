/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_REPORT_H
#define KMR_KEMARICTL_DOCTOR_REPORT_H

#include "kemarictl/doctor/root_cause.h"

/*
 * Examines this node for `kemarictl doctor`, which takes some seconds. Returns
 * a survey with only the members of a report, as scratch values.
 */
struct kmr_info_survey kmr_ctl_report_make(void);

/*
 * Returns `finding` as a line of the doctor. `local` is the node whose report
 * gets the line, or "" if the line is not attributed to a node.
 */
struct kmr_info_result kmr_ctl_report_result(
    const struct kmr_ctl_finding *finding, const char *local);

#endif
