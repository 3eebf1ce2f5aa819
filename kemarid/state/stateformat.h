/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STATE_STATEFORMAT_H
#define KMR_STATE_STATEFORMAT_H

/*
 * The text of a state file: lines of key=value. First comes what is agreed and
 * what this node has promised. The last line is a sum of those before it.
 * A `text` to write to has KMR_STATEFILE_MAX bytes, and begins as "".
 */

#include "core/consensus.h"

void kmr_stateformat_begin(char *text, const char *vm,
                           const struct kmr_consensus *agreed);
void kmr_stateformat_add(char *text, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void kmr_stateformat_end(char *text);

/* Returns why the text can't be used; NULL: it can. */
const char *kmr_stateformat_read(const char *text, struct kmr_consensus *agreed,
                                 const char *vm);
/* The key is `prefix` and `what`. False: no such line, or no number. */
bool kmr_stateformat_number(const char *text, const char *prefix,
                            const char *what, uint64_t *ret_number);

#endif
