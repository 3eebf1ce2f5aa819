/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs kemari-reserve(8) for a VM that enters or leaves the cluster. */
#include "kemarictl/adopt/transfer_reserved.h"

#include "kemarictl/disk/reservation.h"
#include "kemarictl/vm/definition.h"

kmr_err kmr_ctl_transfer_reserved_release(
    const xmlNode *config, const struct kmr_ctl_transfer *transfer)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;

    if (!transfer->reserved) {
        return 0;
    }
    /* libvirt's XML is for the next boot, and may name other disks. */
    QUIETLY(kmr_ctl_definition_load(config, transfer->vm, &definition));
    return kmr_ctl_reservation_run("release", definition
                                                  ? definition->xml
                                                  : transfer->libvirt_xml);
}
