/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_COMMAND_LOG_H
#define KMR_KEMARICTL_VM_COMMAND_LOG_H

/*
 * Tells the history who has run a command that changes something. Without a
 * kemarid that answers, the command goes on unrecorded. `vm` may be NULL.
 */

#include "kemarictl/util/command.h"

/* This hidden option gives a forwarded command its author. */
#define KMR_CTL_FORWARDED_BY "--forwarded-by"

/* Returns "USER ran on NODE" for this process, as a scratch value. */
const char *kmr_ctl_command_log_author(void);

/* Call this once the checks have passed, with the optional line "Plan: ...". */
void kmr_ctl_command_log_begin(const struct kmr_ctl_args *args, const char *vm,
                               const char *plan);

/*
 * Call this at the end, with NULL after a success. A refusal is recorded only
 * for a backup, whose timer has nobody to read it.
 */
void kmr_ctl_command_log_end(const struct kmr_ctl_args *args, const char *vm,
                             const char *error);

#endif
