/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_VIRT_LOOP_H
#define KMR_HYPERVISOR_VIRT_LOOP_H

/*
 * Gives libvirt its event loop: a GLib context, which the caller runs.
 * libvirt's own loop would use GLib's default context. The fencer's library
 * needs that one (fencewatch.h), and neither may wait for the other.
 *
 * Call it once, before the first connection.
 */

#include <glib.h>

GMainContext *kmr_virt_loop_new(void);

#endif
