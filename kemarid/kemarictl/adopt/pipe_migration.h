/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_PIPE_MIGRATION_H
#define KMR_KEMARICTL_ADOPT_PIPE_MIGRATION_H

/* Receives a local guest's live migration through a pipe. */

#include "kemarictl/adopt/ram_stream.h"
#include "kemarictl/util/error.h"

/*
 * Migrates the domain `vm` into the RAM and the output of `stream`, and leaves
 * its QEMU paused. With `one_pass`, QEMU sends the memory once before it pauses
 * the guest. A pending SIGINT or SIGTERM cancels the migration.
 */
kmr_err kmr_ctl_pipe_migration_run(const char *vm, bool one_pass,
                                   struct kmr_ctl_ram_stream stream,
                                   const struct kmr_ctl_ram_holder *holder);

#endif
