/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Derives the storage mode from the storage behind a domain's disks. */
#include "kemarictl/define/storage_mode.h"

#include <errno.h>

#include "hypervisor/domxml_disks.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "storage/shareddisk.h"
#include "storage/sharedfs.h"

#define VIRSH_TIMEOUT_MS 30000u

/* A pool's volume is looked up, because convert.h replaces it only later. */
const char *kmr_ctl_storage_mode_find_path(const struct kmr_ctl_disk *disk)
{
    const char *pool = kmr_ctl_xml_str(disk->element, "source/@pool");
    const char *name = kmr_ctl_xml_str(disk->element, "source/@volume");
    const char *path = disk->path;
    char *out = NULL;

    if (*pool && *name &&
        QUIETLY(kmr_ctl_program_virsh(KMR_ARGV("vol-path", "--pool", pool,
                                               "--vol", name),
                                      NULL, VIRSH_TIMEOUT_MS, &out)) == 0) {
        path = kmr_ctl_keep(g_strchomp(out), g_free);
    }
    return path && g_path_is_absolute(path) ? path : NULL;
}

/* An image that is yet to be created will be on its directory's storage. */
static bool is_shared(const char *path)
{
    g_autofree char *directory = g_path_get_dirname(path);
    struct kmr_shareddisk device = { 0 };
    struct kmr_sharedfs fs = { 0 };

    if (kmr_shareddisk_find(path, NULL, &device) != 0 &&
        kmr_sharedfs_find(path, NULL, &fs) == -ENOENT) {
        kmr_sharedfs_find(directory, NULL, &fs);
    }
    return device.shared == KMR_SHARED_YES || fs.shared == KMR_SHARED_YES;
}

/*
 * Only RBD images are reserved by default, because they need no set-up for it.
 * UEFI variables on shared storage rule it out: they could not be reserved.
 */
static bool suits_reservation(const struct kmr_ctl_domain *domain)
{
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        g_autofree char *name = kmr_domxml_reservable_disk(disk->element);

        if (disk->kind != KMR_CTL_DISK_RBD || !name) {
            return false;
        }
    }
    return kmr_ctl_domain_writable(domain->disks) &&
           (!domain->nvram || !is_shared(domain->nvram));
}

enum kmr_ctl_storage kmr_ctl_storage_mode_choose(
    const struct kmr_ctl_domain *domain)
{
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        const char *path = kmr_ctl_storage_mode_find_path(disk);

        if (path && !is_shared(path)) {
            return KMR_CTL_STORAGE_REPLICATED;
        }
    }
    return suits_reservation(domain) ? KMR_CTL_STORAGE_RESERVED
                                     : KMR_CTL_STORAGE_SHARED;
}
