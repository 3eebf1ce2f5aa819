/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_NEW_UUID_H
#define KMR_DAEMON_NEW_UUID_H

#include "core/ownership_record.h"

/* Writes a random (version 4) UUID in lower case. */
void kmr_new_uuid(char ret_uuid[KMR_UUID_MAX]);

#endif
