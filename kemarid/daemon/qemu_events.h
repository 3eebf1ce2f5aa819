/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_QEMU_EVENTS_H
#define KMR_DAEMON_QEMU_EVENTS_H

/* This module handles the QMP events of a VM's local QEMU. */

#include "hypervisor/qmp_client.h"

/* These are the callbacks for a QMP client whose user data is the VM. */
extern const struct kmr_qmp_client_ops kmr_qemu_events_ops;

#endif
