/*
 * Kemari: comparison of the primary's and the standby's machine
 *
 * Device state may load without an error into a device with other properties,
 * and the guest would notice only after a takeover.  So the primary describes
 * its machine as keys and values when it connects, and the standby compares
 * that description with its own.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_MACHINE_H
#define MIGRATION_KEMARI_MACHINE_H

/* The prefixes of the keys for the CPU, replicated disks and other images */
#define KEMARI_FEATURE "cpu feature "
#define KEMARI_CPU_PROPERTY "cpu property "
#define KEMARI_DISK_SIZE "size of disk "
#define KEMARI_IMAGE "image of "

/**
 * kemari_machine_describe:
 *
 * Returns a new string table of the devices, their properties, the CPU and the
 * replicated disks.  The caller frees it.  Called with the BQL held.
 */
GHashTable *kemari_machine_describe(void);

/**
 * kemari_machine_compare:
 *
 * Compare the primary's description @theirs with this machine.  The error
 * names the first difference.  Called with the BQL held.
 */
bool kemari_machine_compare(GHashTable *theirs, Error **errp);

#endif
