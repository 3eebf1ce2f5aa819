/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_DEFINITION_FILE_H
#define KMR_KEMARICTL_VM_DEFINITION_FILE_H

/*
 * Reads the domain XML that a resource's parameter `config` names. Such a file
 * can run any program as root, and Pacemaker's ACLs do not reliably protect the
 * parameter (SECURITY.md). So only a file that root has written is accepted.
 */

#include <sys/stat.h>

#include "kemarictl/util/error.h"

/* Returns true if users other than root can write the file. */
bool kmr_ctl_definition_file_is_exposed(const struct stat *file);

/*
 * Gets the text, and the ID of its VM or NULL, to g_free(). Either output is
 * optional. The call may block on the file's storage, and fails with -EINVAL.
 */
kmr_err kmr_ctl_definition_file_read(const char *path, char **ret_text,
                                     char **ret_vm);

/*
 * Returns false if a read of the file takes more than 2 s. Ask this before you
 * read the file of another VM, whose storage must not block the caller.
 */
bool kmr_ctl_definition_file_responds(const char *path);

#endif
