/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_VIRT_LOOP_H
#define KMR_HYPERVISOR_VIRT_LOOP_H

/*
 * An event loop implementation for libvirt, on a private GLib context.
 * libvirt's default implementation would use GLib's default context, which
 * libstonithd needs (fencewatch.h). Neither library may block the other.
 */

#include <glib.h>

/* Registers the implementation, and returns the context that the caller must
 * run. Call this once, before the first connection to libvirt. */
GMainContext *kmr_virt_loop_new(void);

#endif
