/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_IMPORT_H
#define KMR_KEMARICTL_DEFINE_IMPORT_H

/* `kemarictl import`: converts a libvirt domain for use with Kemari. */

#include "kemarictl/util/command.h"

/*
 * Runs the command, and prints each change. Returns 0 if it has written the new
 * domain XML, or 1 if it has written nothing.
 */
int kmr_ctl_import_run(const struct kmr_ctl_args *args);

#endif
