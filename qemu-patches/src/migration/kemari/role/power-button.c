/*
 * Kemari: the power button waits for the cluster manager
 *
 * libvirt reboots a guest by pressing the button, and resetting the guest when
 * it is off.  Only this host knows of that plan, but the guest may finish its
 * shutdown on another.  So the guest sees the button only when the cluster
 * manager has stored the plan.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/kemari-barriers.h"
#include "qapi/qapi-commands-kemari.h"
#include "qemu/timer.h"

/* The button must also work without the cluster manager. */
#define MAX_WAIT_MS 5000

/* The BQL protects these variables. */
static QEMUTimer *expiry;       /* NULL until the cluster manager opts in */
static NotifierList *waiting;   /* the devices of a delayed press, or NULL */

static void pass_press(void *opaque)
{
    NotifierList *devices = g_steal_pointer(&waiting);

    timer_del(expiry);
    if (devices) {
        notifier_list_notify(devices, NULL);
    }
}

void kemari_power_button_press(NotifierList *devices)
{
    if (!expiry) {
        notifier_list_notify(devices, NULL);
    } else if (!waiting) {
        waiting = devices;
        timer_mod(expiry, qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + MAX_WAIT_MS);
    }
}

void qmp_x_kemari_pass_powerdown(Error **errp)
{
    if (!expiry) {
        expiry = timer_new_ms(QEMU_CLOCK_REALTIME, pass_press, NULL);
    }
    pass_press(NULL);
}
