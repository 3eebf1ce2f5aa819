/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The common steps of `attach` and `detach`. See hotplug.h. */
#include "kemarictl/operate/hotplug.h"

#include <errno.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/define/check.h"
#include "kemarictl/disk/chain.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "storage/image.h"

#define SCAN_TIMEOUT_MS 5000u

kmr_err kmr_ctl_hotplug_allow_disks(const struct kmr_ctl_device_change *change,
                                    bool allow)
{
    const char *command = kmr_ctl_text(
        "{\"execute\":\"qom-set\",\"arguments\":{\"path\":\"/machine\","
        "\"property\":\"x-kemari-disk-hotplug\",\"value\":%s}}",
        allow ? "true" : "false");

    return kmr_ctl_device_change_virsh(change,
                                       KMR_ARGV("qemu-monitor-command",
                                                "--return-value", change->vm,
                                                command),
                                       NULL, NULL);
}

kmr_err kmr_ctl_hotplug_check_bus(const struct kmr_ctl_device_change *change,
                                  const xmlNode *device)
{
    if (kmr_xml_find(device,
                     "self::disk[not(target[@bus='virtio' or @bus='scsi'])]")) {
        return kmr_ctl_fail(
            -EINVAL,
            "disk %s needs bus='virtio' or bus='scsi' for hotplug; "
            "or stop the VM, and run: kemarictl edit %s",
            change->name, change->vm);
    }
    return 0;
}

const char *kmr_ctl_hotplug_pin_addresses(struct kmr_ctl_device_change *change)
{
    struct kmr_ctl_domain *pinned = kmr_ctl_domain_copy(change->defined);
    bool has_added = false;

    KMR_XML_EACH(address, change->live->root, "devices/*/address") {
        xmlNode *device =
            kmr_ctl_device_change_find(pinned, kmr_ctl_device_change_name(
                                                   address->parent));

        if (device && !kmr_xml_child(device, "address")) {
            xmlAddChild(device, xmlDocCopyNode(address, device->doc, true));
            has_added = true;
        }
    }
    if (!has_added) {
        return NULL;
    }
    g_autoptr(GPtrArray) findings =
        kmr_ctl_check_collect_text(kmr_ctl_domain_dump(pinned),
                                   pinned->replicated);

    if (kmr_finding_count_errors(findings) > 0) {
        return "The devices may get other addresses at the next boot";
    }
    change->defined = pinned;
    return NULL;
}

/* ---- After an interruption ---- */

/* Returns the device of an unfinished hotplug whose data `node` may lack. */
static const char *doubtful_device(const struct kmr_ctl_unfinished *unfinished,
                                   const char *node)
{
    bool has_moved = !g_str_equal(unfinished->node, node);

    if (g_str_equal(unfinished->command, "detach") ||
        (g_str_equal(unfinished->command, "attach") && has_moved)) {
        return unfinished->operands.device;
    }
    return NULL;
}

char *kmr_ctl_hotplug_unfilled(const xmlNode *config, const char *vm,
                               const char *node)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    struct kmr_ctl_unfinished unfinished =
        kmr_ctl_unfinished_of(config, NULL, vm);
    const char *name = doubtful_device(&unfinished, node);

    if (!name ||
        QUIETLY(kmr_ctl_definition_load(config, vm, &definition)) != 0) {
        return NULL;
    }
    KMR_CTL_EACH_WRITABLE(disk, definition->domain) {
        const char *path = kmr_ctl_chain_location(disk);
        char why[KMR_IMAGE_WHY_MAX];
        struct kmr_image image;

        if (disk->replicated && g_ascii_strcasecmp(disk->target, name) == 0 &&
            path &&
            kmr_image_inspect(path, disk->format, SCAN_TIMEOUT_MS, &image,
                              why) == 0 &&
            image.data != KMR_IMAGE_DATA) {
            return g_strdup(disk->target);
        }
    }
    return NULL;
}

/* Without the record, a boot would not leave out an unfilled disk. */
static kmr_err check_cancel_stopped(const struct kmr_ctl_vm *vm)
{
    const char *node = kmr_ctl_vm_data_node(vm);
    const char *name = node ? doubtful_device(&vm->unfinished, node) : NULL;

    /* A VM that fails to boot may need `kemarictl edit`. */
    if (!name || vm->resource.enabled) {
        return 0;
    }
    return kmr_ctl_fail(-EBUSY,
                        "only a boot shows whether %s has %s; first run: "
                        "kemarictl start %s",
                        vm->name, name, vm->name);
}

kmr_err kmr_ctl_hotplug_check_cancel(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    struct kmr_ctl_device_change change = {};

    if (!vm->primary[0]) {
        return check_cancel_stopped(vm);
    }
    if (!vm->definition || !g_strv_contains(KMR_ARGV("attach", "detach"),
                                            vm->unfinished.command)) {
        return 0;
    }
    TRY(kmr_ctl_device_change_load(op, &change));
    KMR_CTL_EACH_WRITABLE(disk, change.defined) {
        if (!kmr_ctl_domain_disk(change.live, disk->target)) {
            return kmr_ctl_fail(
                -EBUSY,
                "%s lacks the disk %s of its definition, and could boot with "
                "an empty or stale image of it; run: kemarictl detach %s %s",
                vm->name, disk->target, vm->name, disk->target);
        }
    }
    return 0;
}
