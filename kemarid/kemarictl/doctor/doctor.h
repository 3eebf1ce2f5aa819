/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_DOCTOR_H
#define KMR_KEMARICTL_DOCTOR_DOCTOR_H

/* `kemarictl doctor`: checks the configuration of the cluster's nodes. */

#include "kemarictl/util/command.h"

/*
 * Runs the command. Returns 1 if it finds an error, or else 0. With --here and
 * JSON output, which kemarid uses, prints this node's raw report
 * (doctor_node.h) and returns 0.
 */
int kmr_ctl_doctor_run(const struct kmr_ctl_args *args);

#endif
