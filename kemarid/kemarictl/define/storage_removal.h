/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_STORAGE_REMOVAL_H
#define KMR_KEMARICTL_DEFINE_STORAGE_REMOVAL_H

/* Lists and deletes the files for `kemarictl undefine --remove-all-storage`. */

#include "kemarictl/vm/task.h"

/* This is what a VM has on one host. */
#define KMR_CTL_HOST_STORAGE(X, OPTIONAL)                               \
    X(vm, TEXT)                                                         \
    X(node, TEXT)                                                       \
    X(files, KEYS)    /* the paths to delete, in this order */          \
    X(existing, KEYS) /* those of them that exist now, and have data */ \
    X(kept, TEXTS)    /* lines about the disks that stay */
KMR_INFO_TYPE(host_storage, KMR_CTL_HOST_STORAGE);

/* Gets a scratch list. Fails if a host is offline, or knows of an obstacle. */
kmr_err kmr_ctl_storage_removal_survey(
    const char **hosts, const char *vm,
    struct kmr_info_host_storage ***ret_list);

/* Deletes the files of such a list. Fails unless all its hosts have done so. */
kmr_err kmr_ctl_storage_removal_delete(struct kmr_info_host_storage **list);

#endif
