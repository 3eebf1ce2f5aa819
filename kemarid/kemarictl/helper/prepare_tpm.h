/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_HELPER_PREPARE_TPM_H
#define KMR_KEMARICTL_HELPER_PREPARE_TPM_H

#include <jansson.h>

/*
 * This node task (nodes.h) reads swtpm's file for the request's "uuid". The
 * result has its "digest", or an "error", or neither. If corosync is encrypted,
 * it also has the "state" in base64.
 */
json_t *kmr_ctl_prepare_tpm_node(const char *node, const json_t *request);

#endif
