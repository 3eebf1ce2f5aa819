/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_SETTINGS_H
#define KMR_KEMARICTL_UTIL_SETTINGS_H

/* Gives kemarictl's commands the settings in this node's kemari.conf. */

#include "common/config.h"

/*
 * Reads the file into a static structure, which the next call overwrites.
 * Errors are ignored here, because `kemarictl check` and `doctor` report them.
 */
const struct kmr_config *kmr_ctl_settings(void);

/* Returns the VM's qemu_start_ms, without the addition for a large guest. */
uint32_t kmr_ctl_settings_start_ms(const char *vm);

#endif
