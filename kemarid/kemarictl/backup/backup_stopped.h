/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_BACKUP_BACKUP_STOPPED_H
#define KMR_KEMARICTL_BACKUP_BACKUP_STOPPED_H

/* Finds the disks of a stopped VM, for a backup without libvirt's job. */

/*
 * Gets the domain XML of a VM that cannot start meanwhile, with checked backing
 * chains. Fails unless this node has the VM's newest data. Returns 0, or else a
 * message and a value that is not 0. Free both texts with g_free().
 */
int kmr_ctl_backup_stopped_domain(const char *vm, char **ret_xml,
                                  char **ret_error);

#endif
