/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_OPTIONS_H
#define KMR_KEMARICTL_UTIL_OPTIONS_H

/* The options of the commands in main.c. Each list ends with a NULL name. */

#include "kemarictl/util/command.h"

extern const struct kmr_ctl_option kmr_ctl_options_adopt[];
extern const struct kmr_ctl_option kmr_ctl_options_backup[];
extern const struct kmr_ctl_option kmr_ctl_options_cd[];
extern const struct kmr_ctl_option kmr_ctl_options_check[];
extern const struct kmr_ctl_option kmr_ctl_options_data_loss[];
extern const struct kmr_ctl_option kmr_ctl_options_define[];
extern const struct kmr_ctl_option kmr_ctl_options_definition[];
extern const struct kmr_ctl_option kmr_ctl_options_doctor[];
extern const struct kmr_ctl_option kmr_ctl_options_drain[];
extern const struct kmr_ctl_option kmr_ctl_options_events[];
extern const struct kmr_ctl_option kmr_ctl_options_fence[];
extern const struct kmr_ctl_option kmr_ctl_options_import[];
extern const struct kmr_ctl_option kmr_ctl_options_overview[];
extern const struct kmr_ctl_option kmr_ctl_options_rebalance[];
extern const struct kmr_ctl_option kmr_ctl_options_release[];
extern const struct kmr_ctl_option kmr_ctl_options_resource[];
extern const struct kmr_ctl_option kmr_ctl_options_restore[];
extern const struct kmr_ctl_option kmr_ctl_options_status[];
extern const struct kmr_ctl_option kmr_ctl_options_unprotect[];
extern const struct kmr_ctl_option kmr_ctl_options_upgrade[];
extern const struct kmr_ctl_option kmr_ctl_options_verify[];

#endif
