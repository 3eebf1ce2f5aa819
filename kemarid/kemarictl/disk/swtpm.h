/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_SWTPM_H
#define KMR_KEMARICTL_DISK_SWTPM_H

/*
 * Reads and writes the file in which libvirt's swtpm keeps the permanent state
 * of a TPM 2.0 on this node. `uuid` is the domain's, in lower case.
 *
 * The functions follow error.h.
 */

#include <glib.h>

#include "kemarictl/util/error.h"

/* Gets the file's content, or else its spare copy's, or else NULL. */
kmr_err kmr_ctl_swtpm_read(const char *uuid, GBytes **ret_state);

/* Replaces the file durably. swtpm must not be running. */
kmr_err kmr_ctl_swtpm_write(const char *uuid, GBytes *state);

/* Makes a spare copy of the file, if any, which libvirt does not delete. */
kmr_err kmr_ctl_swtpm_make_spare(const char *uuid);

/* Replaces a deleted file by its spare copy, if any. */
kmr_err kmr_ctl_swtpm_recover(const char *uuid);

void kmr_ctl_swtpm_remove_spare(const char *uuid);

/* Marks the file as a cache of the TPM state image of `vm`. */
kmr_err kmr_ctl_swtpm_begin_cache(const char *uuid, const char *vm);

/*
 * Limits that mark to the file's present content, because `vm` has stopped on
 * this node and plain libvirt may run it next. A stop must not fail for this.
 */
void kmr_ctl_swtpm_end_cache(const char *vm);

kmr_err kmr_ctl_swtpm_remove_mark(const char *uuid);

/* Makes a lasting copy of a file that is not a cache, and prints its path. */
kmr_err kmr_ctl_swtpm_keep_original(const char *uuid);

/*
 * Converts a blob of swtpm's CMD_GET_STATEBLOB to the content of the file.
 * Returns NULL if the blob is encrypted, or has an unknown format.
 */
GBytes *kmr_ctl_swtpm_from_blob(const guint8 *blob, size_t len);

#endif
