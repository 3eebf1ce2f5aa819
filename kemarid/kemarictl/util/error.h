/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_ERROR_H
#define KMR_KEMARICTL_UTIL_ERROR_H

/*
 * The error convention of kemarictl: a function returns 0, or else a message to
 * g_free() in the optional `ret_error` and a value that is not 0, usually
 * -errno. It does not print the error. -ENOTCONN means that kemarid is not
 * running.
 */

#include <glib.h>

/*
 * Stores a message to g_free() in `ret_error`, unless that is NULL. Returns
 * `err`.
 */
int kmr_ctl_error_set(char **ret_error, int err, const char *format, ...)
    G_GNUC_PRINTF(3, 4);

/*
 * Puts a text before the message in `error`, unless `err` is 0. Returns `err`.
 */
int kmr_ctl_error_prefix(char **error, int err, const char *format, ...)
    G_GNUC_PRINTF(3, 4);

/* Stores "cannot VERB PATH: REASON" for the -errno `err`. */
int kmr_ctl_error_file(const char *verb, const char *path, int err,
                       char **ret_error);

/* Prints `error` and returns KMR_CTL_FAILED, or returns 0 if it is NULL. */
int kmr_ctl_error_exit_status(const char *error);

#endif
