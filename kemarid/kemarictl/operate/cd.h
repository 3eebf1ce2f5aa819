/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_CD_H
#define KMR_KEMARICTL_OPERATE_CD_H

/* `kemarictl cd`, which changes the medium in a CD drive of a running VM. */

#include "kemarictl/util/command.h"

/* Runs `cd VM DRIVE FILE|--eject`, and returns the exit status. */
int kmr_ctl_cd_run(const struct kmr_ctl_args *args);

#endif
