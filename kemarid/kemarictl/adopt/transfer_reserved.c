/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs kemari-reserve(8) for a VM that enters or leaves the cluster. */
#include "kemarictl/adopt/transfer_reserved.h"

#include <errno.h>
#include <string.h>

#include "hypervisor/domxml_disks.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/definition.h"
#include "storage/sharedfs.h"

#define RESERVE_TIMEOUT_MS 120000u
#define WHY_MAX 256

static int run(const char *action, const char *xml, char **ret_error)
{
    g_autofree char *list = NULL;
    g_auto(GStrv) disks = NULL;
    char why[WHY_MAX];
    int err = kmr_domxml_reservable(xml, &list, why, sizeof(why));

    if (err) {
        return kmr_ctl_error_set(ret_error, err, "%s", why);
    }
    disks = g_strsplit(g_strchomp(list), "\n", -1);
    for (char **disk = disks; !err && *disk; disk++) {
        err = kmr_ctl_program_run(KMR_ARGV("kemari-reserve", action, *disk),
                                  NULL, RESERVE_TIMEOUT_MS, NULL, ret_error);
    }
    return err ? -EIO : 0;
}

bool kmr_ctl_transfer_reserved_is_default(const char *xml)
{
    g_autofree char *disks = NULL, *nvram = NULL;
    struct kmr_sharedfs fs = { 0 };
    char why[WHY_MAX];
    struct kmr_domxml *dom;

    if (kmr_domxml_reservable(xml, &disks, why, sizeof(why)) != 0 ||
        !g_regex_match_simple("^(rbd:.*\n)+$", disks, 0, 0) ||
        kmr_domxml_read_text(xml, strlen(xml), "", &dom, NULL) != 0) {
        return false;
    }
    if ((nvram = kmr_ctl_replica_images_nvram(dom))) {
        kmr_sharedfs_find(nvram, NULL, &fs);
    }
    kmr_domxml_free(dom);
    return fs.shared != KMR_SHARED_YES;
}

int kmr_ctl_transfer_reserved_check(const char *xml, char **ret_error)
{
    return run("show", xml, ret_error);
}

int kmr_ctl_transfer_reserved_release(const struct kmr_ctl_transfer *transfer,
                                      char **ret_error)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;

    if (!transfer->reserved) {
        return 0;
    }
    /* libvirt's XML is for the next boot, and may name other disks. */
    kmr_ctl_definition_load(transfer->vm, &definition, NULL);
    return run("release", definition ? definition->xml : transfer->libvirt_xml,
               ret_error);
}
