/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Compares the parts of two domains that a guest needs in order to boot. */
#include "kemarictl/check/boot_risk.h"

#include <string.h>

#include "kemarictl/util/scratch.h"

static const struct {
    const char *xpath; /* nodes whose change is a risk */
    const char *text;  /* message for the user */
} risks[] = {
    { "//devices/tpm",
      "the TPM is removed: Windows 11 requires one, and a disk that it "
      "unlocks stays locked. Save the recovery key, and turn off BitLocker "
      "or add a LUKS passphrase" },
    { "//os/nvram",
      "the UEFI variables are reset, and the boot entries with them: install "
      "the fallback boot loader EFI/BOOT/BOOTX64.EFI" },
    { "//devices/disk[not(@device='cdrom' or @device='floppy')]/target/@* | "
      "//devices/disk/@device[.='lun'] | "
      "//devices/controller[@type='scsi']/@model",
      "a disk gets another controller or name: make the guest load its "
      "virtio driver at boot (virtio-win, or the initramfs), and mount file "
      "systems by UUID" },
    { "//devices/hostdev | //devices/filesystem | //devices/smartcard | "
      "//devices/disk[@device='floppy']/source",
      "a host device, shared directory, smart card or floppy is removed: "
      "make sure that the guest boots without it, and see its /etc/fstab" },
    { "//devices/interface/model/@type",
      "a NIC gets another model: install the virtio driver, and make sure "
      "that the network settings apply to the new NIC" },
};

/* Returns the names and values of the selected nodes, for g_free(). */
static char *select_text(xmlDoc *doc, const char *xpath)
{
    KMR_CTL_SCRATCH_SCOPE;
    GString *text = g_string_new("");

    KMR_XML_EACH(node, xmlDocGetRootElement(doc), "%s", xpath) {
        g_string_append_printf(text, "%s=%s\n", node->name,
                               kmr_ctl_xml_str(node, "."));
    }
    return g_string_free(text, FALSE);
}

GStrv kmr_boot_risk_find(xmlDoc *before, xmlDoc *after)
{
    g_autoptr(GStrvBuilder) lines = g_strv_builder_new();

    for (size_t i = 0; i < G_N_ELEMENTS(risks); i++) {
        g_autofree char *old = select_text(before, risks[i].xpath);
        g_autofree char *new = select_text(after, risks[i].xpath);

        if (strcmp(old, new) != 0) {
            g_strv_builder_add(lines, risks[i].text);
        }
    }
    return g_strv_builder_end(lines);
}
