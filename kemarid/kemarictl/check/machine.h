/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_MACHINE_H
#define KMR_KEMARICTL_CHECK_MACHINE_H

/* The part of the domain checker for the machine type, CPUs and memory. */

#include <stdbool.h>

#include "kemarictl/check/context.h"

/*
 * Checks the architecture, machine type, vCPUs, memory and <features>. Returns
 * false if the architecture is unsupported, which makes further checks
 * pointless.
 */
bool kmr_check_machine(struct kmr_check *check);

#endif
