/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Attaches a disk or a NIC to a running VM, or detaches one.
 *
 * A boot after a crash must find each disk to which the guest has written. So a
 * device enters the definition before it is plugged in, and leaves it only
 * after the guest has released it.
 */
#include "kemarictl/operate/hotplug.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>

#include <jansson.h>

#include "common/clock.h"
#include "common/file.h"
#include "core/text.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/check.h"
#include "kemarictl/check/edit.h"
#include "kemarictl/check/finding.h"
#include "kemarictl/operate/device_change.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/operate/protect.h"

#define UNPLUG_TIMEOUT_MS 30000
#define STORE_TIMEOUT_MS 30000u
#define POLL_MS 500

/* QEMU otherwise refuses to hotplug a writable disk (x-kemari-pin-disks). */
static bool allow_disk_hotplug(const char *vm, bool allow)
{
    g_autofree char *out = NULL;
    g_autofree char *command = g_strdup_printf(
        "{\"execute\":\"qom-set\",\"arguments\":{\"path\":\"/machine\","
        "\"property\":\"x-kemari-disk-hotplug\",\"value\":%s}}",
        allow ? "true" : "false");
    json_auto_t *reply = NULL;

    if (kmr_ctl_device_change_virsh(KMR_ARGV("qemu-monitor-command", vm,
                                             command),
                                    NULL, &out) != 0) {
        return false;
    }
    reply = json_loads(out, 0, NULL);
    return json_object_get(reply, "return") ||
           kmr_ctl_device_change_fail(
               "the QEMU of %s is too old for disk hotplug; "
               "run: kemarictl upgrade %s",
               vm, vm);
}

static bool check_bus(const struct kmr_ctl_device_change *change,
                      const xmlNode *device)
{
    if (!kmr_xml_is(device, "disk")) {
        return true;
    }
    if (!kmr_xml_find(device, "target[@bus='virtio' or @bus='scsi']")) {
        return kmr_ctl_device_change_fail(
            "hotplug needs a disk with bus='virtio' or bus='scsi'");
    }
    /* libvirt would add a controller that cannot be protected. */
    if (kmr_xml_find(device, "target[@bus='scsi']") &&
        !kmr_xml_find(kmr_ctl_device_change_devices(change->live),
                      "controller[@type='scsi']")) {
        return kmr_ctl_device_change_fail(
            "%s has no SCSI controller; use bus='virtio'", change->vm);
    }
    /* This changes nothing, but fails on an old QEMU. */
    return !kmr_domxml_is_writable(device) ||
           allow_disk_hotplug(change->vm, false);
}

/*
 * Gives the defined disks and NICs their present addresses, by which the guest
 * names them. Otherwise libvirt would renumber them at the next boot. Returns
 * true if it has added any. It adds none if they conflict with a pending edit.
 */
static bool pin_addresses(const struct kmr_ctl_device_change *change)
{
    g_autoptr(GPtrArray) added = g_ptr_array_new(), findings = NULL;
    xmlDoc *doc = kmr_domxml_doc(change->defined);
    char name[KMR_CTL_CHANGE_NAME_MAX];
    g_autofree char *xml = NULL;

    for (xmlNode *n = kmr_ctl_device_change_devices(change->live)->children; n;
         n = n->next) {
        xmlNode *address = kmr_xml_child(n, "address");
        xmlNode *defined =
            kmr_ctl_device_change_name(n, name)
                ? kmr_ctl_device_change_find(change->defined, name)
                : NULL;

        if (address && defined && !kmr_xml_child(defined, "address")) {
            g_ptr_array_add(added,
                            xmlAddChild(defined,
                                        xmlDocCopyNode(address, doc, 1)));
        }
    }
    if (added->len == 0) {
        return false;
    }
    xml = kmr_edit_serialize(doc);
    findings = kmr_ctl_check_collect_text(xml, change->definition->storage ==
                                                   KMR_CTL_STORAGE_REPLICATED);
    if (kmr_finding_count_errors(findings) == 0) {
        return true;
    }
    for (unsigned i = 0; i < added->len; i++) {
        kmr_xml_drop(added->pdata[i]);
    }
    kmr_ctl_device_change_print(
        "The devices may get other addresses at the next boot");
    return false;
}

/* ---- attach ---- */

static void set_default(xmlNode *device, const char *child,
                        const char *attribute, const char *value)
{
    xmlNode *node = kmr_xml_ensure_child(device, child);

    if (!xmlHasProp(node, BAD_CAST attribute)) {
        xmlSetProp(node, BAD_CAST attribute, BAD_CAST value);
    }
}

/*
 * Fills in what libvirt would choose badly. The MAC address is a hash of the VM
 * and of the file's `text`, so that a repeated command recognizes the NIC.
 */
static void complete_nic(xmlNode *nic, const char *uuid, const char *text)
{
    unsigned bits =
        (unsigned)kmr_fnv1a(kmr_fnv1a(KMR_FNV1A_INIT, uuid, strlen(uuid)), text,
                            strlen(text));
    g_autofree char *mac =
        g_strdup_printf("52:54:00:%02x:%02x:%02x", bits >> 16 & 0xff,
                        bits >> 8 & 0xff, bits & 0xff);

    set_default(nic, "mac", "address", mac);
    set_default(nic, "model", "type", "virtio");
}

/* Returns true if `other` has each attribute of the <source> of `device`. */
static bool has_source(const xmlNode *other, const xmlNode *device)
{
    const xmlNode *source = kmr_xml_child(device, "source");

    for (const xmlAttr *a = source ? source->properties : NULL; a;
         a = a->next) {
        char value[PATH_MAX];

        kmr_xml_prop(source, (const char *)a->name, value, sizeof(value));
        if (!kmr_xml_prop_is(kmr_xml_child(other, "source"),
                             (const char *)a->name, value)) {
            return false;
        }
    }
    return true;
}

/* Refuses a device whose name or image belongs to another device of `dom`. */
static bool check_unique(const struct kmr_domxml *dom, const xmlNode *device,
                         const char *name)
{
    const xmlNode *namesake = kmr_ctl_device_change_find(dom, name);

    if (namesake && !has_source(namesake, device)) {
        return kmr_ctl_device_change_fail(
            "%s already has a device %s with another source",
            kmr_domxml_name(dom), name);
    }
    for (const xmlNode *disk = kmr_domxml_next_writable(dom, NULL); disk;
         disk = kmr_domxml_next_writable(dom, disk)) {
        if (disk != namesake && kmr_xml_find(device, "source/@*") &&
            has_source(disk, device)) {
            return kmr_ctl_device_change_fail(
                "another disk of %s already uses that image",
                kmr_domxml_name(dom));
        }
    }
    return true;
}

static bool check_storage(const struct kmr_ctl_device_change *change,
                          const xmlNode *disk)
{
    if (change->definition->storage == KMR_CTL_STORAGE_RESERVED) {
        return kmr_ctl_device_change_fail(
            "disks are reserved only at a boot; "
            "add this one with: kemarictl edit %s",
            change->vm);
    }
    if (kmr_xml_find(disk, "source[@protocol='rbd']")) {
        return kmr_ctl_device_change_fail(
            "the fencing of an RBD image is set up only at a boot; "
            "add this one with: kemarictl edit %s",
            change->vm);
    }
    /* R9: an unknown base would make each other node keep its replica. */
    if (change->definition->storage == KMR_CTL_STORAGE_REPLICATED &&
        kmr_xml_find(disk, "backingStore/source")) {
        return kmr_ctl_device_change_fail(
            "an overlay cannot be attached; flatten it with qemu-img convert");
    }
    return true;
}

/*
 * Makes the local replica forget a detached disk that had this target. A boot
 * would otherwise take the new image for that disk, modified outside Kemari.
 */
static bool forget_target(const struct kmr_ctl_device_change *change,
                          const char *name)
{
    json_auto_t *request =
        json_pack("{s:s, s:s}", "op", "forget", "disk", name);
    g_autofree char *input = json_dumps(request, JSON_COMPACT);
    g_autofree char *out = NULL, *error = NULL;
    json_auto_t *reply = NULL;

    if (kmr_ctl_program_run(KMR_ARGV("kemarictl", "replica", change->vm), input,
                            STORE_TIMEOUT_MS, &out, &error) != 0) {
        return kmr_ctl_device_change_fail("%s", error);
    }
    reply = json_loads(out, 0, NULL);
    return json_is_true(json_object_get(reply, "done")) ||
           kmr_ctl_device_change_fail("%s", kmr_ctl_json_str(reply, "why"));
}

/* Restores the definition, if libvirt has certainly not attached the device. */
static void undo_attach(struct kmr_ctl_device_change *change, const char *name)
{
    g_autofree char *error = NULL;

    if (!kmr_ctl_device_change_reload(change) ||
        kmr_ctl_device_change_find(change->live, name)) {
        return;
    }
    if (kmr_ctl_definition_set(change->definition, &error) == 0) {
        kmr_ctl_device_change_fail(
            "%s is not attached, and the definition is unchanged", name);
    } else {
        kmr_ctl_device_change_fail(
            "%s; to clean up, run: kemarictl detach %s %s", error, change->vm,
            name);
    }
}

/* Stores the definition, and plugs in the prepared `device`. */
static bool plug(struct kmr_ctl_device_change *change, xmlNode *device,
                 const char *name)
{
    bool writable = kmr_domxml_is_writable(device);
    int status;

    /* domxml_derive.c explains why a NIC needs a user alias. */
    if (kmr_xml_is(device, "interface") &&
        !kmr_xml_find(device, "alias[starts-with(@name, 'ua-')]")) {
        g_autofree char *alias =
            g_strconcat(KMR_DOMXML_NIC_ALIAS "-", name, NULL);

        xmlSetProp(kmr_xml_ensure_child(device, "alias"), BAD_CAST "name",
                   BAD_CAST g_strdelimit(alias, ":", '-'));
    }
    if (!kmr_ctl_device_change_provision(change, writable ? name : "", 0,
                                         false) ||
        (writable && !kmr_ctl_device_change_provision(change, name, 0, true)) ||
        !kmr_ctl_device_change_suspend(change) ||
        (writable && !forget_target(change, name)) ||
        !kmr_ctl_device_change_store(change, false)) {
        return false;
    }
    kmr_ctl_device_change_print("Attaching %s", name);
    if (writable && !allow_disk_hotplug(change->vm, true)) {
        undo_attach(change, name);
        return false;
    }
    status = kmr_ctl_device_change_virsh(KMR_ARGV("attach-device", "--live",
                                                  change->vm, "/dev/stdin"),
                                         device, NULL);
    if (writable) {
        allow_disk_hotplug(change->vm, false);
    }
    /* After a timeout, libvirt may still attach the device. */
    if (status > 0) {
        undo_attach(change, name);
    }
    return status == 0 && kmr_ctl_device_change_reload(change);
}

static bool attach_device(struct kmr_ctl_device_change *change, xmlNode *device,
                          const char *name)
{
    xmlNode *prepared;
    bool ok;

    /*
     * A pair needs its RAM blocks in the same order, which QEMU derives from
     * their size and age. Only a standard ROM gets the same place on a standby.
     */
    if (kmr_xml_find(device, "rom/@file")) {
        return kmr_ctl_device_change_fail(
            "a NIC with its own option ROM needs a "
            "restart; add it with: kemarictl edit %s",
            change->vm);
    }
    if (!kmr_ctl_device_change_check_name(name) ||
        !check_unique(change->live, device, name) ||
        !check_unique(change->defined, device, name) ||
        (kmr_domxml_is_writable(device) && !check_storage(change, device)) ||
        !check_bus(change, device)) {
        return false;
    }
    if (!kmr_ctl_device_change_find(change->defined, name)) {
        xmlAddChild(kmr_ctl_device_change_devices(change->defined),
                    xmlDocCopyNode(device, kmr_domxml_doc(change->defined), 1));
    }
    if (!kmr_ctl_device_change_store(change, true)) {
        return false;
    }
    if (kmr_ctl_device_change_find(change->live, name)) {
        kmr_ctl_device_change_print("%s is attached already", name);
        pin_addresses(change);
        return kmr_ctl_device_change_provision(change, "", 0, false) &&
               kmr_ctl_device_change_store(change, false);
    }
    prepared = kmr_ctl_device_change_prepare(change, name);
    ok = prepared && plug(change, prepared, name);
    xmlFreeNode(prepared);
    return ok && (!pin_addresses(change) ||
                  kmr_ctl_device_change_store(change, false));
}

static bool attach(struct kmr_ctl_device_change *change)
{
    static char text[KMR_CTL_DEFINITION_XML_MAX];
    const char *path = change->args->operands[1];
    ssize_t len = kmr_file_read(text, sizeof(text), "%s", path);
    char name[KMR_CTL_CHANGE_NAME_MAX];
    xmlNode *device;
    xmlDoc *doc;
    bool ok;

    if (len < 0) {
        return kmr_ctl_device_change_fail("cannot read %s: %s", path,
                                          strerror((int)-len));
    }
    doc = kmr_xml_parse(text, (size_t)len);
    device = xmlDocGetRootElement(doc);
    if (kmr_xml_is(device, "interface")) {
        complete_nic(device, kmr_domxml_uuid(change->live), text);
    }
    ok = kmr_ctl_device_change_name(device, name)
             ? attach_device(change, device, name)
             : kmr_ctl_device_change_fail("%s must contain one <interface>, "
                                          "or one <disk> with a <target dev=>",
                                          path);
    xmlFreeDoc(doc);
    return ok;
}

int kmr_ctl_hotplug_attach(const struct kmr_ctl_args *args)
{
    return kmr_ctl_device_change_run(args, attach);
}

/* ---- detach ---- */

static bool check_detachable(const struct kmr_ctl_device_change *change,
                             const xmlNode *device, const char *name)
{
    const xmlNode *other = kmr_domxml_next_writable(change->live, NULL);

    while (other == device || kmr_domxml_tpm_is_image(other)) {
        other = kmr_domxml_next_writable(change->live, other);
    }
    if (kmr_domxml_is_writable(device) && !other) {
        return kmr_ctl_device_change_fail("%s is the only writable disk of %s",
                                          name, change->vm);
    }
    /* A guest that an older kemarid has booted has no user aliases. */
    if (kmr_xml_find(device, "self::interface[not(alias)]/"
                             "following-sibling::interface[not(alias)]")) {
        return kmr_ctl_device_change_fail(
            "until %s is restarted, only its last NIC can be detached",
            change->vm);
    }
    return check_bus(change, device);
}

/* Asks the guest to release the device, and waits until it is gone. */
static bool unplug(struct kmr_ctl_device_change *change, xmlNode *device,
                   const char *name)
{
    uint64_t deadline_ms = kmr_now_ms() + UNPLUG_TIMEOUT_MS;

    kmr_ctl_device_change_print("Waiting for the guest to release %s", name);
    if (kmr_ctl_device_change_virsh(KMR_ARGV("detach-device", "--live",
                                             change->vm, "/dev/stdin"),
                                    device, NULL) != 0) {
        return false;
    }
    while (kmr_ctl_device_change_reload(change)) {
        if (!kmr_ctl_device_change_find(change->live, name)) {
            return true;
        }
        if (kmr_now_ms() >= deadline_ms) {
            return kmr_ctl_device_change_fail(
                "the guest has not released %s in %d s; stop using it "
                "there, and run this command again",
                name, UNPLUG_TIMEOUT_MS / 1000);
        }
        poll(NULL, 0, POLL_MS);
    }
    return false;
}

static bool detach(struct kmr_ctl_device_change *change)
{
    const char *name = change->args->operands[1];
    xmlNode *live = kmr_ctl_device_change_find(change->live, name);
    xmlNode *defined = kmr_ctl_device_change_find(change->defined, name);
    bool writable = kmr_domxml_is_writable(live), ok = true;

    if (!kmr_ctl_device_change_check_name(name)) {
        return false;
    }
    if (!live && !defined) {
        /* A run that was killed after its last change has left a suspension. */
        if (kmr_ctl_protect_is_suspended(change->vm)) {
            kmr_ctl_protect_resume(change->vm);
        }
        return kmr_ctl_device_change_fail(
            "%s has no disk or NIC %s; see virsh domblklist and domiflist",
            change->vm, name);
    }
    if (defined) {
        kmr_xml_drop(defined);
    }
    if (!kmr_ctl_device_change_store(change, true) ||
        (live && !check_detachable(change, live, name))) {
        return false;
    }
    pin_addresses(change);
    /* Even if the guest lacks the disk, the standby's replica may list it. */
    if (!kmr_ctl_device_change_suspend(change)) {
        return false;
    }
    if (live) {
        ok = (!writable || allow_disk_hotplug(change->vm, true)) &&
             unplug(change, live, name);
    }
    if (writable) {
        allow_disk_hotplug(change->vm, false);
    }
    return ok && kmr_ctl_device_change_store(change, false);
}

int kmr_ctl_hotplug_detach(const struct kmr_ctl_args *args)
{
    return kmr_ctl_device_change_run(args, detach);
}
