/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_VERIFY_H
#define KMR_KEMARICTL_OPERATE_VERIFY_H

/* `kemarictl verify`: online verification and repair of disk replicas. */

#include "kemarictl/util/command.h"

/*
 * Runs the command, and waits for the result. Returns the exit status, which is
 * 1 if a mismatch remains or the verification did not finish.
 */
int kmr_ctl_verify_run(const struct kmr_ctl_args *args);

#endif
