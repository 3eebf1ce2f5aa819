/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_VIRT_PRIV_H
#define KMR_HYPERVISOR_VIRT_PRIV_H

/* What virt.c (events) and virt_worker.c (orders) share. */

#include <libvirt/libvirt.h>

#include "hypervisor/virt.h"

/* A connection with keep-alive; NULL: `ret_error` says why. Blocks. */
virConnectPtr kmr_virt_open(char *ret_error, size_t size);

/* The thread's last libvirt error in one line; its code, or 0. */
int kmr_virt_last_error(char *ret_error, size_t size);

#endif
