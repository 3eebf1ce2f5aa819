/*
 * Kemari: comparison of the primary's and the standby's machine
 *
 * Device state may load without an error into a device with different
 * properties.  The guest would then miss a queue or a feature after a
 * takeover.  So the primary describes its machine in the handshake, and the
 * standby compares the description with its own.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "hw/core/cpu.h"
#include "hw/qdev-properties-system.h"
#include "hw/qdev-properties.h"
#include "qapi/error.h"
#include "qemu/cutils.h"
#include "qemu/main-loop.h"
#include "system/block-backend.h"
#include "system/kvm.h"
#include "backup-filter.h"
#include "devices.h"
#include "machine.h"
#include "settings.h"

/* KVM treats TSC frequencies as equal if NTP can correct their difference. */
#define TSC_TOLERANCE_PPM 250

/* QEMU's default may exceed the host's width, so firmware does not trust it. */
#define DEFAULT_PHYS_BITS 40

/*
 * Returns true if @prop is visible to the guest or affects the device state.
 * Backend names are local to a host, and a UUID may be generated at each
 * start.
 */
static bool is_compared(const Property *prop)
{
    static const PropertyInfo *const host_local[] = {
        &qdev_prop_audiodev, &qdev_prop_blockdev_on_error, &qdev_prop_chr,
        &qdev_prop_drive, &qdev_prop_drive_iothread,
        &qdev_prop_iothread_vq_mapping_list, &qdev_prop_netdev,
        &qdev_prop_uuid,
    };
    /* QEMU guesses the geometry from the contents of the disk. */
    static const char *const guessed[] = {
        "cyls", "heads", "secs", "bios-chs-trans",
    };

    for (int i = 0; i < ARRAY_SIZE(host_local); i++) {
        if (prop->info == host_local[i]) {
            return false;
        }
    }
    for (int i = 0; i < ARRAY_SIZE(guessed); i++) {
        if (!strcmp(prop->name, guessed[i])) {
            return false;
        }
    }
    /* Read-only properties, such as bus numbers, are not configuration. */
    return prop->info->set && !prop->link_type && !prop->arrayinfo;
}

static DeviceClass *parent_class(DeviceClass *dc)
{
    ObjectClass *parent = object_class_get_parent(OBJECT_CLASS(dc));

    return parent == object_class_by_name(TYPE_DEVICE) ? NULL :
                                                         DEVICE_CLASS(parent);
}

static void add_properties(GHashTable *machine, DeviceState *dev,
                           const char *name)
{
    for (DeviceClass *dc = DEVICE_GET_CLASS(dev); dc; dc = parent_class(dc)) {
        for (int i = 0; i < dc->props_count_; i++) {
            const Property *prop = &dc->props_[i];

            if (is_compared(prop)) {
                char *value = object_property_print(OBJECT(dev), prop->name,
                                                    false, NULL);

                g_hash_table_insert(machine,
                                    g_strdup_printf("%s.%s", name, prop->name),
                                    value ?: g_strdup(""));
            }
        }
    }
}

/* Returns true if @name is an emulator option rather than a CPU feature. */
static bool is_option(DeviceClass *dc, const char *name)
{
    for (; dc; dc = parent_class(dc)) {
        for (int i = 0; i < dc->props_count_; i++) {
            if (!strcmp(dc->props_[i].name, name)) {
                return true;
            }
        }
    }
    return object_class_property_find(object_class_by_name(TYPE_DEVICE), name);
}

static void add_features(GHashTable *machine, CPUState *cpu)
{
    DeviceClass *dc = DEVICE_GET_CLASS(cpu);
    ObjectPropertyIterator iter;
    ObjectProperty *prop;

    object_class_property_iter_init(&iter, OBJECT_CLASS(dc));
    while ((prop = object_property_iter_next(&iter))) {
        if (!strcmp(prop->type, "bool") && !is_option(dc, prop->name) &&
            object_property_get_bool(OBJECT(cpu), prop->name, NULL)) {
            g_hash_table_insert(machine,
                                g_strconcat(KEMARI_FEATURE, prop->name, NULL),
                                g_strdup("on"));
        }
    }
}

static void add_cpu_properties(GHashTable *machine, Object *cpu)
{
    static const char *const names[] = {
        "avx10-version", "family", "kvm", "lmce", "model", "phys-bits", "pmu",
        "tsc-frequency", "vendor", NULL,
    };
    ObjectPropertyIterator iter;
    ObjectProperty *prop;

    object_class_property_iter_init(&iter, object_get_class(cpu));
    while ((prop = object_property_iter_next(&iter))) {
        if (g_strv_contains(names, prop->name) ||
            g_str_has_prefix(prop->name, "hv-")) {
            g_hash_table_insert(
                machine, g_strconcat(KEMARI_CPU_PROPERTY, prop->name, NULL),
                object_property_print(cpu, prop->name, false, &error_abort));
        }
    }
}

static int add_device(Object *obj, void *machine)
{
    DeviceState *dev = (DeviceState *)object_dynamic_cast(obj, TYPE_DEVICE);
    g_autofree char *path = NULL;
    const char *name;

    if (!dev || !dev->realized) {
        return 0;
    }
    path = object_get_canonical_path(obj);
    if (!strstart(path, "/machine/peripheral/", &name) &&
        !strstart(path, "/machine/", &name)) {
        name = path;
    }
    /*
     * Unattached devices are numbered by creation, which may differ between
     * the sides.
     */
    if (!strstart(path, "/machine/unattached/", NULL)) {
        g_hash_table_insert(machine, g_strdup(name),
                            g_strdup(object_get_typename(obj)));
    }
    /*
     * The properties of onboard devices depend on the machine type and the
     * guest.
     */
    if (strstart(path, "/machine/peripheral", NULL)) {
        add_properties(machine, dev, name);
    } else if (obj == OBJECT(first_cpu)) {
        add_features(machine, first_cpu); /* All vCPUs are alike. */
    }
    return 0;
}

/* Paths and formats of replicated disks may differ between the sides. */
static void add_disks(GHashTable *machine)
{
    /* The value "own" is part of the stream format. */
    g_hash_table_insert(machine, g_strdup("disks"), g_strdup("own"));
    for (BlockBackend *blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        BlockDriverState *bs = kemari_blk_bs(blk);
        g_autofree char *key = NULL;

        if (!kemari_blk_can_hold_writes(blk) || !bs) {
            continue;
        }
        key = object_get_canonical_path(OBJECT(blk_get_attached_dev(blk)));
        g_hash_table_insert(machine, g_strconcat(KEMARI_DISK_SIZE, key, NULL),
            g_strdup_printf("%" PRId64 "%s%s",
                            bs->total_sectors << BDRV_SECTOR_BITS,
                            blk_supports_write_perm(blk) ? "" : ", read-only",
                            bs->open_flags & BDRV_O_UNMAP ? ", discard" : ""));
    }
}

GHashTable *kemari_machine_describe(void)
{
    GHashTable *machine = g_hash_table_new_full(g_str_hash, g_str_equal,
                                                g_free, g_free);

    g_assert(bql_locked());
    object_child_foreach_recursive(qdev_get_machine(), add_device, machine);
    if (first_cpu) {
        add_cpu_properties(machine, OBJECT(first_cpu));
    }
    if (kemari_settings->replicated_disks) {
        add_disks(machine);
    }
    return machine;
}

/*
 * Returns true if @name is a property that the QEMU of @machine does not know,
 * of a device that it has.  Updates of QEMU add and remove properties, and the
 * machine type gives them values that keep the device as it was.
 */
static bool is_unknown_property(GHashTable *machine, const char *name)
{
    const char *dot = strrchr(name, '.');
    g_autofree char *device = dot ? g_strndup(name, dot - name) : NULL;

    /* The keys of CPU features and of disks have a space. */
    return device && !strchr(name, ' ') &&
           g_hash_table_contains(machine, device) &&
           !g_hash_table_contains(machine, name);
}

static uint64_t cpu_number(const char *name)
{
    return object_property_get_uint(OBJECT(first_cpu), name, &error_abort);
}

/* A guest calibrates its TSC only once.  Under TCG, the rate is unknown. */
static bool check_tsc_frequency(uint64_t theirs, Error **errp)
{
    uint64_t ours = cpu_number("tsc-frequency");

    if (kvm_enabled() && !cpu_number("x-host-tsc-scaling") &&
        MAX(ours, theirs) - MIN(ours, theirs) >
        ours / 1000000 * TSC_TOLERANCE_PPM) {
        error_setg(errp, "the guest's TSC runs at %" PRIu64 " kHz, but this "
                   "host's runs at %" PRIu64 " kHz and can't be scaled",
                   theirs / 1000, ours / 1000);
        return false;
    }
    return true;
}

static bool check_phys_bits(uint64_t theirs, Error **errp)
{
    uint64_t ours = cpu_number("phys-bits");

    if (kvm_enabled() && ours != DEFAULT_PHYS_BITS) {
        ours = MIN(ours, cpu_number("x-host-phys-bits"));
    }
    if (ours < theirs) {
        error_setg(errp, "the CPU has %" PRIu64 " physical address bits in the "
                   "primary, and only %" PRIu64 " here", theirs, ours);
        return false;
    }
    return true;
}

static bool check_cpu_property(const char *name, const char *theirs,
                               const char *ours, Error **errp)
{
    uint64_t number = g_ascii_strtoull(theirs, NULL, 10);
    bool fits = !strcmp(theirs, ours);

    if (!strcmp(name, "tsc-frequency")) {
        return check_tsc_frequency(number, errp);
    } else if (!strcmp(name, "phys-bits")) {
        return check_phys_bits(number, errp);
    } else if (!strcmp(name, "avx10-version")) {
        fits = number <= cpu_number(name);
    } else if (!strcmp(name, "family") || !strcmp(name, "model")) {
        /* The features describe all but the performance counters. */
        fits |= !object_property_get_bool(OBJECT(first_cpu), "pmu", NULL);
    }
    if (!fits) {
        error_setg(errp, "the CPU's '%s' is '%s' in the primary, and '%s' here",
                   name, theirs, ours);
    }
    return fits;
}

bool kemari_machine_compare(GHashTable *theirs, Error **errp)
{
    g_autoptr(GHashTable) ours = kemari_machine_describe();
    GHashTableIter iter;
    const char *name, *value, *other;

    g_hash_table_iter_init(&iter, theirs);
    while (g_hash_table_iter_next(&iter, (void **)&name, (void **)&value)) {
        other = g_hash_table_lookup(ours, name);
        if (strstart(name, KEMARI_CPU_PROPERTY, &name)) {
            /* A newer peer may describe more properties. */
            if (other && !check_cpu_property(name, value, other, errp)) {
                return false;
            }
            continue;
        }
        /* Shared images are left to kemari_shared_images_compare(). */
        if ((other && !strcmp(other, value)) ||
            is_unknown_property(ours, name) ||
            g_str_has_prefix(name, KEMARI_IMAGE)) {
            continue;
        }
        if (strstart(name, KEMARI_FEATURE, &name)) {
            error_setg(errp, "the CPU has no feature '%s' here", name);
        } else {
            error_setg(errp, "'%s' is '%s' in the primary, and %s%s%s here%s",
                       name, value, other ? "'" : "", other ?: "missing",
                       other ? "'" : "",
                       g_str_has_prefix(name, KEMARI_DISK_SIZE) ?
                       "; use qemu-img resize" : "");
        }
        return false;
    }
    /*
     * An extra CPU feature is harmless, because the guest does not know about
     * it.  A newer QEMU may also have more CPU properties.
     */
    g_hash_table_iter_init(&iter, ours);
    while (g_hash_table_iter_next(&iter, (void **)&name, (void **)&value)) {
        if (!g_hash_table_contains(theirs, name) &&
            !is_unknown_property(theirs, name) &&
            !g_str_has_prefix(name, KEMARI_CPU_PROPERTY) &&
            !g_str_has_prefix(name, KEMARI_FEATURE)) {
            error_setg(errp, "'%s' is '%s' here, and missing in the primary",
                       name, value);
            return false;
        }
    }
    return true;
}
