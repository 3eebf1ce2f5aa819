/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs kemari-reserve(8) for a VM that enters or leaves the cluster. */
#include "kemarictl/adopt/transfer_reserved.h"

#include <string.h>

#include <glib.h>

#include "hypervisor/domxml_disks.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/disk/reservation.h"
#include "kemarictl/vm/definition.h"
#include "storage/sharedfs.h"

#define WHY_MAX 256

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

int kmr_ctl_transfer_reserved_release(const struct kmr_ctl_transfer *transfer,
                                      char **ret_error)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;

    if (!transfer->reserved) {
        return 0;
    }
    /* libvirt's XML is for the next boot, and may name other disks. */
    kmr_ctl_definition_load(transfer->vm, &definition, NULL);
    return kmr_ctl_reservation_run("release",
                                   definition ? definition->xml
                                              : transfer->libvirt_xml,
                                   ret_error);
}
