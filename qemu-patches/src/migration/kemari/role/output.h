/*
 * Kemari: holding and releasing the primary's output
 *
 * An epoch is the output between two checkpoints.  It is committed, and may be
 * released, once the standby has acknowledged the checkpoint that ends it.
 * Writes to replicated disks are instead journaled: executed at once, and
 * recorded for the standby to repeat (journal.h).
 *
 * All functions are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_OUTPUT_H
#define MIGRATION_KEMARI_OUTPUT_H

/**
 * kemari_output_note_released:
 *
 * Record the hold times of all epochs up to @epoch, which are being released.
 */
void kemari_output_note_released(uint64_t epoch);

/**
 * kemari_output_release:
 *
 * Release the writes, packets and device output of all epochs up to @epoch.
 */
void kemari_output_release(uint64_t epoch);

/**
 * kemari_output_only_packets_held:
 *
 * Returns true if no write and no device output is held.
 */
bool kemari_output_only_packets_held(void);

/**
 * kemari_output_release_committed:
 *
 * Release the output of all committed epochs, if the state allows it.  @opaque
 * is unused; the function also serves as a bottom half.
 */
void kemari_output_release_committed(void *opaque);

/**
 * kemari_output_delay_disks:
 *
 * With @delay, hold the writes to shared disks, even if they are committed or
 * there is no standby.
 */
void kemari_output_delay_disks(bool delay);

/**
 * kemari_output_begin_epoch:
 *
 * Start the next epoch.  The guest is frozen and the iothreads are parked.
 */
void kemari_output_begin_epoch(void);

/**
 * kemari_output_start_buffering:
 *
 * Start to hold all output.  The guest is frozen.  Fails if a network backend
 * cannot be filtered.
 */
bool kemari_output_start_buffering(Error **errp);

/**
 * kemari_output_start_journal:
 *
 * Start to journal writes, if the disks are replicated and the journal is not
 * running yet.  The guest is frozen.
 */
void kemari_output_start_journal(void);

/**
 * kemari_output_stop_buffering:
 *
 * Stop buffering and journaling, and release all held output.
 */
void kemari_output_stop_buffering(void);

#endif
