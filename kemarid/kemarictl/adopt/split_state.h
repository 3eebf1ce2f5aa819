/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_SPLIT_STATE_H
#define KMR_KEMARICTL_ADOPT_SPLIT_STATE_H

/*
 * A split state is a saved state whose file lacks the RAM (ram_stream.h).
 *
 * The transfer's evidence "split" describes the holder of the RAM. It applies
 * only to the file with its "inode", so one rename replaces a split state by a
 * joined one.
 */

#include <stdio.h>

#include "kemarictl/adopt/ram_holder.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/transfer.h"

/* Returns the evidence for `file` and `bytes` of RAM, or NULL and errno. */
json_t *kmr_ctl_split_state_new(FILE *file, uint64_t bytes);

/* Returns the holder that the evidence `split` names. It points into that. */
struct kmr_ctl_ram_holder kmr_ctl_split_state_holder(const json_t *split);

/* Returns true if the saved state is split, and its RAM is gone. */
bool kmr_ctl_split_state_is_lost(const struct kmr_ctl_transfer *transfer);

/* Writes the RAM into the saved state, if that is split. */
kmr_err kmr_ctl_split_state_join(const struct kmr_ctl_transfer *transfer);

#endif
