/*
 * Kemari: checks that a machine can be protected
 *
 * Protection starts only if every device is on an allowlist.  An unreviewed
 * device might emit output that no checkpoint covers, or have state that no
 * checkpoint includes.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "block/nbd.h"
#include "block/rbd-fence.h"
#include "hw/boards.h"
#include "hw/core/cpu.h"
#include "hw/qdev-core.h"
#include "migration/migration.h"
#include "net/net.h"
#include "net/vhost_net.h"
#include "qapi/error.h"
#include "qobject/qlist.h"
#include "qom/qom-qobject.h"
#include "system/block-backend.h"
#include "system/cpus.h"
#include "system/kvm.h"
#include "system/replay.h"
#include "system/runstate.h"
#include "system/tpm_store.h"
#include "backup-filter.h"
#include "compat.h"
#include "devices.h"
#include "state.h"

/* More vCPUs have not been tested. */
#define KEMARI_MAX_CPUS 64

typedef enum {
    REPLICATED,     /* The device has state, but no output of its own. */
    BUFFERED,                   /* Its output is held until the commit. */
    UNBUFFERED, /* Its output is not held, and a takeover may repeat it. */
} OutputClass;

typedef struct {
    const char *type;
    OutputClass class;
    const char *why;
} AllowedDevice;

static const AllowedDevice allowlist[] = {
    /* Chipset and onboard devices */
    { "i440FX", REPLICATED, "registers only" },
    { "i440FX-pcihost", REPLICATED, "registers only" },
    { "mch", REPLICATED, "registers only" },
    { "q35-pcihost", REPLICATED, "registers only" },
    { "PIIX3", REPLICATED, "registers only" },
    { "PIIX4_PM", REPLICATED, "registers only" },
    { "piix3-ide", REPLICATED, "disks are checked separately" },
    { "ICH9-LPC", REPLICATED, "registers only" },
    { "ICH9-SMB", REPLICATED, "registers only" },
    { "ich9-ahci", REPLICATED, "disks are checked separately" },
    { "ioh3420", REPLICATED, "registers only" },
    { "pcie-root-port", REPLICATED, "registers only" },
    { "pcie-pci-bridge", REPLICATED, "registers only" },
    { "pci-bridge", REPLICATED, "registers only" },
    { "i82801b11-bridge", REPLICATED, "registers only" },
    { "x3130-upstream", REPLICATED, "registers only" },
    { "xio3130-downstream", REPLICATED, "registers only" },
    { "pxb", REPLICATED, "registers only" },
    { "pxb-pcie", REPLICATED, "registers only" },
    { "pxb-host", REPLICATED, "registers only" },
    { "apic", REPLICATED, "registers only" },
    { "kvm-apic", REPLICATED, "registers only" },
    { "ioapic", REPLICATED, "registers only" },
    { "kvm-ioapic", REPLICATED, "registers only" },
    { "isa-i8259", REPLICATED, "registers only" },
    { "kvm-i8259", REPLICATED, "registers only" },
    { "isa-pit", REPLICATED, "registers and a timer" },
    { "kvm-pit", REPLICATED, "registers and a timer" },
    { "hpet", REPLICATED, "registers and timers" },
    { "kvmclock", REPLICATED, "a clock" },
    { "hyperv-synic", REPLICATED, "registers, timers and two pages" },
    { "kvmvapic", REPLICATED, "registers only" },
    { "mc146818rtc", REPLICATED, "registers and a timer" },
    { "i8257", REPLICATED, "registers only" },
    { "i8042", REPLICATED, "registers only" },
    { "ps2-kbd", REPLICATED, "input" },
    { "ps2-mouse", REPLICATED, "input" },
    { "vmmouse", REPLICATED, "input" },
    { "vmport", REPLICATED, "no state" },
    { "port92", REPLICATED, "registers only" },
    { "isa-pcspk", REPLICATED, "registers only" },
    { "cfi.pflash01", BUFFERED, "writes to the image are held" },
    { "smbus-eeprom", REPLICATED, "memory, not written to a file" },
    { "fw_cfg_io", REPLICATED, "registers only" },
    { "isa-fdc", REPLICATED, "drives are checked separately" },
    { "ide-hd", BUFFERED, "requests held in the block layer" },
    { "ide-cd", REPLICATED, "reads only" },
    { "vmgenid", REPLICATED, "memory only" },
    { "vmcoreinfo", REPLICATED, "registers only" },
    { "pvpanic", REPLICATED, "registers only" },
    { "pvpanic-pci", REPLICATED, "registers only" },
    { "i6300esb", REPLICATED, "registers and a timer" },
    { "ib700", REPLICATED, "a timer" },

    /* Optional devices */
    { "virtio-blk-device", BUFFERED, "requests held in the block layer" },
    { "virtio-blk-pci", BUFFERED, "see virtio-blk-device" },
    { "virtio-blk-pci-transitional", BUFFERED, "see virtio-blk-device" },
    { "virtio-blk-pci-non-transitional", BUFFERED, "see virtio-blk-device" },
    { "virtio-net-device", BUFFERED, "packets held on the backend" },
    { "virtio-net-pci", BUFFERED, "see virtio-net-device" },
    { "virtio-net-pci-transitional", BUFFERED, "see virtio-net-device" },
    { "virtio-net-pci-non-transitional", BUFFERED, "see virtio-net-device" },
    { "virtio-scsi-device", BUFFERED, "disks are checked separately" },
    { "virtio-scsi-pci", BUFFERED, "see virtio-scsi-device" },
    { "virtio-scsi-pci-transitional", BUFFERED, "see virtio-scsi-device" },
    { "virtio-scsi-pci-non-transitional", BUFFERED, "see virtio-scsi-device" },
    { "scsi-hd", BUFFERED, "requests held in the block layer" },
    { "scsi-cd", REPLICATED, "reads only" },
    { "tpm-crb", REPLICATED, "see tpm.c" },
    { "tpm-tis", REPLICATED, "see tpm.c" },
    { "tpm-store", BUFFERED, "requests held in the block layer" },
    { "floppy", REPLICATED, "must be empty or read-only" },
    { "e1000", BUFFERED, "packets held on the backend" },
    { "e1000e", BUFFERED, "packets held on the backend" },
    { "rtl8139", BUFFERED, "packets held on the backend" },
    { "vmxnet3", BUFFERED, "packets held on the backend" },
    { "virtio-rng-device", REPLICATED, "input" },
    { "virtio-rng-pci", REPLICATED, "see virtio-rng-device" },
    { "virtio-rng-pci-transitional", REPLICATED, "see virtio-rng-device" },
    { "virtio-rng-pci-non-transitional", REPLICATED,
      "see virtio-rng-device" },
    { "virtio-serial-device", BUFFERED, "each port holds its output" },
    { "virtio-serial-pci", BUFFERED, "see virtio-serial-device" },
    { "virtio-serial-pci-transitional", BUFFERED, "see virtio-serial-device" },
    { "virtio-serial-pci-non-transitional", BUFFERED,
      "see virtio-serial-device" },
    { "virtserialport", BUFFERED, "held in the queue" },
    { "virtio-balloon-device", REPLICATED, "the standby frees the same pages" },
    { "virtio-balloon-pci", REPLICATED, "see virtio-balloon-device" },
    { "virtio-balloon-pci-transitional", REPLICATED,
      "see virtio-balloon-device" },
    { "virtio-balloon-pci-non-transitional", REPLICATED,
      "see virtio-balloon-device" },
    { "piix3-usb-uhci", REPLICATED, "registers only" },
    { "piix4-usb-uhci", REPLICATED, "registers only" },
    { "qemu-xhci", REPLICATED, "registers only" },
    { "base-xhci", REPLICATED, "registers only" },
    { "usb-tablet", REPLICATED, "input" },
    { "usb-mouse", REPLICATED, "input" },
    { "usb-kbd", REPLICATED, "input" },
    { "ich9-usb-ehci1", REPLICATED, "registers only" },
    { "ich9-usb-uhci1", REPLICATED, "registers only" },
    { "ich9-usb-uhci2", REPLICATED, "registers only" },
    { "ich9-usb-uhci3", REPLICATED, "registers only" },
    { "usb-ehci", REPLICATED, "registers only" },
    { "nec-usb-xhci", REPLICATED, "registers only" },
    { "usb-hub", REPLICATED, "registers only" },
    { "usb-ccid", REPLICATED, "an empty smartcard reader" },
    { "usb-redir", REPLICATED, "rejects devices while the VM is protected" },
    { "virtio-keyboard-device", REPLICATED, "input" },
    { "virtio-keyboard-pci", REPLICATED, "see virtio-keyboard-device" },
    { "virtio-mouse-device", REPLICATED, "input" },
    { "virtio-mouse-pci", REPLICATED, "see virtio-mouse-device" },
    { "virtio-tablet-device", REPLICATED, "input" },
    { "virtio-tablet-pci", REPLICATED, "see virtio-tablet-device" },
    { "intel-hda", REPLICATED, "registers only" },
    { "ich9-intel-hda", REPLICATED, "registers only" },
    { "VGA", UNBUFFERED, "the display may be ahead of the checkpoint" },
    { "virtio-gpu-device", UNBUFFERED, "see VGA" },
    { "virtio-gpu-pci", UNBUFFERED, "see VGA" },
    { "virtio-vga", UNBUFFERED, "see VGA" },
    { "cirrus-vga", UNBUFFERED, "see VGA" },
    { "bochs-display", UNBUFFERED, "see VGA" },
    { "vmware-svga", UNBUFFERED, "see VGA" },
    { "ramfb", UNBUFFERED, "see VGA" },
    { "hda-duplex", UNBUFFERED, "sound may be repeated after a takeover" },
    { "hda-micro", UNBUFFERED, "sound may be repeated after a takeover" },
    { "hda-output", UNBUFFERED, "sound may be repeated after a takeover" },
    { "AC97", UNBUFFERED, "sound may be repeated after a takeover" },
    { "isa-serial", UNBUFFERED, "output may be repeated" },
    { "serial", UNBUFFERED, "see isa-serial" },
    { "pci-serial", UNBUFFERED, "see isa-serial" },
    { "isa-parallel", UNBUFFERED, "output may be repeated" },
    { "virtconsole", UNBUFFERED, "output may be repeated" },
};

static const AllowedDevice *find_allowed(const char *type)
{
    for (size_t i = 0; i < ARRAY_SIZE(allowlist); i++) {
        if (!strcmp(allowlist[i].type, type)) {
            return &allowlist[i];
        }
    }
    return NULL;
}

/* kvm-unit-tests needs these.  Their effects on the host are not held. */
static bool is_allowed_for_tests(const char *type)
{
    return migrate_get_current()->kemari_test_devices &&
           (!strcmp(type, "pc-testdev") || !strcmp(type, "isa-debug-exit"));
}

static const char *device_name(DeviceState *dev)
{
    return dev->id ?: object_get_canonical_path_component(OBJECT(dev)) ?: "?";
}

/*
 * Returns true if @obj is configured for iothreads that a checkpoint cannot
 * park.  Only virtio-blk with a single iothread is supported.
 */
static bool uses_iothread(Object *obj)
{
    g_autoptr(QList) mapping = NULL;

    if (!g_str_has_prefix(object_get_typename(obj), "virtio-blk-") &&
        object_property_find(obj, "iothread") &&
        object_property_get_link(obj, "iothread", NULL)) {
        return true;
    }
    if (object_property_find(obj, "iothread-vq-mapping")) {
        mapping = qobject_to(QList, object_property_get_qobject(obj,
                                            "iothread-vq-mapping", NULL));
    }
    return mapping && !qlist_empty(mapping);
}

static int check_device(Object *obj, void *opaque)
{
    Error **errp = opaque;
    DeviceState *dev = (DeviceState *)object_dynamic_cast(obj, TYPE_DEVICE);
    const char *type = object_get_typename(obj);

    if (!dev || !dev->realized || object_dynamic_cast(obj, TYPE_CPU)) {
        return 0;
    }
    if (!find_allowed(type) && !is_allowed_for_tests(type)) {
        error_setg(errp, "device '%s' of type '%s' can't be protected yet: "
                   "remove it from the machine", device_name(dev), type);
        return 1;
    }
    if (object_dynamic_cast(obj, "virtio-device") &&
        object_property_get_bool(obj, "in_order", NULL)) {
        error_setg(errp,
                   "device '%s' has in_order, but a takeover does not preserve "
                   "the order of requests: set in_order=off",
                   device_name(DEVICE(dev->parent_bus->parent)));
        return 1;
    }
    if (object_dynamic_cast(obj, "virtio-balloon-device") &&
        object_property_get_bool(obj, "free-page-hint", NULL)) {
        error_setg(errp,
                   "device '%s' has free-page-hint, which omits pages from the "
                   "RAM migration: set free-page-hint=off",
                   device_name(DEVICE(dev->parent_bus->parent)));
        return 1;
    }
    if (object_dynamic_cast(obj, "virtio-gpu-device") &&
        object_property_get_bool(obj, "blob", NULL)) {
        error_setg(errp, "device '%s' has blob resources, which can't be "
                   "protected yet: set blob=off",
                   device_name(DEVICE(dev->parent_bus->parent)));
        return 1;
    }
    if (object_dynamic_cast(obj, "usb-redir") &&
        object_property_get_bool(obj, "attached", NULL)) {
        error_setg(errp, "device '%s' redirects a real USB device, which can't "
                   "be replicated: disconnect it in the client",
                   device_name(dev));
        return 1;
    }
    if (uses_iothread(obj)) {
        error_setg(errp, "device '%s' uses an iothread in a way that can't be "
                   "protected yet: remove 'iothread-vq-mapping', and "
                   "'iothread' from all but virtio-blk", device_name(dev));
        return 1;
    }
    return 0;
}

/* Checks that a backing chain is read-only and has supported formats. */
static bool GRAPH_RDLOCK check_backing(BlockDriverState *bs, const char *name,
                                       Error **errp)
{
    const char *format;

    if (!bdrv_is_read_only(bs)) {
        error_setg(errp, "a backing image of disk '%s' is writable: make it "
                   "read-only", name);
        return false;
    }
    for (; bs && bs->drv; bs = bs->file ? bs->file->bs : NULL) {
        format = bs->drv->format_name;
        if (!strcmp(format, "file") || !strcmp(format, "host_device") ||
            !strcmp(format, "nbd") || !strcmp(format, "rbd")) {
            return true;
        }
        if ((strcmp(format, "raw") && strcmp(format, "qcow2")) ||
            bs->encrypted) {
            error_setg(errp, "a backing image of disk '%s' has format '%s'%s, "
                       "which can't be protected: use raw or qcow2", name,
                       format, bs->encrypted ? ", encrypted" : "");
            return false;
        }
        if (bs->backing && !check_backing(bs->backing->bs, name, errp)) {
            return false;
        }
    }
    error_setg(errp, "a backing image of disk '%s' has no medium", name);
    return false;
}

/*
 * QEMU caches qcow2 metadata.  Forced write-through stores it before a write
 * completes, so the device may have a write cache.
 */
static bool GRAPH_RDLOCK check_qcow2(BlockDriverState *bs, const char *name,
                                     Error **errp)
{
    Error *err = NULL;

    if (!qcow2_check_crash_safe(bs, &err)) {
        error_propagate_prepend(errp, err, "the image of disk '%s' can't be "
                                "protected: ", name);
        return false;
    }
    return !bs->backing || check_backing(bs->backing->bs, name, errp);
}

/* A takeover can only fence a primary that Ceph knows as the writer. */
static bool check_rbd(BlockDriverState *bs, const char *name, Error **errp)
{
    if (!qemu_rbd_fence_identity(bs)) {
        error_setg(errp, "disk '%s' is on RBD without fencing: restart QEMU "
                   "with this disk and x-kemari-fence-rbd=on", name);
        return false;
    }
    if (!runstate_check(RUN_STATE_INMIGRATE) && !qemu_rbd_fence_is_writer(bs)) {
        error_setg(errp, "the RBD image of disk '%s' is inactive: resume the "
                   "guest", name);
        return false;
    }
    return true;
}

/*
 * Checks a shared image.  A completed write must survive a failure of this
 * host, and no write may reach the image after this process has died.
 */
static bool GRAPH_RDLOCK check_shared_image(BlockDriverState *bs,
                                            const char *name, Error **errp)
{
    const char *format = bs->drv ? bs->drv->format_name : "?";

    if (!strcmp(format, "raw") && bs->file) {
        return check_shared_image(bs->file->bs, name, errp);
    }
    if (!strcmp(format, "qcow2") && bs->file) {
        return check_qcow2(bs, name, errp) &&
               check_shared_image(bs->file->bs, name, errp);
    }
    if (!strcmp(format, "rbd")) {
        return check_rbd(bs, name, errp);
    }
    if (!strcmp(format, "nbd")) {
        Error *err = NULL;

        /* Make the kernel drop unsent requests when this process exits. */
        if (nbd_client_discard_on_exit(bs, &err)) {
            return true;
        }
        error_propagate_prepend(errp, err, "disk '%s' can't be protected: ",
                                name);
        return false;
    }
    if (bs->bl.zoned != BLK_Z_NONE) {
        error_setg(errp,
                   "disk '%s' can't be protected: it is a zoned device, whose "
                   "zone append writes can't be delayed until a checkpoint; "
                   "use a disk without zones",
                   name);
        return false;
    }
    if (!strcmp(format, "file") || !strcmp(format, "host_device")) {
        if (bs->open_flags & BDRV_O_NOCACHE) {
            return true;
        }
        error_setg(errp, "the image of disk '%s' is in the page cache of the "
                   "host and would be lost with it: use cache=none", name);
        return false;
    }
    error_setg(errp, "the image of disk '%s' has format '%s', which can't be "
               "protected yet: use raw or qcow2", name, format);
    return false;
}

/*
 * No other host reads a replica, so any format and cache mode that honors
 * flushes works.
 */
static bool GRAPH_RDLOCK check_replica(BlockDriverState *bs, const char *name,
                                       Error **errp)
{
    for (; bs; bs = bdrv_primary_bs(bs)) {
        if (bs->bl.zoned != BLK_Z_NONE) {
            error_setg(errp, "disk '%s' is zoned, and can't be replicated",
                       name);
            return false;
        }
        if (bs->open_flags & BDRV_O_NO_FLUSH) {
            error_setg(errp,
                       "disk '%s' ignores flushes, so a power failure could "
                       "corrupt it: don't use cache=unsafe",
                       name);
            return false;
        }
    }
    return true;
}

/*
 * Returns true if a completed write needs a flush to survive this host.  A
 * file needs one even with O_DIRECT, because the file system must commit the
 * block allocation.
 */
static bool GRAPH_RDLOCK needs_write_through(BlockDriverState *bs)
{
    while (bs && bs->drv && !strcmp(bs->drv->format_name, "raw") && bs->file) {
        bs = bs->file->bs;
    }
    return bs && bs->drv && (!strcmp(bs->drv->format_name, "qcow2") ||
                             !strcmp(bs->drv->format_name, "file"));
}

void kemari_devices_set_write_through(bool on)
{
    BlockBackend *blk;

    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        blk_set_write_through(blk, on && kemari_blk_needs_write_through(blk));
    }
}

static void state_changed(Notifier *notifier, void *data)
{
    if (kemari_state->state == KEMARI_STATE_NONE) {
        kemari_devices_set_write_through(false);
    }
}

static void __attribute__((constructor)) kemari_devices_init(void)
{
    static Notifier state = { .notify = state_changed };

    kemari_add_state_notifier(&state);
}

bool kemari_blk_needs_write_through(BlockBackend *blk)
{
    bool has;

    bdrv_graph_rdlock_main_loop();
    has = kemari_blk_can_hold_writes(blk) &&
          needs_write_through(kemari_blk_bs(blk));
    bdrv_graph_rdunlock_main_loop();
    return has;
}

bool kemari_blk_can_hold_writes(BlockBackend *blk)
{
    DeviceState *dev = blk_get_attached_dev(blk);

    return dev && (object_dynamic_cast(OBJECT(dev), "virtio-blk-device") ||
                   object_dynamic_cast(OBJECT(dev), "ide-hd") ||
                   object_dynamic_cast(OBJECT(dev), TYPE_TPM_STORE) ||
                   object_dynamic_cast(OBJECT(dev), "scsi-hd"));
}

static bool check_disk(BlockBackend *blk, bool replicated, Error **errp)
{
    DeviceState *dev = blk_get_attached_dev(blk);
    BlockDriverState *bs = kemari_blk_bs(blk);
    const char *name, *type;

    if (!dev || !bs) {
        return true;
    }
    name = device_name(dev);
    type = object_get_typename(OBJECT(dev));
    if (!blk_supports_write_perm(blk)) {
        return true;
    }
    if (!strcmp(type, "cfi.pflash01")) {
        /* A takeover rewrites the whole image, so lost writes do not matter. */
        return true;
    }
    if (!kemari_blk_can_hold_writes(blk)) {
        error_setg(errp, "disk '%s' of type '%s' is writable and can't be "
                   "protected yet: use virtio-blk, scsi-hd or ide-hd, or make "
                   "it read-only", name, type);
        return false;
    }
    if (blk_get_aio_context(blk) != qemu_get_aio_context() &&
        !object_dynamic_cast(OBJECT(dev), "virtio-blk-device")) {
        error_setg(errp, "disk '%s' is served by an iothread, which can't be "
                   "protected yet: remove 'iothread'", name);
        return false;
    }
    bdrv_graph_rdlock_main_loop();
    {
        bool ok = replicated ? check_replica(bs, name, errp) :
                        check_shared_image(bs, name, errp);

        bdrv_graph_rdunlock_main_loop();
        return ok;
    }
}

static void check_nic(NICState *nic, void *opaque)
{
    Error **errp = opaque;
    NetClientState *nc = qemu_get_queue(nic);

    if (*errp || !nc->peer) {
        return;
    }
    if (get_vhost_net(nc->peer)) {
        error_setg(errp, "network backend '%s' uses vhost, whose packets "
                   "can't be held: use vhost=off (libvirt: <driver "
                   "name='qemu'/>)", nc->peer->name);
    }
}

bool kemari_devices_check(bool replicated_disks, Error **errp)
{
    MachineState *ms = MACHINE(qdev_get_machine());
    Error *err = NULL;
    BlockBackend *blk;

    if (ms->smp.cpus > KEMARI_MAX_CPUS) {
        error_setg(errp, "%u vCPUs can't be protected yet: use %d at most",
                   ms->smp.cpus, KEMARI_MAX_CPUS);
        return false;
    }
    /* Only the device "kvmclock" saves Hyper-V's reference counter. */
    if (kvm_enabled() && first_cpu &&
        object_property_get_bool(OBJECT(first_cpu), "hv-time", NULL) &&
        !object_resolve_path_type("", "kvmclock", NULL)) {
        error_setg(errp, "this machine type does not save the Hyper-V clock: "
                   "use version 5.2 or newer, or enable kvmclock");
        return false;
    }
    if (icount_enabled() || replay_mode != REPLAY_MODE_NONE) {
        error_setg(errp, "a VM with -icount can't be protected");
        return false;
    }
    if (!tpm_store_covers_machine()) {
        error_setg(errp, "the TPM can't be protected: use the backend "
                   "'emulator', and add a device " TYPE_TPM_STORE);
        return false;
    }
    object_child_foreach_recursive(qdev_get_machine(), check_device, &err);
    for (blk = blk_all_next(NULL); blk && !err; blk = blk_all_next(blk)) {
        check_disk(blk, replicated_disks, &err);
    }
    if (!err) {
        qemu_foreach_nic(check_nic, &err);
    }
    if (err) {
        error_propagate(errp, err);
        return false;
    }
    return true;
}
