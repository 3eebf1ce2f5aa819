/*
 * Kemari: blockers for changes of a protected VM's block graph
 *
 * The primary and the standby must keep using matching images.  A snapshot or a
 * mirror job on one side would leave the other with a stale image, so such
 * operations are refused while the VM is protected.
 *
 * migration/kemari.h declares kemari_blockers_remove().  Both functions are
 * called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_BLOCKERS_H
#define MIGRATION_KEMARI_BLOCKERS_H

/*
 * Part of each refusal that a snapshot can get.  It is not an error hint,
 * because QMP drops those.
 */
#define KEMARI_SNAPSHOT_ADVICE \
    "; instead of a snapshot, use: kemarictl backup --label"

/**
 * kemari_blockers_add:
 *
 * Block all operations but backups on the nodes of all disks.  This includes
 * removable media, because the standby would keep the old medium.
 */
void kemari_blockers_add(void);

#endif
