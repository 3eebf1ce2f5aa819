/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_UUID_JSON_H
#define KMR_DAEMON_UUID_JSON_H

/* These small helpers are shared by several modules of the daemon. */

#include <jansson.h>

#include "core/ownership_record.h"

/* Writes a random (version 4) UUID in lower case. */
void kmr_new_uuid(char ret_uuid[KMR_UUID_MAX]);

/*
 * Returns a new JSON string. Text from QEMU or from an operator may be invalid
 * UTF-8. A placeholder replaces such text, so that json_pack() does not fail
 * for the whole document.
 */
json_t *kmr_json_text(const char *value);

#endif
