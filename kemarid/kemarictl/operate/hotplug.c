/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Attaches a disk or a NIC to a running VM, or detaches one.
 *
 * A boot after a crash must find each disk to which the guest has written. So a
 * device enters the definition before it is plugged in, and leaves it only
 * after the guest has released it.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <jansson.h>

#include "common/file.h"
#include "core/text.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/check/edit.h"
#include "kemarictl/check/finding.h"
#include "kemarictl/define/check.h"
#include "kemarictl/define/checksum.h"
#include "kemarictl/operate/device_change.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/nodes.h"

#define UNPLUG_TIMEOUT_MS 30000
#define STORE_TIMEOUT_MS 30000u
#define SCSI_CONTROLLER "controller[@type='scsi']"

/* QEMU otherwise refuses to hotplug a writable disk (x-kemari-pin-disks). */
static kmr_err allow_disk_hotplug(const struct kmr_ctl_device_change *change,
                                  bool allow)
{
    g_autofree char *command = g_strdup_printf(
        "{\"execute\":\"qom-set\",\"arguments\":{\"path\":\"/machine\","
        "\"property\":\"x-kemari-disk-hotplug\",\"value\":%s}}",
        allow ? "true" : "false");

    return kmr_ctl_device_change_virsh(change,
                                       KMR_ARGV("qemu-monitor-command",
                                                "--return-value", change->vm,
                                                command),
                                       NULL, NULL);
}

static kmr_err check_bus(const struct kmr_ctl_device_change *change,
                         const xmlNode *device)
{
    if (!kmr_xml_is(device, "disk")) {
        return 0;
    }
    if (!kmr_xml_find(device, "target[@bus='virtio' or @bus='scsi']")) {
        return kmr_ctl_fail(
            -EINVAL,
            "disk %s needs bus='virtio' or bus='scsi' for hotplug; "
            "or stop the VM, and run: kemarictl edit %s",
            change->name, change->vm);
    }
    return 0;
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
    findings = kmr_ctl_check_collect_text(xml, change->provision.replicated);
    if (kmr_finding_count_errors(findings) == 0) {
        return true;
    }
    for (unsigned i = 0; i < added->len; i++) {
        kmr_xml_drop(added->pdata[i]);
    }
    printf("The devices may get other addresses at the next boot\n");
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

/* From sdh on, libvirt would use a second controller, of its default model. */
static void complete_scsi_disk(xmlNode *disk)
{
    g_autofree char *target = kmr_xml_text(kmr_xml_find(disk, "target/@dev"));
    g_autofree char *unit = NULL;
    int number = 0;

    if (!g_regex_match_simple("^sd[a-z]{1,2}$", target, 0, 0)) {
        return;
    }
    for (const char *letter = target + strlen("sd"); *letter; letter++) {
        number = number * ('z' - 'a' + 1) + *letter - 'a' + 1;
    }
    unit = g_strdup_printf("%d", number - 1);
    set_default(disk, "address", "type", "drive");
    set_default(disk, "address", "unit", unit);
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
static kmr_err check_unique(const struct kmr_domxml *dom, const xmlNode *device,
                            const char *name)
{
    const xmlNode *namesake = kmr_ctl_device_change_find(dom, name);

    if (namesake && !has_source(namesake, device)) {
        return kmr_ctl_fail(-EINVAL,
                            "%s already has a device %s with another source",
                            kmr_domxml_name(dom), name);
    }
    for (const xmlNode *disk = kmr_domxml_next_writable(dom, NULL); disk;
         disk = kmr_domxml_next_writable(dom, disk)) {
        if (disk != namesake && kmr_xml_find(device, "source/@*") &&
            has_source(disk, device)) {
            return kmr_ctl_fail(-EINVAL,
                                "another disk of %s already uses that image",
                                kmr_domxml_name(dom));
        }
    }
    return 0;
}

/*
 * The guest must not write to a reserved disk before its QEMU is the holder.
 * Without `take`, this only tests that the storage has reservations.
 */
static kmr_err reserve(const struct kmr_ctl_device_change *change, bool take)
{
    const struct kmr_ctl_vm *vm = &change->op->vm;
    g_autofree char *generation = g_strdup_printf("%lld", vm->generation);
    g_autofree char *disk = NULL;

    if (vm->definition->storage != KMR_CTL_STORAGE_RESERVED ||
        !kmr_domxml_is_writable(change->device)) {
        return 0;
    }
    disk = kmr_domxml_reservable_disk(change->device);
    if (!disk) {
        return kmr_ctl_fail(-ENOTSUP,
                            "disk %s cannot be reserved; use a SCSI disk, "
                            "an RBD image or a named NBD export",
                            change->name);
    }
    return kmr_ctl_program_run(take ? KMR_ARGV("kemari-reserve", "take",
                                               generation, disk)
                                    : KMR_ARGV("kemari-reserve", "show", disk),
                               NULL, STORE_TIMEOUT_MS, NULL);
}

/*
 * Makes the local replica forget a detached disk that had this target. A boot
 * would otherwise take the new image for that disk, modified outside Kemari.
 */
static kmr_err forget_target(const struct kmr_ctl_device_change *change,
                             const char *name)
{
    json_auto_t *request =
        json_pack("{s:s, s:s}", "op", "forget", "disk", name);
    g_autofree char *input = json_dumps(request, JSON_COMPACT);
    g_autofree char *out = NULL, *error = NULL;
    json_auto_t *reply = NULL;

    if (CATCH(&error,
              kmr_ctl_program_run(KMR_ARGV("kemarictl", "replica", change->vm),
                                  input, STORE_TIMEOUT_MS, &out)) != 0) {
        return kmr_ctl_fail(-EINVAL, "%s", error);
    }
    reply = json_loads(out, 0, NULL);
    return json_is_true(json_object_get(reply, "done"))
               ? 0
               : kmr_ctl_fail(-EINVAL, "%s", kmr_ctl_json_str(reply, "why"));
}

/*
 * The guest may have moved since an attach was interrupted. Unless it had the
 * disk by then, its new node has only the empty image that was made for it.
 */
static kmr_err check_node(const struct kmr_ctl_device_change *change,
                          const char *name)
{
    struct kmr_ctl_vm *vm = &change->op->vm;
    const char *first = vm->unfinished.node;
    const struct kmr_ctl_replica *replica = kmr_ctl_vm_replica(vm, first);

    if (!change->op->resuming || strcmp(first, vm->primary) == 0) {
        return kmr_ctl_vm_check_data(vm);
    }
    if (kmr_ctl_device_change_find(change->live, name) &&
        !(replica && replica->kept)) {
        return 0;
    }
    return kmr_ctl_fail(
        -ESTALE,
        "%s has moved to %s, which may lack the data of disk %s; "
        "keep the image on %s, and run: %s",
        vm->name, vm->primary, name, first, vm->unfinished.undo);
}

static kmr_err check_attachable(struct kmr_ctl_device_change *change,
                                xmlNode *device)
{
    char name[KMR_CTL_CHANGE_NAME_MAX];

    if (!kmr_ctl_device_change_name(device, name)) {
        return kmr_ctl_fail(-EINVAL,
                            "%s must contain one <interface>, "
                            "or one <disk> with a <target dev=>",
                            change->op->args->operands[1]);
    }
    /*
     * A pair needs its RAM blocks in the same order, which QEMU derives from
     * their size and age. Only a standard ROM gets the same place on a standby.
     */
    if (kmr_xml_find(device, "rom/@file")) {
        return kmr_ctl_fail(-ENOTSUP,
                            "a NIC with its own option ROM needs a "
                            "restart; add it with: kemarictl edit %s",
                            change->vm);
    }
    if (kmr_xml_is(device, "disk")) {
        TRY(check_node(change, name));
    }
    TRY(kmr_ctl_device_change_select(change, name));
    TRY(check_unique(change->live, device, name));
    TRY(check_unique(change->defined, device, name));
    return check_bus(change, device);
}

static bool lacks_controller(const struct kmr_domxml *dom, const xmlNode *disk)
{
    return kmr_xml_find(disk, "target[@bus='scsi']") &&
           !kmr_xml_find(kmr_ctl_device_change_devices(dom), SCSI_CONTROLLER);
}

/* libvirt would add a model that cannot be protected. */
static xmlNode *add_controller(const struct kmr_domxml *dom)
{
    xmlNode *controller = xmlNewChild(kmr_ctl_device_change_devices(dom), NULL,
                                      BAD_CAST "controller", NULL);

    xmlSetProp(controller, BAD_CAST "type", BAD_CAST "scsi");
    xmlSetProp(controller, BAD_CAST "model", BAD_CAST "virtio-scsi");
    return controller;
}

/* Adds the device in the file `path` to `change->defined`. */
static kmr_err read_device(struct kmr_ctl_device_change *change,
                           const char *path)
{
    static char text[KMR_CTL_DEFINITION_XML_MAX];
    ssize_t len = kmr_file_read(text, sizeof(text), "%s", path);
    xmlNode *device;
    xmlDoc *doc;
    int err;

    if (len < 0) {
        return kmr_ctl_fail((int)len, "cannot read %s: %s", path,
                            strerror((int)-len));
    }
    doc = kmr_xml_parse(text, (size_t)len);
    device = xmlDocGetRootElement(doc);
    if (kmr_xml_is(device, "interface")) {
        complete_nic(device, kmr_domxml_uuid(change->live), text);
    } else if (kmr_xml_find(device,
                            "self::*[not(address)]/target[@bus='scsi']/@dev")) {
        complete_scsi_disk(device);
    }
    err = check_attachable(change, device);
    if (!err && !kmr_ctl_device_change_find(change->defined, change->name)) {
        xmlAddChild(kmr_ctl_device_change_devices(change->defined),
                    xmlDocCopyNode(device, kmr_domxml_doc(change->defined), 1));
    }
    if (!err && lacks_controller(change->defined, device)) {
        add_controller(change->defined);
    }
    xmlFreeDoc(doc);
    return err;
}

static kmr_err check_attach(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_device_change *change = op->state;
    const char *name = change->name;
    int err;

    TRY(kmr_ctl_device_change_begin(op));
    TRY(read_device(change, op->args->operands[1]));
    TRY(kmr_ctl_device_change_store(change, false));
    g_snprintf(op->record.undo, sizeof(op->record.undo),
               "kemarictl detach %s %s", change->vm, name);
    /* The file may describe another device by now. */
    if (op->resuming &&
        (strcmp(op->vm.unfinished.command, "attach") != 0 ||
         strcmp(name, op->vm.unfinished.operands.device) != 0)) {
        return kmr_ctl_operation_refuse(op);
    }
    change->done = kmr_ctl_device_change_find(change->live, name);
    if (change->done) {
        printf("%s is attached already\n", name);
    } else if (!(err = kmr_ctl_device_change_prepare(change))) {
        printf("Plan: %s gets the device %s.\n", change->vm, name);
        change->provision.disk =
            kmr_domxml_is_writable(change->device) ? name : "";
        change->provision.only_online = kmr_xml_is(change->device, "interface");
        err = reserve(change, false);
    }
    if (err || (err = kmr_ctl_device_change_provision(change, false)) ||
        !kmr_xml_is(change->device, "disk")) {
        return err;
    }
    return kmr_ctl_checksum_compare_disk(
        kmr_ctl_nodes_hosts(op->vm.cluster.config, op->vm.name),
        op->vm.definition, change->device);
}

/* Restores the definition, if libvirt has certainly not attached the device. */
static kmr_err undo_attach(struct kmr_ctl_device_change *change, int err)
{
    struct kmr_ctl_operation *op = change->op;

    if (op->resuming || QUIETLY(kmr_ctl_device_change_reload(change)) != 0 ||
        kmr_ctl_device_change_find(change->live, change->name) ||
        QUIETLY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_definition_set,
                                       op->vm.definition)) != 0) {
        return err;
    }
    op->unfinished = false;
    return kmr_ctl_error_prefix(
        err,
        "%s is not attached, and the definition is unchanged: ", change->name);
}

static kmr_err attach_live(const struct kmr_ctl_device_change *change,
                           xmlNode *device)
{
    return kmr_ctl_device_change_virsh(change,
                                       KMR_ARGV("attach-device", "--live",
                                                change->vm, "/dev/stdin"),
                                       device, NULL);
}

/* Stores the definition, and plugs in the prepared device. */
static kmr_err plug(struct kmr_ctl_device_change *change)
{
    xmlNode *device = change->device;
    bool writable = kmr_domxml_is_writable(device);
    int err;

    /* domxml_derive.c explains why a NIC needs a user alias. */
    if (kmr_xml_is(device, "interface") &&
        !kmr_xml_find(device, "alias[starts-with(@name, 'ua-')]")) {
        g_autofree char *alias =
            g_strconcat(KMR_DOMXML_NIC_ALIAS "-", change->name, NULL);

        xmlSetProp(kmr_xml_ensure_child(device, "alias"), BAD_CAST "name",
                   BAD_CAST g_strdelimit(alias, ":", '-'));
    }
    TRY(kmr_ctl_device_change_provision(change, true));
    TRY(kmr_ctl_device_change_suspend(change));
    TRY(reserve(change, true));
    if (writable) {
        TRY(forget_target(change, change->name));
    }
    TRY(kmr_ctl_device_change_store(change, true));
    printf("Attaching %s\n", change->name);
    if ((lacks_controller(change->live, device) &&
         (err = attach_live(change, add_controller(change->live)))) ||
        (writable && (err = allow_disk_hotplug(change, true)))) {
        return undo_attach(change, err);
    }
    err = attach_live(change, device);
    if (writable) {
        QUIETLY(allow_disk_hotplug(change, false));
    }
    /* After a timeout, libvirt may still attach the device. */
    if (err > 0) {
        return undo_attach(change, err);
    }
    if (err) {
        return err;
    }
    return kmr_ctl_device_change_reload(change);
}

static kmr_err attach(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_device_change *change = op->state;
    int err = change->done ? 0 : plug(change);

    if (!err && (pin_addresses(change) || change->done)) {
        err = kmr_ctl_device_change_store(change, true);
    }
    return kmr_ctl_device_change_end(change, err);
}

KMR_CTL_COMMAND(attach) = {
    .name = "attach",
    .operands = "VM FILE",
    .summary = "Add a disk or a NIC",
    .details = "FILE contains a libvirt <disk> or <interface> element.\n"
               "Attach a disk on the primary node, which must have its image.",
    KMR_CTL_DEVICE_CHANGE,
    .check = check_attach,
    .run = attach,
};

/* ---- detach ---- */

static kmr_err check_detachable(const struct kmr_ctl_device_change *change,
                                const xmlNode *device, const char *name)
{
    const xmlNode *other = kmr_domxml_next_writable(change->live, NULL);

    while (other == device || kmr_domxml_tpm_is_image(other)) {
        other = kmr_domxml_next_writable(change->live, other);
    }
    /*
     * A reservation needs a disk. A replica without one counts as empty, so its
     * UEFI variables could be overwritten.
     */
    if (kmr_domxml_is_writable(device) && !other &&
        change->op->vm.definition->storage != KMR_CTL_STORAGE_SHARED) {
        return kmr_ctl_fail(-EINVAL,
                            "%s is the only writable disk of %s; "
                            "attach its successor first",
                            name, change->vm);
    }
    return check_bus(change, device);
}

static kmr_err check_detach(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_device_change *change = op->state;
    const char *name = op->args->operands[1];
    xmlNode *live, *defined;

    TRY(kmr_ctl_device_change_begin(op));
    TRY(kmr_ctl_device_change_select(change, name));
    live = kmr_ctl_device_change_find(change->live, name);
    defined = kmr_ctl_device_change_find(change->defined, name);
    if (!live && !defined && !op->resuming) {
        return kmr_ctl_fail(
            -ENOENT, "%s has no disk or NIC %s; see: kemarictl dumpxml %s",
            change->vm, name, change->vm);
    }
    if (defined) {
        kmr_xml_drop(defined);
    }
    TRY(kmr_ctl_device_change_store(change, false));
    if (live) {
        TRY(check_detachable(change, live, name));
    }
    printf("Plan: %s loses the device %s. No image is deleted.\n", change->vm,
           name);
    if (change->provision.replicated && kmr_domxml_is_writable(live)) {
        printf("Only the image on %s will have all its data.\n",
               op->vm.primary);
    }
    pin_addresses(change);
    return 0;
}

/* Asks the guest to release the device, and waits until it is gone. */
static kmr_err unplug(struct kmr_ctl_device_change *change, xmlNode *device)
{
    struct kmr_ctl_wait wait = { .timeout_ms = UNPLUG_TIMEOUT_MS };
    int err;

    printf("Waiting for the guest to release %s\n", change->name);
    err = kmr_ctl_device_change_virsh(change,
                                      KMR_ARGV("detach-device", "--live",
                                               change->vm, "/dev/stdin"),
                                      device, NULL);
    /*
     * Unless libvirt has refused, the guest may release the device at any time.
     */
    change->op->unfinished |= err <= 0;
    while (!err && kmr_ctl_wait_next(&wait) &&
           !(err = kmr_ctl_device_change_reload(change))) {
        if (!kmr_ctl_device_change_find(change->live, change->name)) {
            return 0;
        }
    }
    if (err) {
        return err;
    }
    return kmr_ctl_fail(-ETIMEDOUT,
                        "the guest has not released %s in %d s; stop using it "
                        "there",
                        change->name, UNPLUG_TIMEOUT_MS / 1000);
}

static kmr_err detach(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_device_change *change = op->state;
    xmlNode *live = kmr_ctl_device_change_find(change->live, change->name);
    /* Even if the guest lacks the disk, the standby's replica may list it. */
    int err = kmr_ctl_device_change_suspend(change);

    if (!err && kmr_domxml_is_writable(live)) {
        err = allow_disk_hotplug(change, true);
    }
    if (!err && live) {
        err = unplug(change, live);
    }
    /* A killed run may have left the hotplug allowed, too. */
    QUIETLY(allow_disk_hotplug(change, false));
    err = err ? err : kmr_ctl_device_change_store(change, true);
    return kmr_ctl_device_change_end(change, err);
}

KMR_CTL_COMMAND(detach) = {
    .name = "detach",
    .operands = "VM DISK|MAC",
    .summary = "Remove a disk or a NIC",
    .details = "A disk's images are not deleted.",
    KMR_CTL_DEVICE_CHANGE,
    .check = check_detach,
    .run = detach,
};
