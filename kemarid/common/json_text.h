/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_JSON_TEXT_H
#define KMR_COMMON_JSON_TEXT_H

#include <jansson.h>

/*
 * Returns a new JSON string. Text from QEMU or from an operator may be invalid
 * UTF-8. A placeholder replaces such text, so that json_pack() does not fail
 * for the whole document.
 */
json_t *kmr_json_text(const char *value);

#endif
