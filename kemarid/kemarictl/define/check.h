/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_CHECK_H
#define KMR_KEMARICTL_DEFINE_CHECK_H

/* `kemarictl check` and `check-files`, which validate a domain XML. */

#include <glib.h>

#include "kemarictl/check/finding.h"
#include "kemarictl/util/command.h"
#include "kemarictl/vm/definition.h"

/* Returns true if --disks=replicated or its alias was given. */
bool kmr_ctl_check_is_replicated(const struct kmr_ctl_args *args);

/*
 * Checks the domain XML at `path` with the settings of kemari.conf. Returns a
 * new list of findings (check/finding.h). The optional `text` is the content of
 * a file that cannot be read again.
 */
GPtrArray *kmr_ctl_check_collect(const char *path, const char *text,
                                 enum kmr_ctl_storage storage);

/* Does the same for a domain XML in memory, but tests no reservation. */
GPtrArray *kmr_ctl_check_collect_text(const char *xml, bool replicated_disks);

/* Prints a finding about the file `path` on one line. */
void kmr_ctl_check_print_finding(const char *path,
                                 const struct kmr_finding *finding);

#endif
