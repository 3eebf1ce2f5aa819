/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_HOST_H
#define KMR_KEMARICTL_CHECK_HOST_H

/* The part of the domain checker that inspects the local host. */

#include "kemarictl/check/context.h"

/*
 * Reports the bridges, firmware and device nodes that the domain needs and this
 * host lacks. Running as a user other than root is an error, too.
 */
void kmr_check_host(struct kmr_check *check);

#endif
