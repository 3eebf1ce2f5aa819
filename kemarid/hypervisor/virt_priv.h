/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_VIRT_PRIV_H
#define KMR_HYPERVISOR_VIRT_PRIV_H

/* Helpers shared by virt.c and virt_worker.c. */

#include <libvirt/libvirt.h>

#include "hypervisor/virt.h"

/* Opens a connection with keep-alive, and may block. Returns NULL and a message
 * in `ret_error` on failure. */
virConnectPtr kmr_virt_open(char *ret_error, size_t size);

/* Gets this thread's last libvirt error as one line. Returns its
 * virErrorNumber, or 0 if there is none. */
int kmr_virt_last_error(char *ret_error, size_t size);

#endif
