/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Edits the TPM state image in a domain XML. See domxml_tpm.h. */
#include "hypervisor/domxml_tpm.h"

#include <limits.h>

#include <glib.h>

#include "hypervisor/domxml.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"

#define ALIAS "ua-kemari-tpm"
#define IMAGE "devices/disk[target/@dev='" KMR_DOMXML_TPM_TARGET "']"
#define LIBVIRT_IMAGE_DIR "/var/lib/libvirt/images"

xmlNode *kmr_domxml_tpm(const xmlNode *root)
{
    return kmr_xml_find(root, "devices/tpm");
}

const char *kmr_domxml_tpm_objection(const xmlNode *tpm)
{
    static const struct {
        const char *xpath, *text;
    } objections[] = {
        { "backend[@type='passthrough']",
          "the state of a passthrough TPM cannot leave its host" },
        { "backend[@type='external']",
          "libvirt cannot start an external TPM emulator for a standby" },
        { "backend[@version='1.2']", "TPM 1.2 is not supported, only 2.0 is" },
        { "self::*[not(@model='tpm-crb' or backend/@version)]",
          "libvirt may choose TPM 1.2, unless <backend> has version='2.0'" },
        { "backend/encryption", "encrypted TPM state is not supported" },
        { "backend/source",
          "a <source> for the TPM's state is not supported, because each node "
          "needs its own" },
    };

    for (size_t i = 0; i < G_N_ELEMENTS(objections); i++) {
        if (kmr_xml_find(tpm, objections[i].xpath)) {
            return objections[i].text;
        }
    }
    return NULL;
}

xmlNode *kmr_domxml_tpm_image(const xmlNode *root)
{
    return kmr_xml_find(root, IMAGE);
}

bool kmr_domxml_tpm_is_image(const xmlNode *disk)
{
    return kmr_xml_prop_is(kmr_xml_child(disk, "target"), "dev",
                           KMR_DOMXML_TPM_TARGET);
}

char *kmr_domxml_tpm_default_path(const xmlNode *root, bool replicated)
{
    g_autofree char *vm = kmr_domxml_read_vm(root);
    g_autofree char *directory = NULL;
    char path[PATH_MAX];

    for (xmlNode *n = xmlFirstElementChild(kmr_xml_child(root, "devices"));
         n && !directory; n = xmlNextElementSibling(n)) {
        if (kmr_domxml_is_writable(n) &&
            kmr_xml_prop(kmr_xml_child(n, "source"), "file", path,
                         sizeof(path)) &&
            !g_str_has_prefix(path, "/dev/")) {
            directory = g_path_get_dirname(path);
        }
    }
    if (!directory && !replicated) {
        return NULL;
    }
    return g_strdup_printf("%s/%s.tpm",
                           directory ? directory : LIBVIRT_IMAGE_DIR, vm);
}

static xmlNode *set(xmlNode *node, const char *attribute, const char *value)
{
    xmlSetProp(node, BAD_CAST attribute, BAD_CAST value);
    return node;
}

/* The new element inherits the namespace of its parent. */
static xmlNode *add(xmlNode *parent, const char *name)
{
    return xmlNewChild(parent, NULL, BAD_CAST name, NULL);
}

bool kmr_domxml_tpm_add_image(xmlNode *root, const xmlNode *previous,
                              bool replicated)
{
    g_autofree char *path = kmr_domxml_tpm_default_path(root, replicated);
    xmlNode *devices = kmr_xml_child(root, "devices");
    xmlNode *disk = kmr_domxml_tpm_image(previous);

    if (!kmr_domxml_tpm(root) || kmr_domxml_tpm_image(root) ||
        (!disk && !path)) {
        return false;
    }
    if (disk) {
        xmlAddChild(devices, xmlDocCopyNode(disk, root->doc, 1));
        return true;
    }
    disk = set(add(devices, "disk"), "type", "file");
    set(add(disk, "source"), "file", path);
    set(set(add(disk, "target"), "dev", KMR_DOMXML_TPM_TARGET), "bus",
        "virtio");
    return true;
}

static void remove_override(xmlNode *root)
{
    kmr_xml_drop_all(root, KMR_DOMXML_OVERRIDE "/*[@alias='" ALIAS "']");
    kmr_xml_drop_all(root, KMR_DOMXML_OVERRIDE "[not(*)]");
}

bool kmr_domxml_tpm_remove_image(xmlNode *root)
{
    bool found = kmr_domxml_tpm_image(root);

    kmr_xml_drop_all(root, IMAGE);
    remove_override(root);
    return found;
}

static void add_override(xmlNode *root)
{
    static const char *const removed[] = { "bus", "addr", "bootindex" };
    xmlNode *device = add(kmr_domxml_ensure_override(root), "device");
    xmlNode *frontend = add(set(device, "alias", ALIAS), "frontend");
    xmlNode *property = set(add(frontend, "property"), "name", "driver");

    set(set(property, "type", "string"), "value", "tpm-store");
    for (size_t i = 0; i < G_N_ELEMENTS(removed); i++) {
        property = set(add(frontend, "property"), "name", removed[i]);
        set(property, "type", "remove");
    }
}

/*
 * libvirt takes the image for a PCI device. At an unused function of the
 * southbridge, it needs no root port, and displaces no other device.
 */
static void set_address(const xmlNode *root, xmlNode *disk)
{
    bool q35 = kmr_xml_find(root, "os/type[contains(@machine, 'q35')]");
    xmlNode *address;

    kmr_xml_drop_all(disk, "address");
    address = set(add(disk, "address"), "type", "pci");
    set(address, "slot", q35 ? "0x1f" : "0x01");
    set(address, "function", "0x7");
}

void kmr_domxml_tpm_derive(xmlNode *root)
{
    xmlNode *backend = kmr_xml_child(kmr_domxml_tpm(root), "backend");
    xmlNode *disk = kmr_domxml_tpm_image(root);

    /* libvirt would delete the files of our transient domains at a stop. */
    if (kmr_xml_prop_is(backend, "type", "emulator")) {
        set(backend, "persistent_state", "yes");
    }
    remove_override(root);
    if (!disk) {
        return;
    }
    /* <boot dev='hd'/> means the first disk. */
    xmlUnlinkNode(disk);
    xmlAddChild(kmr_xml_child(root, "devices"), disk);
    set(kmr_xml_child(disk, "target"), "bus", "virtio");
    set(kmr_xml_ensure_child(disk, "alias"), "name", ALIAS);
    set_address(root, disk);
    add_override(root);
}
