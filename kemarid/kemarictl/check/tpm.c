/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks a domain's TPM. Its state image is also checked as a disk. */
#include "kemarictl/check/parts.h"

#include "hypervisor/domxml_tpm.h"

static void check_image(struct kmr_check *check,
                        const struct kmr_ctl_disk *image)
{
    const char *label = "disk " KMR_DOMXML_TPM_TARGET;

    if (!check->domain->has_tpm) {
        kmr_check_error(check, image->element, label,
                        "this is a TPM state image, but there is no TPM");
        kmr_edit_remove(check->fix);
    } else if (!image->writable ||
               kmr_xml_find(image->element,
                            "shareable | driver[@type!='raw']")) {
        kmr_check_error(check, image->element, label,
                        "this disk cannot hold the TPM's state");
        kmr_edit_manual(check->fix, "make it raw, writable and not shareable");
    }
}

/* `import` must not remove a TPM that the guest could keep. */
static void advise(json_t *edits, const xmlNode *tpm)
{
    if (kmr_xml_find(tpm, "backend[@type!='emulator' or @version='1.2' or "
                          "encryption]")) {
        kmr_edit_remove(edits);
    } else if (kmr_xml_find(tpm, "backend/source")) {
        kmr_edit_manual(edits,
                        "move the stopped guest's state to " KMR_SWTPM_DIR
                        "/UUID/tpm2, and remove <source>");
    } else {
        kmr_edit_manual(edits, "set the version that the guest uses");
    }
}

void kmr_check_tpm(struct kmr_check *check)
{
    const xmlNode *tpm = kmr_domxml_tpm(check->root);
    const struct kmr_ctl_disk *image = check->domain->tpm_image;
    const char *objection = kmr_domxml_tpm_objection(tpm);
    g_autofree char *path =
        kmr_domxml_tpm_default_path(check->root, check->replicated_disks);

    if (objection) {
        kmr_check_error(check, tpm, "tpm", "%s", objection);
        advise(check->fix, tpm);
    } else if (image) {
        check_image(check, image);
    } else if (tpm && !path) {
        kmr_check_error(check, tpm, "tpm",
                        "its state needs a volume on the shared storage");
        kmr_edit_manual(check->fix,
                        "add a zeroed raw <disk> of at least 1 MiB with "
                        "<target dev='" KMR_DOMXML_TPM_TARGET
                        "' bus='virtio'/>");
    }
}
