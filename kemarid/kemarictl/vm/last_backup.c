/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the time of each VM's last backup in the CIB; see last_backup.h. */
#include "kemarictl/vm/last_backup.h"

#include "common/info.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/vm_resource.h"

/* A backup that is lost with its host leaves the last shared one. */
#define SHARED_NOTE "kemari-last-backup" /* TIME */
#define LOCAL_NOTE "kemari-local-backup" /* TIME NODE */

kmr_err kmr_ctl_last_backup_set(xmlNode *config, const char *vm,
                                const struct kmr_ctl_last_backup *backup)
{
    const char *began = kmr_ctl_text("%lld", (long long)backup->began);

    if (backup->node) {
        return kmr_ctl_vm_resource_set_note(config, vm, LOCAL_NOTE,
                                            kmr_ctl_text("%s %s", began,
                                                         backup->node));
    }
    TRY(kmr_ctl_vm_resource_set_note(config, vm, LOCAL_NOTE, NULL));
    return kmr_ctl_vm_resource_set_note(config, vm, SHARED_NOTE, began);
}

static struct kmr_ctl_last_backup read_note(const xmlNode *config,
                                            const char *vm, const char *note)
{
    g_auto(GStrv) words =
        g_strsplit(kmr_ctl_vm_resource_note(config, vm, note), " ", 2);
    gint64 began = 0;

    if (!words[0] ||
        !g_ascii_string_to_signed(words[0], 10, 0, G_MAXUINT32, &began, NULL)) {
        return (struct kmr_ctl_last_backup){};
    }
    return (struct kmr_ctl_last_backup){ began, kmr_ctl_keep(g_strdup(words[1]),
                                                             g_free) };
}

struct kmr_ctl_last_backup kmr_ctl_last_backup_made(const xmlNode *config,
                                                    const char *vm)
{
    auto shared = read_note(config, vm, SHARED_NOTE);
    auto local = read_note(config, vm, LOCAL_NOTE);

    return local.began >= shared.began ? local : shared;
}

struct kmr_ctl_last_backup kmr_ctl_last_backup_available(
    const struct kmr_ctl_cluster *cluster, const char *vm)
{
    auto last = kmr_ctl_last_backup_made(cluster->config, vm);

    if (last.node && !kmr_info_contains(cluster->status->nodes, last.node)) {
        return read_note(cluster->config, vm, SHARED_NOTE);
    }
    return last;
}

const char *kmr_ctl_last_backup_place(const struct kmr_ctl_last_backup *backup)
{
    return backup->node ? kmr_ctl_text(", only on %s", backup->node) : "";
}
