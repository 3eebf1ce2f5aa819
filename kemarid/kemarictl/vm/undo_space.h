/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_UNDO_SPACE_H
#define KMR_KEMARICTL_VM_UNDO_SPACE_H

/*
 * A check of the free space does not stop others from using it. So an operation
 * allocates what its undo will write to /var/lib/kemari, as the file VM.undo.
 * That file outlasts a command that is killed. The runner deletes it with the
 * operation's record. The functions block.
 */

#include <stdint.h>

#include "kemarictl/util/error.h"

/* Reserves `bytes`, and a margin for small files. Follows error.h. */
kmr_err kmr_ctl_undo_space_reserve(const char *vm, uint64_t bytes);

/* Returns how much a reservation of `bytes` takes, with its margin. */
uint64_t kmr_ctl_undo_space_size(uint64_t bytes);

/* Frees room for a few small files. Returns false if nothing is left. */
bool kmr_ctl_undo_space_spend(const char *vm);

/*
 * Creates the file `path` from the reserved blocks, if there are any. Returns a
 * descriptor for writing, or -errno. Truncate the file when it is written.
 */
int kmr_ctl_undo_space_take(const char *vm, const char *path);

/* Frees all that is left. */
void kmr_ctl_undo_space_free(const char *vm);

#endif
