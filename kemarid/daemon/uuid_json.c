/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This file wraps libuuid and Jansson for the modules of the daemon. */
#include "daemon/uuid_json.h"

#include <jansson.h>
#include <uuid/uuid.h>

void kmr_new_uuid(char ret_uuid[KMR_UUID_MAX])
{
    uuid_t uuid;

    uuid_generate_random(uuid);
    uuid_unparse_lower(uuid, ret_uuid);
}

json_t *kmr_json_text(const char *value)
{
    json_t *string = json_string(value);

    return string ? string : json_string("(not UTF-8)");
}
