/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_DOCTOR_INSTALL_H
#define KMR_KEMARICTL_DOCTOR_DOCTOR_INSTALL_H

#include <jansson.h>

/* Appends a warning for each installed part that no longer protects a host. */
void kmr_ctl_doctor_install_check(json_t *findings);

#endif
