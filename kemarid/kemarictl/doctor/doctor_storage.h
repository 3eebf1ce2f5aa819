/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_DOCTOR_STORAGE_H
#define KMR_KEMARICTL_DOCTOR_DOCTOR_STORAGE_H

#include <jansson.h>

/*
 * Appends a result (diagnosis.h) for each file of a VM that this host lacks,
 * and for each nearly full file system that has images or kemarid's state. The
 * object `digests` gets a digest of each resource's `config` file.
 */
void kmr_ctl_doctor_storage_check(json_t *findings, json_t *digests);

#endif
