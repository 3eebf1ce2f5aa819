/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_RESTORE_H
#define KMR_KEMARICTL_BACKUP_RESTORE_H

/* The command that boots a VM from a backup. See kemarictl(8). */


/*
 * These are its steps, for a caller that holds the VM's lock. They block, print
 * their progress, and return 0, or else a message to g_free() in `ret_error`
 * and a value that is not 0.
 */
struct kmr_ctl_restore;

/* Checks that the VM's configuration allows a restore of all its disks. */
int kmr_ctl_restore_check(const char *vm, char **ret_error);

/* Checks that the backup `name` in `store` has the VM's UUID and disks. */
int kmr_ctl_restore_match(const char *vm, const char *store, const char *name,
                          char **ret_error);

/*
 * Checks that the backup `name` in `store` is intact, and has exactly the VM's
 * disks. This changes nothing. `vm` must outlive the result.
 */
int kmr_ctl_restore_prepare(const char *vm, const char *store, const char *name,
                            struct kmr_ctl_restore **ret_restore,
                            char **ret_error);

/* Stops the VM, keeps its disks, and replaces them. The VM stays disabled. */
int kmr_ctl_restore_apply(struct kmr_ctl_restore *restore, char **ret_error);

/* Disables the VM, and waits until no QEMU has its disks open. */
int kmr_ctl_restore_stop(const char *vm, char **ret_error);

/* Frees a restore, if any, when its variable goes out of scope. */
void kmr_ctl_restore_cleanup(struct kmr_ctl_restore **variable);
#define KMR_CTL_RESTORE_AUTO __attribute__((cleanup(kmr_ctl_restore_cleanup)))

#endif
