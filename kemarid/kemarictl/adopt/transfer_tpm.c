/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Moves a TPM's state between libvirt and the cluster. See transfer_tpm.h. */
#include "kemarictl/adopt/transfer_tpm.h"

#include <errno.h>
#include <stdio.h>

#include "hypervisor/domxml_tpm.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/disk/swtpm.h"
#include "kemarictl/disk/tpm_image.h"
#include "kemarictl/vm/definition.h"

/* Returns the domain's UUID, or NULL if it has no TPM. */
static const char *uuid_with_tpm(const struct kmr_ctl_transfer *transfer)
{
    const struct kmr_ctl_domain *domain =
        kmr_ctl_domain_try(transfer->libvirt_xml);

    return domain && domain->has_tpm ? domain->uuid : NULL;
}

kmr_err kmr_ctl_transfer_tpm_keep(const struct kmr_ctl_transfer *transfer)
{
    const char *uuid = uuid_with_tpm(transfer);

    return uuid ? kmr_ctl_swtpm_make_spare(uuid) : 0;
}

/* The state moves in the guest's pause, which must not wait for the guard. */
void kmr_ctl_transfer_tpm_plan(struct kmr_ctl_plan *plan,
                               const struct kmr_ctl_vm *vm, const char *text)
{
    auto domain =
        kmr_ctl_domain_try(vm->definition ? vm->definition->xml : NULL);

    if (domain && domain->tpm_image) {
        KMR_CTL_PLAN(plan, KMR_CTL_DELETE,
                     .path = domain->tpm_image->identity[0], .outdated = true,
                     .urgent = true, .text = text);
    }
}

/* The image is erased before the guest runs, so it is never out of date. */
static kmr_err move_state(const char *xml, const char *uuid)
{
    struct kmr_ctl_domain *domain = NULL;
    g_autoptr(GBytes) state = NULL;

    TRY(kmr_ctl_domain_parse(xml, "the definition", &domain));
    if (domain->tpm_image) {
        TRY(kmr_ctl_tpm_image_read(domain->tpm_image, &state));
    }
    if (!state) {
        printf("The TPM state image is empty or missing, so libvirt "
               "uses " KMR_SWTPM_DIR "/%s\n",
               uuid);
        return kmr_ctl_swtpm_recover(uuid);
    }
    puts("Moving the TPM's state to libvirt");
    TRY(kmr_ctl_swtpm_write(uuid, state));
    TRY(kmr_ctl_swtpm_make_spare(uuid));
    return kmr_ctl_tpm_image_erase(domain->tpm_image);
}

kmr_err kmr_ctl_transfer_tpm_give_back(const xmlNode *config,
                                       const struct kmr_ctl_transfer *transfer)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    const char *uuid = uuid_with_tpm(transfer);
    int err;

    if (!uuid) {
        return 0;
    }
    err = kmr_ctl_definition_get(config, transfer->vm, &definition);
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
    const char *uuid = uuid_with_tpm(transfer);

    if (uuid) {
        kmr_ctl_swtpm_remove_spare(uuid);
    }
}
