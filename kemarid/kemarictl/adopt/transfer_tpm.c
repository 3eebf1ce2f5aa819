/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Moves a TPM's state between libvirt and the cluster. See transfer_tpm.h. */
#include "kemarictl/adopt/transfer_tpm.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "hypervisor/domxml.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/swtpm.h"
#include "kemarictl/disk/tpm_image.h"
#include "kemarictl/vm/definition.h"

/* Returns the domain's UUID to g_free(), or NULL if it has no TPM. */
static char *uuid_with_tpm(const struct kmr_ctl_transfer *transfer)
{
    const char *xml = transfer->libvirt_xml;
    struct kmr_domxml *dom = NULL;
    char *uuid = NULL;

    if (kmr_domxml_read_text(xml, strlen(xml), "", &dom, NULL) == 0 &&
        kmr_domxml_tpm(xmlDocGetRootElement(kmr_domxml_doc(dom)))) {
        uuid = g_strdup(kmr_domxml_uuid(dom));
    }
    kmr_domxml_free(dom);
    return uuid;
}

kmr_err kmr_ctl_transfer_tpm_keep(const struct kmr_ctl_transfer *transfer)
{
    g_autofree char *uuid = uuid_with_tpm(transfer);

    return uuid ? kmr_ctl_swtpm_make_spare(uuid) : 0;
}

/* The image is erased before the guest runs, so it is never out of date. */
static kmr_err move_state(const char *xml, const char *uuid)
{
    xmlDoc *doc = kmr_xml_parse(xml, strlen(xml));
    const xmlNode *disk = kmr_domxml_tpm_image(xmlDocGetRootElement(doc));
    g_autoptr(GBytes) state = NULL;
    int err = disk ? kmr_ctl_tpm_image_read(disk, &state) : 0;

    if (state) {
        puts("Moving the TPM's state to libvirt");
        err = kmr_ctl_swtpm_write(uuid, state);
        err = err ? err : kmr_ctl_swtpm_make_spare(uuid);
        err = err ? err : kmr_ctl_tpm_image_erase(disk);
    } else if (!err) {
        printf("The TPM state image is empty or missing, so libvirt "
               "uses " KMR_SWTPM_DIR "/%s\n",
               uuid);
        err = kmr_ctl_swtpm_recover(uuid);
    }
    xmlFreeDoc(doc);
    return err;
}

kmr_err kmr_ctl_transfer_tpm_give_back(const struct kmr_ctl_transfer *transfer)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    g_autofree char *uuid = uuid_with_tpm(transfer);
    int err;

    if (!uuid) {
        return 0;
    }
    err = kmr_ctl_definition_get(transfer->vm, &definition);
    if (err == -ENOENT) { /* The VM has not entered the cluster, or has left. */
        return 0;
    }
    if (err) {
        return err;
    }
    TRY(kmr_ctl_swtpm_remove_mark(uuid));
    return move_state(definition->xml, uuid);
}

void kmr_ctl_transfer_tpm_end(const struct kmr_ctl_transfer *transfer)
{
    g_autofree char *uuid = uuid_with_tpm(transfer);

    if (uuid) {
        kmr_ctl_swtpm_remove_spare(uuid);
    }
}
