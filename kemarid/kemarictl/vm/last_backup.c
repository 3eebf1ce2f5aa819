/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the time of each VM's last backup in the CIB; see last_backup.h. */
#include "kemarictl/vm/last_backup.h"

#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/vm_resource.h"

#define NOTE "kemari-last-backup"

kmr_err kmr_ctl_last_backup_set(xmlNode *config, const char *vm, time_t began)
{
    return kmr_ctl_vm_resource_set_note(config, vm, NOTE,
                                        kmr_ctl_text("%lld", (long long)began));
}

time_t kmr_ctl_last_backup_time(const xmlNode *config, const char *vm)
{
    gint64 began = 0;

    g_ascii_string_to_signed(kmr_ctl_vm_resource_note(config, vm, NOTE), 10, 0,
                             G_MAXUINT32, &began, NULL);
    return began;
}
