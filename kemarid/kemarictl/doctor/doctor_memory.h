/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_DOCTOR_MEMORY_H
#define KMR_KEMARICTL_DOCTOR_DOCTOR_MEMORY_H

#include <jansson.h>

/* Appends the results for this host's paging settings to `findings`. */
void kmr_ctl_doctor_memory_check(json_t *findings);

#endif
