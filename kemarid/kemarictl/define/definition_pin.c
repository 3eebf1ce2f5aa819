/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Pins what libvirt or kemarid would otherwise choose at each boot. */
#include "kemarictl/define/definition_pin.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "hypervisor/domxml.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/check/edit.h"
#include "kemarictl/check/emulator.h"
#include "kemarictl/check/libvirt.h"
#include "kemarictl/disk/tpm_image.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"

#define DEFAULT_MACHINE "pc" /* libvirt's choice on x86 */
#define DISTRIBUTION_EMULATOR "/usr/bin/qemu-system-x86_64"

static xmlNode *root_of(const struct kmr_domxml *dom)
{
    return dom ? xmlDocGetRootElement(kmr_domxml_doc(dom)) : NULL;
}

static void pin_uuid(xmlNode *root, const char *uuid)
{
    if (!kmr_xml_child(root, "uuid")) {
        xmlAddNextSibling(kmr_xml_child(root, "name"),
                          xmlNewDocNode(root->doc, NULL, BAD_CAST "uuid",
                                        BAD_CAST uuid));
    }
}

/* Returns the <interface> at `position`, which counts from 1, or NULL. */
static xmlNode *nic_at(const xmlNode *root, unsigned position)
{
    g_autofree char *path = g_strdup_printf("devices/interface[%u]", position);

    return kmr_xml_find(root, path);
}

/* A NIC inherits the address at its position, unless another NIC has it. */
static void pin_macs(xmlNode *root, const xmlNode *previous, const char *xml)
{
    xmlNode *nic;

    for (unsigned i = 1; (nic = nic_at(root, i)); i++) {
        xmlNode *mac = kmr_xml_child(nic, "mac");
        uint32_t bits = g_random_int();
        char address[sizeof("52:54:00:00:00:00")];

        if (kmr_xml_find(mac, "@address")) {
            continue;
        }
        if (!kmr_xml_prop(kmr_xml_child(nic_at(previous, i), "mac"), "address",
                          address, sizeof(address)) ||
            strcasestr(xml, address)) {
            snprintf(address, sizeof(address), "52:54:00:%02x:%02x:%02x",
                     bits >> 16 & 0xff, bits >> 8 & 0xff, bits & 0xff);
        }
        xmlSetProp(mac ? mac : xmlNewChild(nic, NULL, BAD_CAST "mac", NULL),
                   BAD_CAST "address", BAD_CAST address);
    }
}

struct machine {
    const char *alias;
    char *versioned; /* An emulator that lacks this type replaces it. */
};

/* `kemarictl check` reports a broken emulator and an unknown machine type. */
static void on_probed(enum kmr_emulator_kind kind, const char *detail,
                      const struct kmr_emulator *caps, void *user)
{
    struct machine *machine = user;

    (void)kind;
    (void)detail;
    if (caps && !(machine->versioned &&
                  kmr_emulator_has_machine(caps, machine->versioned))) {
        g_free(machine->versioned);
        machine->versioned =
            g_strdup(kmr_emulator_resolve_machine(caps, machine->alias));
    }
}

/*
 * Another node might select a firmware without Secure Boot, or one that cannot
 * read the VM's variables. libvirt finds the NVRAM template by the loader.
 */
static void pin_firmware(const struct kmr_domxml *dom, const char *emulator)
{
    xmlNode *root = root_of(dom), *loader;
    xmlNode *os = kmr_xml_find(root, "os[@firmware='efi'][not(loader/text())]");
    bool secure = false;
    g_autofree char *path =
        os ? kmr_check_libvirt_loader(dom, emulator,
                                      kmr_ctl_program_libvirt_uri(), &secure)
           : NULL;

    if (!path) {
        return;
    }
    kmr_xml_drop_all(os, "@firmware | firmware");
    loader = kmr_xml_ensure_child(os, "loader");
    xmlNodeAddContent(loader, BAD_CAST path);
    xmlSetProp(loader, BAD_CAST "readonly", BAD_CAST "yes");
    xmlSetProp(loader, BAD_CAST "type", BAD_CAST "pflash");
    if (secure) {
        xmlNode *features = kmr_xml_ensure_child(root, "features");

        xmlSetProp(loader, BAD_CAST "secure", BAD_CAST "yes");
        xmlSetProp(kmr_xml_ensure_child(features, "smm"), BAD_CAST "state",
                   BAD_CAST "on");
    }
}

/*
 * An alias means what it does to the distribution's QEMU. With a newer machine
 * type, the VM would still need Kemari's QEMU after a release.
 */
static void pin_machine(const struct kmr_domxml *dom)
{
    xmlNode *type = kmr_xml_find(root_of(dom), "os/type");
    const char *emulator, *own = kmr_domxml_emulator(dom);
    bool has_own = own && kmr_emulator_is_trusted(own);
    g_autofree char *alias = kmr_xml_text(kmr_xml_find(type, "@machine"));
    struct machine machine = { .alias = alias ? alias : DEFAULT_MACHINE };

    emulator = kmr_config_emulator(kmr_ctl_settings());
    if (!emulator[0] && has_own) {
        emulator = own;
    }
    if (!type || !emulator[0]) {
        return;
    }
    if (!strchr(machine.alias, '.')) {
        kmr_emulator_probe(has_own ? own : DISTRIBUTION_EMULATOR, on_probed,
                           &machine);
        kmr_emulator_probe(emulator, on_probed, &machine);
    }
    if (machine.versioned) {
        xmlSetProp(type, BAD_CAST "machine", BAD_CAST machine.versioned);
        g_free(machine.versioned);
    }
    pin_firmware(dom, emulator);
}

kmr_err kmr_ctl_definition_pin(struct kmr_ctl_definition *definition,
                               const struct kmr_ctl_definition *previous)
{
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom, *old = NULL;
    char *xml = definition->xml;
    int err =
        kmr_domxml_read_text(xml, strlen(xml), definition->vm, &dom, &error);

    if (err) {
        return kmr_ctl_fail(err, "%s", error.text);
    }
    if (previous) {
        kmr_domxml_read_text(previous->xml, strlen(previous->xml), previous->vm,
                             &old, NULL);
    }
    pin_uuid(root_of(dom), kmr_domxml_uuid(old ? old : dom));
    pin_macs(root_of(dom), root_of(old), xml);
    pin_machine(dom);
    /* The old image's place may not suit another storage mode. */
    kmr_domxml_tpm_add_image(root_of(dom),
                             old && previous->storage == definition->storage
                                 ? root_of(old)
                                 : NULL,
                             definition->storage == KMR_CTL_STORAGE_REPLICATED);
    xml = kmr_edit_serialize(kmr_domxml_doc(dom));
    kmr_domxml_free(dom);
    kmr_domxml_free(old);
    if (!xml) {
        return kmr_ctl_fail(-ENOMEM, "%s", strerror(ENOMEM));
    }
    g_free(definition->xml);
    definition->xml = xml;
    return 0;
}

kmr_err kmr_ctl_definition_pin_check_tpm(const char *xml)
{
    xmlDoc *doc = kmr_xml_parse(xml, strlen(xml));
    const xmlNode *disk = kmr_domxml_tpm_image(xmlDocGetRootElement(doc));
    g_autofree char *name = kmr_xml_text(
        kmr_xml_find(disk, "source/@file | source/@dev | source/@name"));
    g_autoptr(GBytes) state = NULL;
    int err = disk ? kmr_ctl_tpm_image_read(disk, &state) : 0;

    xmlFreeDoc(doc);
    if (state) {
        return kmr_ctl_fail(
            -EEXIST,
            "%s has a TPM state, which would replace the guest's; "
            "move that image aside",
            name);
    }
    return err;
}
