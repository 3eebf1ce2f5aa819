/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Converts text of unknown encoding to JSON. */
#include "common/json_text.h"

json_t *kmr_json_text(const char *value)
{
    json_t *string = json_string(value);

    return string ? string : json_string("(not UTF-8)");
}
