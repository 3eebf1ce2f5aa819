/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STATE_STATEFORMAT_H
#define KMR_STATE_STATEFORMAT_H

/*
 * The format of a VM's state file: lines of key=value. The consensus state
 * comes first: the committed ownership record, and this node's promised and
 * accepted ballots. The caller's own lines follow, and then an FNV-1a checksum.
 */

#include "core/consensus.h"
#include "state/statefile.h"

/* Writes the consensus state to `text`, which must be an empty string. */
void kmr_stateformat_begin(char text[KMR_STATEFILE_MAX], const char *vm,
                           const struct kmr_consensus *consensus);

/* Appends formatted lines. Output beyond the buffer is truncated. */
void kmr_stateformat_add(char text[KMR_STATEFILE_MAX], const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Appends the checksum. */
void kmr_stateformat_end(char text[KMR_STATEFILE_MAX]);

/*
 * Verifies `text` and reads the consensus state of `vm`. Returns NULL, or a
 * static message that says why the file is unusable. `consensus` may then be
 * partly overwritten.
 */
const char *kmr_stateformat_read(const char *text,
                                 struct kmr_consensus *consensus,
                                 const char *vm);

/* Reads the decimal value whose key is `prefix` followed by `name`. Returns
 * false if the key is missing or its value is not a number. */
bool kmr_stateformat_number(const char *text, const char *prefix,
                            const char *name, uint64_t *ret_number);

#endif
