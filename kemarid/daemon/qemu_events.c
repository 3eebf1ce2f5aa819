/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file routes the asynchronous QMP events of a VM's local QEMU to the
 * modules that act on them. The KEMARI_* events come from the checkpoint engine
 * (the QAPI schema), and the others from stock QEMU.
 */
#include "daemon/qemu_events.h"

#include <string.h>

#include <qb/qblog.h>

#include "core/engine.h"
#include "daemon/bitmap_file.h"
#include "daemon/chronicle.h"
#include "daemon/device_change.h"
#include "daemon/engine_driver.h"
#include "daemon/guest_watch.h"
#include "daemon/host_health.h"
#include "daemon/memory_keeper.h"
#include "daemon/nvram_watch.h"
#include "daemon/off_watch.h"
#include "daemon/online_verify.h"
#include "daemon/qemu_process.h"
#include "daemon/replica_watch.h"
#include "daemon/vm.h"
#include "hypervisor/qmp.h"
#include "hypervisor/qmp_event.h"

/*
 * Handles a change of the replication state. `instance` is the UUID of the QEMU
 * process that reports it; an event with another QEMU's UUID is ignored.
 */
static void on_state(struct kmr_vm *vm, const char *data)
{
    struct kmr_qmp_status status;

    if (kmr_qmp_parse_event(data, &status) != 0) {
        qb_log(LOG_ERR, "pair %s: cannot parse event from QEMU: %s",
               vm->pair.vm, data);
    } else if (kmr_engine_driver_is_local(vm, status.instance)) {
        qb_log(LOG_INFO, "pair %s: QEMU's replication engine: %s (%s)",
               vm->pair.vm, kmr_engine_text(status.state), status.reason);
        if (status.state == KMR_ENGINE_IN_SYNC) {
            /* The resync may have copied damaged data. */
            kmr_replica_watch_check(vm);
        }
        /* The last argument marks the status as an event, and not a poll. */
        kmr_engine_driver_on_status(vm, &status, false);
    }
}

static void on_overload(struct kmr_vm *vm, const char *data)
{
    struct kmr_qmp_status status;

    if (kmr_qmp_parse_overload(data, &status) != 0) {
        qb_log(LOG_ERR, "pair %s: cannot parse event from QEMU: %s",
               vm->pair.vm, data);
    } else if (kmr_engine_driver_is_local(vm, status.instance)) {
        qb_log(LOG_WARNING,
               status.overload
                   ? "pair %s: overload: the guest dirties memory faster than "
                     "it can be replicated, and is throttled by %u %%"
                   : "pair %s: overload has ended (throttle %u %%)",
               vm->pair.vm, (unsigned)status.throttle);
        /* With `unprotected`, the policy is to drop the standby. */
        kmr_engine_driver_on_overload(vm, status.unprotected);
    }
}

static void on_shutdown(struct kmr_vm *vm, const char *data)
{
    /*
     * With -no-shutdown QEMU only pauses. libvirtd or kemarid kills it. During
     * a stop, `virsh destroy` is a power-off too, and must cause no takeover.
     */
    if (kmr_qmp_event_is_guest_shutdown(data) || vm->pair.shutting_down) {
        kmr_qemu_on_power_off(vm);
    } else if (kmr_chronicle_command_runs(vm, "release")) {
        kmr_vm_step(vm, &(struct kmr_event){ .type = KMR_EVENT_RELEASED });
    }
    /* With other actions in libvirt, a reset or a panic ends QEMU this way. */
    if (kmr_qmp_event_is_reset_or_panic(data)) {
        kmr_off_watch_on_reset(vm);
    }
}

static void on_powerdown(struct kmr_vm *vm, const char *data)
{
    (void)data;
    kmr_off_watch_on_button(vm);
}

static void on_reset(struct kmr_vm *vm, const char *data)
{
    (void)data;
    kmr_off_watch_on_reset(vm);
}

/* The guest is powering off, and both nodes' copies of its disks are equal. */
static void on_in_sync(struct kmr_vm *vm, const char *data)
{
    (void)data;
    kmr_vm_step(vm, &(struct kmr_event){ .type = KMR_EVENT_IN_SYNC });
}

static void on_io_error(struct kmr_vm *vm, const char *data)
{
    char disk[KMR_GUEST_WATCH_DISK_MAX];
    bool stopped;

    if (kmr_qmp_event_parse_io_error(data, disk, sizeof(disk), &stopped) == 0) {
        kmr_guest_watch_on_io_error(vm, disk, stopped,
                                    kmr_qmp_event_is_no_space(data));
    }
}

static void on_bad_sector(struct kmr_vm *vm, const char *data)
{
    struct kmr_qmp_bad_sector bad;

    if (kmr_qmp_event_parse_bad_sector(data, &bad) == 0) {
        kmr_guest_watch_on_bad_sector(vm, &bad);
    }
}

static void on_memory_failure(struct kmr_vm *vm, const char *data)
{
    char text[96], action[16];
    bool guest; /* The failed memory is the guest's, and not QEMU's own. */

    if (kmr_qmp_event_parse_memory_failure(data, &guest, action, sizeof(action),
                                           text, sizeof(text)) == 0) {
        kmr_memory_keeper_distrust(vm, "QEMU has reported a memory failure");
        kmr_host_health_on_memory_failure(vm, guest, action, text);
    }
}

static void on_verify(struct kmr_vm *vm, const char *data)
{
    (void)data;
    kmr_online_verify_query(vm);
}

static void on_tray_moved(struct kmr_vm *vm, const char *data)
{
    (void)data;
    kmr_device_change_on_tray_moved(vm);
}

static void on_panicked(struct kmr_vm *vm, const char *data)
{
    (void)data;
    kmr_guest_watch_on_panic(vm);
}

static void on_run_state(struct kmr_vm *vm, const char *data)
{
    (void)data;
    kmr_guest_watch_query(vm);
}

static void on_resume(struct kmr_vm *vm, const char *data)
{
    (void)data;
    kmr_guest_watch_on_resume(vm);
}

static void on_event(const char *name, const char *data, void *user)
{
    static const struct {
        const char *name;
        void (*handle)(struct kmr_vm *vm, const char *data);
    } events[] = {
        { "KEMARI_STATE", on_state },
        { "KEMARI_VERIFY", on_verify },
        { "KEMARI_OVERLOAD", on_overload },
        { "KEMARI_DISKS_IN_SYNC", on_in_sync },
        { "KEMARI_BITMAP_FILE", kmr_bitmap_file_on_event },
        { "KEMARI_MEMORY_COMPARED", kmr_memory_keeper_on_compared },
        { "KEMARI_BAD_SECTOR", on_bad_sector },
        { "KEMARI_FLASH_WRITTEN", kmr_nvram_watch_on_written },
        { "POWERDOWN", on_powerdown },
        { "SHUTDOWN", on_shutdown },
        { "RESET", on_reset },
        { "BLOCK_IO_ERROR", on_io_error },
        { "DEVICE_TRAY_MOVED", on_tray_moved },
        { "MEMORY_FAILURE", on_memory_failure },
        { "GUEST_PANICKED", on_panicked },
        { "STOP", on_run_state },
        { "RESUME", on_resume },
        { "SUSPEND", on_run_state },
        { "WAKEUP", on_run_state },
    };
    struct kmr_vm *vm = user;

    for (size_t i = 0; i < sizeof(events) / sizeof(events[0]); i++) {
        if (strcmp(events[i].name, name) == 0 &&
            kmr_phase_has_qemu(vm->pair.phase)) {
            events[i].handle(vm, data);
            return;
        }
    }
}

static void on_connected(void *vm)
{
    kmr_engine_driver_on_connected(vm);
    /* This makes the button wait for kemarid. A press may already do so. */
    kmr_off_watch_on_button(vm);
}

const struct kmr_qmp_client_ops kmr_qemu_events_ops = {
    .connected = on_connected,
    .event = on_event,
};
