/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_BACKUP_H
#define KMR_KEMARICTL_BACKUP_BACKUP_H

/* The command that backs up running VMs. See kemarictl(8). */


#include <stdbool.h>

struct kmr_ctl_backup {
    const char *scratch; /* buffers overwritten data; NULL for the default */
    unsigned chain_max;  /* A chain of so many backups is not continued. */
    bool trust_chain;    /* The chain's checksums are not verified. */
    bool stopped; /* The VM is stopped; otherwise it runs on this node. */
};

/*
 * Adds a backup to `store` (backup_store.h), and gets its name. The caller
 * holds the VM's lock. Returns 0, or else a message and a value that is not 0.
 * Free both texts with g_free().
 */
int kmr_ctl_backup_make(const char *vm, const char *store,
                        const struct kmr_ctl_backup *backup, char **ret_name,
                        char **ret_error);

#endif
