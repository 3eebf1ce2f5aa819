/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Pins what libvirt or kemarid would otherwise choose at each boot. */
#include "kemarictl/define/definition_pin.h"

#include <errno.h>
#include <string.h>

#include <glib.h>

#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/check/edit.h"
#include "kemarictl/check/emulator.h"
#include "kemarictl/check/libvirt.h"
#include "kemarictl/disk/tpm_image.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/settings.h"

#define DEFAULT_MACHINE "pc" /* libvirt's choice on x86 */
#define DISTRIBUTION_EMULATOR "/usr/bin/qemu-system-x86_64"

static void pin_uuid(xmlNode *root, const char *uuid)
{
    if (!kmr_xml_child(root, "uuid")) {
        xmlAddNextSibling(kmr_xml_child(root, "name"),
                          xmlNewDocNode(root->doc, NULL, BAD_CAST "uuid",
                                        BAD_CAST uuid));
    }
}

/* A NIC inherits the address at its position, unless another NIC has it. */
static void pin_macs(xmlNode *root, const xmlNode *previous, const char *xml)
{
    unsigned position = 0;

    KMR_XML_EACH(nic, root, "devices/interface") {
        const char *address =
            kmr_ctl_xml_str(previous, "devices/interface[%u]/mac/@address",
                            ++position);
        uint32_t bits = g_random_int();

        if (kmr_xml_find(nic, "mac/@address")) {
            continue;
        }
        if (!*address || strcasestr(xml, address)) {
            address = kmr_ctl_text("52:54:00:%02x:%02x:%02x", bits >> 16 & 0xff,
                                   bits >> 8 & 0xff, bits & 0xff);
        }
        kmr_xml_set(kmr_xml_ensure_child(nic, "mac"), "address", address);
    }
}

/*
 * Returns `versioned`, unless the emulator at `path` lacks that type and has
 * its own for `alias`. `kemarictl check` reports a broken emulator and an
 * unknown machine type.
 */
static const char *resolve_machine(const char *path, const char *alias,
                                   const char *versioned)
{
    const struct kmr_emulator *emulator = kmr_emulator_probe(path);

    if (!emulator->has_caps ||
        (versioned && kmr_emulator_has_machine(emulator, versioned))) {
        return versioned;
    }
    return kmr_emulator_resolve_machine(emulator, alias);
}

/*
 * Another node might select a firmware without Secure Boot, or one that cannot
 * read the VM's variables. libvirt finds the NVRAM template by the loader.
 */
static void pin_firmware(const struct kmr_ctl_domain *domain,
                         const char *emulator)
{
    xmlNode *root = domain->root, *loader;
    xmlNode *os = kmr_xml_find(root, "os[@firmware='efi'][not(loader/text())]");
    bool secure = false;

    if (!os) {
        return;
    }
    g_autofree char *path =
        kmr_check_libvirt_loader(domain->dom, emulator,
                                 kmr_ctl_program_libvirt_uri(), &secure);

    if (!path) {
        return;
    }
    kmr_xml_drop_all(os, "@firmware | firmware");
    loader = kmr_xml_ensure_child(os, "loader");
    xmlNodeAddContent(loader, BAD_CAST path);
    kmr_xml_set(loader, "readonly", "yes");
    kmr_xml_set(loader, "type", "pflash");
    if (secure) {
        xmlNode *features = kmr_xml_ensure_child(root, "features");

        kmr_xml_set(loader, "secure", "yes");
        kmr_xml_set(kmr_xml_ensure_child(features, "smm"), "state", "on");
    }
}

/*
 * An alias means what it does to the distribution's QEMU. With a newer machine
 * type, the VM would still need Kemari's QEMU after a release.
 */
static void pin_machine(const struct kmr_ctl_domain *domain)
{
    xmlNode *type = kmr_xml_find(domain->root, "os/type");
    const char *emulator = kmr_config_emulator(kmr_ctl_settings());
    const char *own = domain->emulator;
    bool has_own = own && kmr_emulator_is_trusted(own);
    const char *alias = kmr_ctl_xml_str(type, "@machine");
    const char *versioned = NULL;

    if (!emulator[0] && has_own) {
        emulator = own;
    }
    if (!type || !emulator[0]) {
        return;
    }
    if (!strchr(alias, '.')) {
        alias = *alias ? alias : DEFAULT_MACHINE;
        versioned =
            resolve_machine(has_own ? own : DISTRIBUTION_EMULATOR, alias, NULL);
        versioned = resolve_machine(emulator, alias, versioned);
    }
    if (versioned) {
        kmr_xml_set(type, "machine", versioned);
    }
    pin_firmware(domain, emulator);
}

kmr_err kmr_ctl_definition_pin(struct kmr_ctl_definition *definition,
                               const struct kmr_ctl_definition *previous)
{
    const struct kmr_ctl_domain *old = previous ? previous->domain : NULL;
    const xmlNode *old_root = old ? old->root : NULL;
    bool replicated = definition->storage == KMR_CTL_STORAGE_REPLICATED;
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_domain_parse(definition->xml, definition->vm, &domain));
    pin_uuid(domain->root, old ? old->uuid : domain->uuid);
    pin_macs(domain->root, old_root, definition->xml);
    pin_machine(domain);
    /* The old image's place may not suit another storage mode. */
    bool keeps_mode = previous && previous->storage == definition->storage;

    kmr_domxml_tpm_add_image(domain->root, keeps_mode ? old_root : NULL,
                             replicated);
    kmr_ctl_domain_set_replicated(domain, replicated);
    TRY(kmr_ctl_domain_refresh(domain));
    kmr_ctl_domain_unref(definition->domain);
    definition->domain = kmr_ctl_domain_ref(domain);
    g_free(definition->xml);
    definition->xml = kmr_edit_serialize(domain->root->doc);
    return definition->xml ? 0 : kmr_ctl_fail(-ENOMEM, "out of memory");
}

kmr_err kmr_ctl_definition_pin_check_tpm(const struct kmr_ctl_domain *domain)
{
    const struct kmr_ctl_disk *image = domain->tpm_image;
    g_autoptr(GBytes) state = NULL;

    if (image) {
        TRY(kmr_ctl_tpm_image_read(image, &state));
    }
    if (!state) {
        return 0;
    }
    return kmr_ctl_fail(-EEXIST,
                        "%s has a TPM state, which would replace the guest's; "
                        "move that image aside",
                        image->path
                            ? image->path
                            : kmr_ctl_xml_str(image->element, "source/@name"));
}
