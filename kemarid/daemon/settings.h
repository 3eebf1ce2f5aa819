/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_SETTINGS_H
#define KMR_DAEMON_SETTINGS_H

/* This module loads kemari.conf(5) into the daemon context. */

#include <stddef.h>

#include "daemon/context.h"

/*
 * Reads and validates `daemon->config_path`. It may block, so it is only for
 * startup. Returns 0, or -errno with a message in the `size` bytes of
 * `ret_error`.
 */
int kmr_settings_load(struct kmr_daemon *daemon, char *ret_error, size_t size);

/* Tests whether the kernel supports `config`. Returns like the above. */
int kmr_settings_check_kernel(const struct kmr_config *config, char *ret_error,
                              size_t size);

/*
 * Reopens the log file, and reloads the configuration in the background. If
 * that fails, the error is logged and the old configuration stays in effect.
 */
void kmr_settings_reload(struct kmr_daemon *daemon);

/*
 * Makes kemarid exit with an error if corosync has another name for the node.
 */
void kmr_settings_check_node_name(struct kmr_daemon *daemon);

/* Applies kmr_config_allow_pause() to the heartbeats and to each VM. */
void kmr_settings_allow_pause(struct kmr_daemon *daemon,
                              struct kmr_config_pause pause);

#endif
