/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_HELPER_OCF_ACTION_H
#define KMR_KEMARICTL_HELPER_OCF_ACTION_H

/* `kemarictl resource`: the back end of the resource agent ocf:kemari:vm. */

#include "kemarictl/util/command.h"

/*
 * Runs an OCF action for a VM. Returns the OCF return code, and prints the exit
 * reason to stderr. `stop` and `monitor` work without kemarid, too.
 */
int kmr_ctl_ocf_action_run(const struct kmr_ctl_args *args);

#endif
