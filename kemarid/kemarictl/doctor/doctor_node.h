/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_DOCTOR_NODE_H
#define KMR_KEMARICTL_DOCTOR_DOCTOR_NODE_H

/* The part of `kemarictl doctor` that runs on each node. */

#include <jansson.h>

/*
 * Checks this node, which takes some seconds. Returns a new JSON object:
 *
 *   findings              the results (diagnosis.h)
 *   kemari, emulator      the versions of Kemari and of QEMU (or null)
 *   cpu                   libvirt's <cpu> element for the host, or null
 *   memory_kib, free_kib  the total and the available memory
 *   time_s                the node's clock, in seconds since 1970
 */
json_t *kmr_ctl_doctor_node_report(void);

#endif
