/*
 * Kemari: checks that a machine can be protected
 *
 * A standby can resume a guest only if checkpoints include the state of every
 * device, and if each device's output can be held: delayed until the standby
 * has the checkpoint that produced it.  So protection starts only if all
 * devices are on an allowlist.
 *
 * All functions are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_DEVICES_H
#define MIGRATION_KEMARI_DEVICES_H

/**
 * kemari_devices_set_write_through:
 *
 * Enable or disable a flush after each write to the disks that need it.  This
 * overrides the guest's write cache setting.  The state "none" disables it.
 */
void kemari_devices_set_write_through(bool on);

/**
 * kemari_blk_needs_write_through:
 *
 * Returns true if @blk is a disk on a file or a qcow2 image.  If such a disk
 * is shared, its writes need flushing, and a takeover has to reopen or read
 * it.
 */
bool kemari_blk_needs_write_through(BlockBackend *blk);

/**
 * kemari_blk_can_hold_writes:
 *
 * Returns true if the device of @blk allows the block layer to hold its
 * writes.
 */
bool kemari_blk_can_hold_writes(BlockBackend *blk);

/**
 * kemari_devices_check:
 *
 * Check that the vCPUs, devices, disks and NICs can be protected, with
 * @replicated_disks or shared ones.  The error names the first obstacle.
 */
bool kemari_devices_check(bool replicated_disks, Error **errp);

#endif
