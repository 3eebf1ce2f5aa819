/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_REPLICA_HISTORY_H
#define KMR_KEMARICTL_DISK_REPLICA_HISTORY_H

/*
 * The file VM.replica, which has what this node knows about its replica: the
 * metadata (core/replica.h), and the stamps of the images (replica_images.h).
 * It is named after the VM, but belongs to the domain's UUID and its images.
 * The functions block.
 */

#include "common/proc.h"
#include "core/replica.h"
#include "kemarictl/disk/replica_images.h"

/* A restore has begun to overwrite the images, and has not ended. */
struct kmr_ctl_restore_mark {
    struct kmr_proc process; /* Its pid is 0 without a mark. */
    bool whole;              /* The restore gives up the data of all disks. */
    uint64_t stamps; /* the hash of the images after that process, or 0 */
};

/* This is what a restore knows about its writes (rollback_note.h). */
struct kmr_ctl_rollback {
    uint64_t peer; /* names the replica that was equal before; or 0 */
    /* This maps each restored disk to its ranges. NULL means any. */
    GHashTable *written;
};

/* This is a scratch value (scratch.h). */
struct kmr_ctl_replica_history {
    const char *vm;
    bool exists;
    struct kmr_metadata meta;
    struct kmr_ctl_image *images;
    uint64_t alive_ns; /* the last time at which the replica was open */
    struct kmr_ctl_restore_mark restore;
    json_t *rollback;  /* the note of rollback_note.h, or NULL */
    const char *saved; /* private */
};

/* Returns the path of the file, as a scratch value. */
const char *kmr_ctl_replica_history_path(const char *vm);

/*
 * Reads the history. A damaged file counts as absent. The images are then
 * unknown, and are neither booted nor overwritten without confirmation. An I/O
 * error or an unknown version says nothing about the images, and so fails.
 */
kmr_err kmr_ctl_replica_history_read(
    const char *vm, struct kmr_ctl_replica_history *ret_history);

/* Does the same, under a lock that lasts until the end of the scratch scope. */
kmr_err kmr_ctl_replica_history_lock(
    const char *vm, uint32_t timeout_ms,
    struct kmr_ctl_replica_history *ret_history);

/* Writes a locked history durably, unless it is unchanged. */
kmr_err kmr_ctl_replica_history_save(struct kmr_ctl_replica_history *history);

/* Returns the names of all other histories on this node, as a scratch list. */
char **kmr_ctl_replica_history_others(const char *vm);

/*
 * Returns a disk of `history` that may still exist, or NULL. The TPM state
 * image does not count, because kemarid replaces a deleted one.
 */
const struct kmr_ctl_image *kmr_ctl_replica_history_find_disk(
    const struct kmr_ctl_replica_history *history);

/*
 * A new VM may get the name of one whose images were kept. If the locked
 * `history` is of other images than those of `domain`, this gives it a name of
 * its own, under which they find it again. `history` is then empty.
 */
kmr_err kmr_ctl_replica_history_set_aside(
    struct kmr_ctl_replica_history *history,
    const struct kmr_ctl_domain *domain);

/*
 * Looks for the history of `domain` under the other names, unless the locked
 * `history` is already that. Gives it the VM's name, and gets the former one,
 * or else NULL. Fails if a QEMU uses the images under that name.
 */
kmr_err kmr_ctl_replica_history_follow(struct kmr_ctl_replica_history *history,
                                       const struct kmr_ctl_domain *domain,
                                       const char **ret_former);

/* Replaces `history` by what that function would give, but changes no file. */
void kmr_ctl_replica_history_preview(struct kmr_ctl_replica_history *history,
                                     const struct kmr_ctl_domain *domain);

/*
 * Marks the local replica of `vm` before this process overwrites an image. It
 * cannot boot until kmr_ctl_replica_history_end_restore(). With `whole`, all
 * its data is given up, so that a resync may overwrite what an interruption
 * leaves. The first function sets `rollback->peer` for the second.
 */
kmr_err kmr_ctl_replica_history_begin_restore(
    const char *vm, bool whole, struct kmr_ctl_rollback *rollback);
kmr_err kmr_ctl_replica_history_end_restore(
    const char *vm, const struct kmr_ctl_rollback *rollback);

#endif
