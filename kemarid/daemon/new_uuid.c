/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Makes the random IDs of requests, QEMU instances and replicas. */
#include "daemon/new_uuid.h"

#include <uuid/uuid.h>

void kmr_new_uuid(char ret_uuid[KMR_UUID_MAX])
{
    uuid_t uuid;

    uuid_generate_random(uuid);
    uuid_unparse_lower(uuid, ret_uuid);
}
