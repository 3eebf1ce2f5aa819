/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_SPLIT_STATE_H
#define KMR_KEMARICTL_ADOPT_SPLIT_STATE_H

/*
 * A saved state is the file in which a guest passes between plain libvirt and
 * the cluster (transfer.h). It is split if it lacks the RAM (ram_stream.h),
 * which a process holds instead (ram_holder.h). Joining writes the RAM into the
 * file.
 *
 * The object "split" in the transfer's `evidence` has the holder's "path" and
 * "secret", and the "bytes" of RAM. It applies only to the file with its
 * "inode", so one rename replaces a split state by a joined one.
 */

#include <stdio.h>

#include "kemarictl/adopt/ram_holder.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/transfer.h"

/* Returns a new "split" for `file` and `bytes` of RAM, or NULL and errno. */
json_t *kmr_ctl_split_state_new(FILE *file, uint64_t bytes);

/* Returns the holder that `split` names. Its strings belong to `split`. */
struct kmr_ctl_ram_holder kmr_ctl_split_state_holder(const json_t *split);

/* Returns true if the saved state is split, and its RAM is gone. */
bool kmr_ctl_split_state_is_lost(const struct kmr_ctl_transfer *transfer);

/* Writes the RAM into the saved state, if that is split. */
kmr_err kmr_ctl_split_state_join(const struct kmr_ctl_transfer *transfer);

#endif
