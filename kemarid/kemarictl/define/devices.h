/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_DEVICES_H
#define KMR_KEMARICTL_DEFINE_DEVICES_H

/* `kemarictl devices`: the table of supported QEMU device types. */

#include "kemarictl/util/command.h"

/*
 * Prints the entries for the given types, or the whole table if none is given.
 * Returns 1 if a given type is not supported, or else 0.
 */
int kmr_ctl_devices_run(const struct kmr_ctl_args *args);

#endif
