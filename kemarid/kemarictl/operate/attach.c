/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl attach`, which adds a disk or a NIC to a running VM.
 * The check reads the device's file, plans the new definition, and checks the
 * hosts. The run gives them their images, suspends the protection, stores the
 * definition, and only then plugs the device in (hotplug.h says why).
 *
 * In a `change` (device_change.h), `live` is the running domain, and `defined`
 * the one for the next boot. It is `done` if the guest has the device already.
 */
#include <errno.h>
#include <stdio.h>

#include "common/file.h"
#include "core/text.h"
#include "hypervisor/domfile_guard.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/checksum.h"
#include "kemarictl/operate/hotplug.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"

#define STORE_TIMEOUT_MS 30000u
#define DEVICE_NAME_MAX 32

struct attachment {
    struct kmr_ctl_device_change change;
    xmlNode *device; /* as kemarid would start it; NULL if it is attached */
    bool writable;   /* It is a writable disk. */
};

/* ---- The file ---- */

static void set_default(xmlNode *device, const char *child,
                        const char *attribute, const char *value)
{
    xmlNode *node = kmr_xml_ensure_child(device, child);

    if (!xmlHasProp(node, BAD_CAST attribute)) {
        kmr_xml_set(node, attribute, value);
    }
}

/*
 * Fills in what libvirt would choose badly. The MAC address is a hash of the VM
 * and of the file's `text`, so that a repeated command recognizes the NIC.
 */
static void complete_nic(xmlNode *nic, const char *uuid, const char *text)
{
    auto of_vm = kmr_fnv1a(KMR_FNV1A_INIT, uuid, strlen(uuid));
    unsigned bits = (unsigned)kmr_fnv1a(of_vm, text, strlen(text));

    set_default(nic, "mac", "address",
                kmr_ctl_text("52:54:00:%02x:%02x:%02x", bits >> 16 & 0xff,
                             bits >> 8 & 0xff, bits & 0xff));
    set_default(nic, "model", "type", "virtio");
}

/*
 * Gives the disk its unit on the first controller: 0 for sda, 26 for sdaa. From
 * sdh on, libvirt would use a second controller, of its default model.
 */
static void complete_scsi_disk(xmlNode *disk)
{
    const char *target = kmr_ctl_device_change_name(disk);
    int number = 0;

    if (!g_regex_match_simple("^sd[a-z]{1,2}$", target, 0, 0)) {
        return;
    }
    for (const char *letter = target + strlen("sd"); *letter; letter++) {
        number = number * ('z' - 'a' + 1) + *letter - 'a' + 1;
    }
    set_default(disk, "address", "type", "drive");
    set_default(disk, "address", "unit", kmr_ctl_text("%d", number - 1));
}

static kmr_err read_device(struct kmr_ctl_device_change *change,
                           const char *path, xmlNode **ret_device)
{
    static char text[KMR_CTL_DEFINITION_XML_MAX];
    ssize_t len = kmr_file_read(text, sizeof(text), "%s", path);

    if (len < 0) {
        return kmr_ctl_error_file("read", path, (int)len);
    }
    xmlNode *device =
        xmlDocGetRootElement(kmr_ctl_keep(kmr_xml_parse(text, (size_t)len),
                                          (GDestroyNotify)xmlFreeDoc));

    if (kmr_xml_is(device, "interface")) {
        complete_nic(device, change->live->uuid, text);
    } else if (kmr_xml_find(device,
                            "self::*[not(address)]/target[@bus='scsi']")) {
        complete_scsi_disk(device);
    }
    const char *name = kmr_ctl_device_change_name(device);

    if (!*name || strlen(name) >= DEVICE_NAME_MAX) {
        return kmr_ctl_fail(-EINVAL,
                            "%s must contain one <interface>, "
                            "or one <disk> with a <target dev=>",
                            path);
    }
    *ret_device = device;
    return kmr_ctl_device_change_select(change, name);
}

/* ---- The plan ---- */

/* Returns true if `other` has each attribute of the <source> of `device`. */
static bool has_source(const xmlNode *other, const xmlNode *device)
{
    KMR_XML_EACH(attribute, device, "source/@*") {
        if (!kmr_xml_prop_is(kmr_xml_child(other, "source"),
                             (const char *)attribute->name,
                             kmr_ctl_xml_str(attribute, "."))) {
            return false;
        }
    }
    return true;
}

/* Refuses a device whose name or image belongs to another one of `domain`. */
static kmr_err check_unique(const struct kmr_ctl_domain *domain,
                            xmlNode *device, const char *name)
{
    const xmlNode *namesake = kmr_ctl_device_change_find(domain, name);

    if (namesake && !has_source(namesake, device)) {
        return kmr_ctl_fail(-EINVAL,
                            "%s already has a device %s with another source",
                            domain->name, name);
    }
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        if (disk->element != namesake && kmr_xml_is(device, "disk") &&
            kmr_ctl_disk_uses(kmr_ctl_disk_read(device), disk)) {
            return kmr_ctl_fail(-EINVAL,
                                "another disk of %s already uses that image",
                                domain->name);
        }
    }
    return 0;
}

/*
 * The guest may have moved since an attach was interrupted. Unless it had the
 * disk by then, its new node has only the empty image that was made for it.
 */
static kmr_err check_data_node(const struct kmr_ctl_device_change *change)
{
    struct kmr_ctl_vm *vm = &change->op->vm;
    const char *first = vm->unfinished.node; /* where the attach began */
    const struct kmr_ctl_replica *replica = kmr_ctl_vm_replica(vm, first);
    bool has_moved = change->op->resuming && !g_str_equal(first, vm->primary);
    bool is_kept_on_first = replica && replica->kept;

    if (!has_moved) {
        return kmr_ctl_vm_check_data(vm);
    }
    if (change->done && !is_kept_on_first) {
        return 0;
    }
    return kmr_ctl_fail(
        -ESTALE,
        "%s has moved to %s, which may lack the data of disk %s; "
        "keep the image on %s, and run: %s",
        vm->name, vm->primary, change->name, first, vm->unfinished.undo);
}

static kmr_err check_device(const struct kmr_ctl_device_change *change,
                            xmlNode *device)
{
    const struct kmr_ctl_operation *op = change->op;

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
        TRY(check_data_node(change));
    }
    TRY(check_unique(change->live, device, change->name));
    TRY(check_unique(change->defined, device, change->name));
    /* A repeated command must name the same device, but its file can change. */
    if (op->resuming &&
        !(g_str_equal(op->vm.unfinished.command, "attach") &&
          g_str_equal(op->vm.unfinished.operands.device, change->name))) {
        return kmr_ctl_operation_refuse(op);
    }
    return kmr_ctl_hotplug_check_bus(change, device);
}

/*
 * Adds and returns the SCSI controller that `disk` lacks, or else returns NULL.
 * libvirt would add a model that cannot be protected.
 */
static xmlNode *add_controller(const struct kmr_ctl_domain *domain,
                               const xmlNode *disk)
{
    xmlNode *devices = kmr_xml_ensure_child(domain->root, "devices");

    if (!kmr_xml_find(disk, "target[@bus='scsi']") ||
        kmr_xml_find(devices, "controller[@type='scsi']")) {
        return NULL;
    }
    xmlNode *controller =
        xmlNewChild(devices, NULL, BAD_CAST "controller", NULL);

    kmr_xml_set(controller, "type", "scsi");
    kmr_xml_set(controller, "model", "virtio-scsi");
    return controller;
}

static void on_file_error(const xmlNode *, const char *text, void *errors)
{
    g_string_append_printf(errors, "\n%s", text);
}

/*
 * Sets the attachment's device from the XML that kemarid would start. A disk
 * gets the same check of its files as at a boot, on this node.
 */
static kmr_err derive_device(struct attachment *attachment)
{
    const struct kmr_ctl_device_change *change = &attachment->change;
    const struct kmr_ctl_vm *vm = &change->op->vm;
    struct kmr_domxml_pair plain = {
        .replicated = change->provision.replicated,
        .reserved = vm->definition->storage == KMR_CTL_STORAGE_RESERVED,
    };
    g_autoptr(GString) errors = g_string_new(NULL);
    g_autofree char *xml = NULL;
    struct kmr_ctl_domain *derived;

    g_strlcpy(plain.instance, vm->instance, sizeof(plain.instance));
    int err = kmr_domxml_derive(change->defined->dom, NULL, &plain, &xml);

    if (err) {
        return kmr_ctl_error_file("generate", "the domain XML", err);
    }
    TRY(kmr_ctl_domain_parse(xml, "the domain XML", &derived));
    attachment->device = kmr_ctl_device_change_find(derived, change->name);
    attachment->writable = kmr_domxml_is_writable(attachment->device);
    if (kmr_xml_is(attachment->device, "disk") &&
        kmr_domfile_guard_prepare(derived->root, on_file_error, errors) != 0) {
        return kmr_ctl_fail(-EINVAL, "%s cannot get the disk %s:%s", change->vm,
                            change->name, errors->str);
    }
    return 0;
}

enum reserving { TEST_SUPPORT, TAKE_RESERVATION };

/* The guest must not write to a reserved disk before its QEMU is the holder. */
static kmr_err reserve(const struct attachment *attachment, enum reserving step)
{
    const struct kmr_ctl_vm *vm = &attachment->change.op->vm;

    if (vm->definition->storage != KMR_CTL_STORAGE_RESERVED ||
        !attachment->writable) {
        return 0;
    }
    const char *generation = kmr_ctl_text("%lld", vm->generation);
    g_autofree char *disk = kmr_domxml_reservable_disk(attachment->device);

    if (!disk) {
        return kmr_ctl_fail(-ENOTSUP,
                            "disk %s cannot be reserved; use a SCSI disk, "
                            "an RBD image or a named NBD export",
                            attachment->change.name);
    }
    return kmr_ctl_program_run(step == TEST_SUPPORT
                                   ? KMR_ARGV("kemari-reserve", "show", disk)
                                   : KMR_ARGV("kemari-reserve", "take",
                                              generation, disk),
                               NULL, STORE_TIMEOUT_MS, NULL);
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct attachment *attachment = op->state;
    struct kmr_ctl_device_change *change = &attachment->change;
    xmlNode *device = NULL;

    TRY(kmr_ctl_device_change_begin(op));
    TRY(read_device(change, op->args->operands[1], &device));
    change->done = kmr_ctl_device_change_find(change->live, change->name);
    TRY(check_device(change, device));
    g_snprintf(op->record.undo, sizeof(op->record.undo),
               "kemarictl detach %s %s", change->vm, change->name);
    if (!kmr_ctl_device_change_find(change->defined, change->name)) {
        xmlNode *root = change->defined->root;

        xmlAddChild(kmr_xml_ensure_child(root, "devices"),
                    xmlDocCopyNode(device, root->doc, true));
    }
    add_controller(change->defined, device);
    TRY(kmr_ctl_device_change_plan(change));
    if (change->done) {
        kmr_ctl_plan_summarize(&op->plan, "%s is attached already.",
                               change->name);
        return kmr_ctl_device_change_provision(change, false);
    }
    kmr_ctl_plan_summarize(&op->plan, "%s gets the device %s.", change->vm,
                           change->name);
    /* Copying files to the hosts must not delay other VMs' definitions. */
    op->defines_late = true;
    TRY(derive_device(attachment));
    /* Only a writable disk needs images. A NIC allows offline hosts. */
    change->provision.disk = attachment->writable ? change->name : "";
    change->provision.only_online = kmr_xml_is(device, "interface");
    TRY(reserve(attachment, TEST_SUPPORT));
    TRY(kmr_ctl_device_change_provision(change, false));
    if (!kmr_xml_is(device, "disk")) {
        return 0;
    }
    return kmr_ctl_checksum_compare_disk(change->provision.hosts,
                                         op->vm.definition, attachment->device);
}

/* ---- The change ---- */

/*
 * Makes the local replica forget a detached disk that had this target. A boot
 * would otherwise take the new image for that disk, modified outside Kemari.
 */
static kmr_err forget_target(const struct kmr_ctl_device_change *change)
{
    json_auto_t *request =
        json_pack("{s:s, s:s}", "op", "forget", "disk", change->name);
    g_autofree char *input = json_dumps(request, JSON_COMPACT), *out = NULL;

    TRY(kmr_ctl_program_run(KMR_ARGV("kemarictl", "replica", change->vm), input,
                            STORE_TIMEOUT_MS, &out));
    json_auto_t *reply = json_loads(out, 0, NULL);

    if (!kmr_ctl_json_bool(reply, "done")) {
        return kmr_ctl_fail(-EINVAL, "%s", kmr_ctl_json_str(reply, "why"));
    }
    return 0;
}

/*
 * Restores the definition after the failure `err`, and returns `err`. It stays
 * changed if the guest may have the device, or an earlier run has changed it.
 */
static kmr_err restore_definition(struct kmr_ctl_device_change *change, int err)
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

/* Gives a NIC its alias, or readies the running QEMU for a disk. */
static kmr_err prepare_guest(const struct attachment *attachment)
{
    const struct kmr_ctl_device_change *change = &attachment->change;
    xmlNode *device = attachment->device;
    xmlNode *controller = add_controller(change->live, device);

    /* domxml_derive.c explains why a NIC needs a user alias. */
    if (kmr_xml_is(device, "interface") &&
        !kmr_xml_find(device, "alias[starts-with(@name, 'ua-')]")) {
        g_autofree char *alias =
            g_strconcat(KMR_DOMXML_NIC_ALIAS "-", change->name, NULL);

        kmr_xml_set(kmr_xml_ensure_child(device, "alias"), "name",
                    g_strdelimit(alias, ":", '-'));
    }
    if (controller) {
        TRY(kmr_ctl_device_change_apply(change, "attach-device", controller));
    }
    return attachment->writable ? kmr_ctl_hotplug_allow_disks(change, true) : 0;
}

/* Stores the definition, and plugs in the device. */
static kmr_err plug(struct attachment *attachment)
{
    struct kmr_ctl_device_change *change = &attachment->change;

    TRY(kmr_ctl_device_change_copy(change));
    TRY(kmr_ctl_device_change_suspend(change));
    TRY(reserve(attachment, TAKE_RESERVATION));
    if (attachment->writable) {
        TRY(forget_target(change));
    }
    TRY(kmr_ctl_device_change_store(change));
    printf("Attaching %s\n", change->name);
    int err = prepare_guest(attachment);

    if (err) {
        return restore_definition(change, err);
    }
    err = kmr_ctl_device_change_apply(change, "attach-device",
                                      attachment->device);
    if (attachment->writable) {
        QUIETLY(kmr_ctl_hotplug_allow_disks(change, false));
    }
    /*
     * A positive error is virsh's exit status, so libvirt has refused. After a
     * timeout, it may still attach the device.
     */
    return err > 0 ? restore_definition(change, err) : err;
}

static kmr_err attach(struct attachment *attachment)
{
    struct kmr_ctl_device_change *change = &attachment->change;
    const struct kmr_ctl_domain *unpinned = change->defined;

    if (!change->done) {
        TRY(plug(attachment));
        TRY(kmr_ctl_device_change_reload(change));
    }
    const char *warning = kmr_ctl_hotplug_pin_addresses(change);

    if (warning) {
        puts(warning);
    }
    /*
     * Pinning the addresses replaces `defined`. If the guest had the device
     * already, plug() has not stored the definition.
     */
    if (change->done || change->defined != unpinned) {
        TRY(kmr_ctl_device_change_store(change));
    }
    return 0;
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    return kmr_ctl_device_change_end(op->state, attach(op->state));
}

KMR_CTL_COMMAND(attach) = {
    .name = "attach",
    .operands = "VM FILE",
    .summary = "Add a disk or a NIC",
    .details = "FILE contains a libvirt <disk> or <interface> element.\n"
               "Attach a disk on the primary node, which must have its image.",
    KMR_CTL_DEVICE_CHANGE(struct attachment),
    .check = check,
    .run = run,
};
