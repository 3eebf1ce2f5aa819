/*
 * Kemari: which machines can be protected
 *
 * Every device is known to be safe, or protection does not start.  A device
 * that nobody looked at is not safe: it may show output that no checkpoint
 * covers, or hold state that no checkpoint has.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari.h"
#include "block/block_int.h"
#include "block/nbd.h"
#include "hw/boards.h"
#include "hw/core/cpu.h"
#include "hw/qdev-core.h"
#include "net/net.h"
#include "net/vhost_net.h"
#include "qapi/error.h"
#include "qobject/qlist.h"
#include "qom/qom-qobject.h"
#include "system/block-backend.h"
#include "system/cpus.h"
#include "system/replay.h"

/* More than that has not been tested. */
#define KEMARI_MAX_CPUS 8

typedef enum {
    REPLICATED,     /* state in the checkpoint, no output that is not held */
    TAPPED,         /* its output is held */
    LOOSE,          /* shows output early, which the world can't rely on */
} VerdictClass;

typedef struct {
    const char *type;
    VerdictClass class;
    const char *why;
} DeviceVerdict;

static const DeviceVerdict verdicts[] = {
    /* the board */
    { "i440FX", REPLICATED, "registers only" },
    { "i440FX-pcihost", REPLICATED, "registers only" },
    { "mch", REPLICATED, "registers only" },
    { "q35-pcihost", REPLICATED, "registers only" },
    { "PIIX3", REPLICATED, "registers only" },
    { "PIIX4_PM", REPLICATED, "registers only" },
    { "piix3-ide", REPLICATED, "its disks are judged by themselves" },
    { "ICH9-LPC", REPLICATED, "registers only" },
    { "ICH9-SMB", REPLICATED, "registers only" },
    { "ich9-ahci", REPLICATED, "its disks are judged by themselves" },
    { "ioh3420", REPLICATED, "registers only" },
    { "pcie-root-port", REPLICATED, "registers only" },
    { "pcie-pci-bridge", REPLICATED, "registers only" },
    { "pci-bridge", REPLICATED, "registers only" },
    { "i82801b11-bridge", REPLICATED, "registers only" },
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
    { "cfi.pflash01", TAPPED, "what it writes to its image waits" },
    { "smbus-eeprom", REPLICATED, "memory, not written to a file" },
    { "fw_cfg_io", REPLICATED, "registers only" },
    { "isa-fdc", REPLICATED, "its drives are judged by themselves" },
    { "ide-cd", REPLICATED, "reads only" },
    { "vmgenid", REPLICATED, "memory only" },
    { "pvpanic", REPLICATED, "registers only" },
    { "pvpanic-pci", REPLICATED, "registers only" },
    { "i6300esb", REPLICATED, "registers and a timer" },

    /* devices of the guest */
    { "virtio-blk-device", TAPPED, "requests held in the block layer" },
    { "virtio-blk-pci", TAPPED, "see virtio-blk-device" },
    { "virtio-blk-pci-transitional", TAPPED, "see virtio-blk-device" },
    { "virtio-blk-pci-non-transitional", TAPPED, "see virtio-blk-device" },
    { "virtio-net-device", TAPPED, "packets held on the backend" },
    { "virtio-net-pci", TAPPED, "see virtio-net-device" },
    { "virtio-net-pci-transitional", TAPPED, "see virtio-net-device" },
    { "virtio-net-pci-non-transitional", TAPPED, "see virtio-net-device" },
    { "virtio-scsi-device", TAPPED, "its disks are judged by themselves" },
    { "virtio-scsi-pci", TAPPED, "see virtio-scsi-device" },
    { "virtio-scsi-pci-transitional", TAPPED, "see virtio-scsi-device" },
    { "virtio-scsi-pci-non-transitional", TAPPED, "see virtio-scsi-device" },
    { "scsi-hd", TAPPED, "requests held in the block layer" },
    { "scsi-cd", REPLICATED, "reads only" },
    { "e1000", TAPPED, "packets held on the backend" },
    { "e1000e", TAPPED, "packets held on the backend" },
    { "virtio-rng-device", REPLICATED, "input" },
    { "virtio-rng-pci", REPLICATED, "see virtio-rng-device" },
    { "virtio-rng-pci-transitional", REPLICATED, "see virtio-rng-device" },
    { "virtio-rng-pci-non-transitional", REPLICATED,
      "see virtio-rng-device" },
    { "virtio-serial-device", TAPPED, "each port holds by itself" },
    { "virtio-serial-pci", TAPPED, "see virtio-serial-device" },
    { "virtio-serial-pci-transitional", TAPPED, "see virtio-serial-device" },
    { "virtio-serial-pci-non-transitional", TAPPED,
      "see virtio-serial-device" },
    { "virtserialport", TAPPED, "held in the queue" },
    { "virtio-balloon-device", REPLICATED, "what it discards is dirty" },
    { "virtio-balloon-pci", REPLICATED, "see virtio-balloon-device" },
    { "virtio-balloon-pci-non-transitional", REPLICATED,
      "see virtio-balloon-device" },
    { "piix3-usb-uhci", REPLICATED, "registers only" },
    { "piix4-usb-uhci", REPLICATED, "registers only" },
    { "qemu-xhci", REPLICATED, "registers only" },
    { "base-xhci", REPLICATED, "registers only" },
    { "usb-tablet", REPLICATED, "input" },
    { "usb-mouse", REPLICATED, "input" },
    { "usb-kbd", REPLICATED, "input" },
    { "VGA", LOOSE, "a screen shows what it shows" },
    { "isa-serial", LOOSE, "what was printed may be printed again" },
    { "serial", LOOSE, "see isa-serial" },
    { "isa-parallel", LOOSE, "what was printed may be printed again" },
    { "virtconsole", LOOSE, "what was printed may be printed again" },
};

static const DeviceVerdict *find_verdict(const char *type)
{
    for (size_t i = 0; i < ARRAY_SIZE(verdicts); i++) {
        if (!strcmp(verdicts[i].type, type)) {
            return &verdicts[i];
        }
    }
    return NULL;
}

static const char *device_name(DeviceState *dev)
{
    return dev->id ?: object_get_canonical_path_component(OBJECT(dev)) ?: "?";
}

/*
 * Whether a device does, or will once its driver has started, in a way that is
 * not parked for checkpoints: virtio-blk may have one iothread.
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
    if (!find_verdict(type)) {
        error_setg(errp, "device '%s' of type '%s' can't be protected yet: "
                   "remove it from the machine", device_name(dev), type);
        return 1;
    }
    if (object_dynamic_cast(obj, "virtio-device") &&
        object_property_get_bool(obj, "in_order", NULL)) {
        error_setg(errp, "device '%s' has in_order, and who takes over does "
                   "not know the order: switch it off",
                   device_name(DEVICE(dev->parent_bus->parent)));
        return 1;
    }
    if (object_dynamic_cast(obj, "virtio-balloon-device") &&
        object_property_get_bool(obj, "free-page-hint", NULL)) {
        error_setg(errp, "device '%s' has free-page-hint, which leaves pages "
                   "out of the copy of the memory: switch it off",
                   device_name(DEVICE(dev->parent_bus->parent)));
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

/* A backing image is read, and nothing else. */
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
            !strcmp(format, "nbd")) {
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
 * Its tables are in the memory of QEMU, and a completed write counts when they
 * have been written, too.
 */
static bool GRAPH_RDLOCK check_qcow2(BlockBackend *blk, BlockDriverState *bs,
                                     const char *name, Error **errp)
{
    Error *err = NULL;

    if (blk_enable_write_cache(blk)) {
        error_setg(errp, "disk '%s' has a write cache, and the tables of its "
                   "qcow2 image would be lost with this QEMU: use "
                   "cache=directsync (write-cache=off for the device, and "
                   "config-wce=off if the guest switches it on)", name);
        return false;
    }
    if (!qcow2_check_crash_safe(bs, &err)) {
        error_propagate_prepend(errp, err, "the image of disk '%s' can't be "
                                "protected: ", name);
        return false;
    }
    return !bs->backing || check_backing(bs->backing->bs, name, errp);
}

/*
 * A released write has to survive the host that released it, and one that was
 * not must not happen after it.
 */
static bool GRAPH_RDLOCK check_image(BlockBackend *blk, BlockDriverState *bs,
                                     const char *name, Error **errp)
{
    const char *format = bs->drv ? bs->drv->format_name : "?";

    if (!strcmp(format, "raw") && bs->file) {
        return check_image(blk, bs->file->bs, name, errp);
    }
    if (!strcmp(format, "qcow2") && bs->file) {
        return check_qcow2(blk, bs, name, errp) &&
               check_image(blk, bs->file->bs, name, errp);
    }
    if (!strcmp(format, "nbd")) {
        Error *err = NULL;

        if (nbd_client_discard_on_exit(bs, &err)) {
            return true;
        }
        error_propagate_prepend(errp, err, "disk '%s' can't be protected: ",
                                name);
        return false;
    }
    if (bs->bl.zoned != BLK_Z_NONE) {
        error_setg(errp, "disk '%s' is zoned, and what it appends to a zone "
                   "can't be held", name);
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

/* Nobody else reads an own disk.  Any format and cache will do that flushes. */
static bool GRAPH_RDLOCK check_own_image(BlockDriverState *bs, const char *name,
                                         Error **errp)
{
    for (; bs; bs = bdrv_primary_bs(bs)) {
        if (bs->bl.zoned != BLK_Z_NONE) {
            error_setg(errp, "disk '%s' is zoned, and can't be copied", name);
            return false;
        }
        if (bs->open_flags & BDRV_O_NO_FLUSH) {
            error_setg(errp, "disk '%s' ignores flushes, so a power cut could "
                       "change it anywhere: don't use cache=unsafe", name);
            return false;
        }
    }
    return true;
}

/*
 * Whether a completed write needs a flush to outlive this host.  With a file it
 * does, even without the page cache: what was allocated for the write is in the
 * journal of the file system.
 */
static bool GRAPH_RDLOCK needs_write_through(BlockDriverState *bs)
{
    while (bs && bs->drv && !strcmp(bs->drv->format_name, "raw") && bs->file) {
        bs = bs->file->bs;
    }
    return bs && bs->drv && (!strcmp(bs->drv->format_name, "qcow2") ||
                             !strcmp(bs->drv->format_name, "file"));
}

/*
 * Guests may switch their write caches on: that is their business, and what is
 * written to the image is ours, as long as there is a pair.
 */
void kemari_set_write_through(bool on)
{
    BlockBackend *blk;

    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        blk_set_write_through(blk, on && kemari_has_image(blk));
    }
}

/*
 * A disk on an image of its own: a file, or with tables.  Its writes are
 * flushed, and it is opened or read when the VM is taken over.
 */
bool kemari_has_image(BlockBackend *blk)
{
    bool has;

    bdrv_graph_rdlock_main_loop();
    has = kemari_holds_writes(blk) && needs_write_through(blk_bs(blk));
    bdrv_graph_rdunlock_main_loop();
    return has;
}

/* Whether the writes of a disk can be held in the block layer. */
bool kemari_holds_writes(BlockBackend *blk)
{
    DeviceState *dev = blk_get_attached_dev(blk);

    return dev && (object_dynamic_cast(OBJECT(dev), "virtio-blk-device") ||
                   object_dynamic_cast(OBJECT(dev), "scsi-hd"));
}

static bool check_disk(BlockBackend *blk, bool own, Error **errp)
{
    DeviceState *dev = blk_get_attached_dev(blk);
    BlockDriverState *bs = blk_bs(blk);
    const char *name, *type;

    if (!dev || !bs) {
        return true;
    }
    name = device_name(dev);
    type = object_get_typename(OBJECT(dev));
    if (!blk_supports_write_perm(blk)) {
        return true; /* a medium that nobody writes to */
    }
    if (!strcmp(type, "cfi.pflash01")) {
        /* a takeover writes all of it, so what its host loses is not lost */
        return true;
    }
    if (!kemari_holds_writes(blk)) {
        error_setg(errp, "disk '%s' of type '%s' is writable and can't be "
                   "protected yet: use virtio-blk or scsi-hd, or make it "
                   "read-only", name, type);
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
        bool ok = own ? check_own_image(bs, name, errp) :
                        check_image(blk, bs, name, errp);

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

bool kemari_check_machine(bool own_disks, Error **errp)
{
    MachineState *ms = MACHINE(qdev_get_machine());
    Error *err = NULL;
    BlockBackend *blk;

    if (ms->smp.cpus > KEMARI_MAX_CPUS) {
        error_setg(errp, "%u vCPUs can't be protected yet: use %d at most",
                   ms->smp.cpus, KEMARI_MAX_CPUS);
        return false;
    }
    if (icount_enabled() || replay_mode != REPLAY_MODE_NONE) {
        error_setg(errp, "a VM with -icount can't be protected");
        return false;
    }
    object_child_foreach_recursive(qdev_get_machine(), check_device, &err);
    for (blk = blk_all_next(NULL); blk && !err; blk = blk_all_next(blk)) {
        check_disk(blk, own_disks, &err);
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
