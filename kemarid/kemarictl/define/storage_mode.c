/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Derives the storage mode from the storage behind a domain's disks. */
#include "kemarictl/define/storage_mode.h"

#include <errno.h>
#include <limits.h>
#include <string.h>

#include <glib.h>

#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/program.h"
#include "storage/shareddisk.h"
#include "storage/sharedfs.h"

#define VIRSH_TIMEOUT_MS 30000u
#define WHY_MAX 256

/* The conversion replaces a pool's volume by its path only later. */
bool kmr_ctl_storage_mode_find_path(const xmlNode *disk,
                                    char ret_path[PATH_MAX])
{
    g_autofree char *pool = kmr_xml_text(kmr_xml_find(disk, "source/@pool"));
    g_autofree char *name = kmr_xml_text(kmr_xml_find(disk, "source/@volume"));
    g_autofree char *path = NULL;

    if (pool && name &&
        QUIETLY(kmr_ctl_program_virsh(KMR_ARGV("vol-path", "--pool", pool,
                                               "--vol", name),
                                      NULL, VIRSH_TIMEOUT_MS, &path)) == 0) {
        g_strlcpy(ret_path, g_strchomp(path), PATH_MAX);
        return ret_path[0] == '/';
    }
    return kmr_ctl_replica_images_source_path(disk, ret_path);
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

static bool has_local_disk(xmlDoc *domain)
{
    xmlNode *devices = kmr_xml_child(xmlDocGetRootElement(domain), "devices");
    char path[PATH_MAX];

    for (xmlNode *n = xmlFirstElementChild(devices); n;
         n = xmlNextElementSibling(n)) {
        if (kmr_domxml_is_writable(n) &&
            kmr_ctl_storage_mode_find_path(n, path) && !is_shared(path)) {
            return true;
        }
    }
    return false;
}

/*
 * The reservation of an RBD image needs no set-up. Shared UEFI variables could
 * not be reserved.
 */
static bool suits_reservation(xmlDoc *domain)
{
    g_autofree char *xml = kmr_xml_dump(domain, "UTF-8");
    g_autofree char *disks = NULL, *nvram = NULL;
    struct kmr_domxml *dom;
    char why[WHY_MAX];

    if (!xml || kmr_domxml_reservable(xml, &disks, why, sizeof(why)) != 0 ||
        !g_regex_match_simple("^(rbd:.*\n)+$", disks, 0, 0) ||
        kmr_domxml_read_text(xml, strlen(xml), "", &dom, NULL) != 0) {
        return false;
    }
    nvram = kmr_ctl_replica_images_nvram(dom);
    kmr_domxml_free(dom);
    return !nvram || !is_shared(nvram);
}

enum kmr_ctl_storage kmr_ctl_storage_mode_choose(xmlDoc *domain)
{
    return has_local_disk(domain)      ? KMR_CTL_STORAGE_REPLICATED
           : suits_reservation(domain) ? KMR_CTL_STORAGE_RESERVED
                                       : KMR_CTL_STORAGE_SHARED;
}
