/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_FORMAT_H
#define KMR_COMMON_FORMAT_H

/*
 * The version check of stored data; docs/interfaces.md lists the
 * formats. Data without a version has the first one. Data with an unknown
 * version must be neither used, nor overwritten, nor treated as absent.
 *
 * A writer raises its version only if an older reader would misread the data.
 * In a rolling upgrade, the older nodes then refuse what the newer ones write.
 */

#include <jansson.h>

#define KMR_FORMAT_KEY "format" /* the member of a JSON object */

/*
 * Checks the decimal `version`, or NULL, of the data that `what` names. Returns
 * 0 if it is 1 to `newest`. Otherwise returns -EPROTONOSUPPORT, and a message
 * to g_free() in the optional `ret_error`.
 */
int kmr_format_check(const char *what, const char *version, unsigned newest,
                     char **ret_error);

/* Does the same for the member KMR_FORMAT_KEY of `object`, or of NULL. */
int kmr_format_check_json(const char *what, const json_t *object,
                          unsigned newest, char **ret_error);

#endif
