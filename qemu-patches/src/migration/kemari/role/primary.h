/*
 * Kemari: state changes of the primary
 *
 * migration/kemari.h has the functions for the migration code.  Those below
 * are called with the BQL held, unless noted otherwise.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_PRIMARY_H
#define MIGRATION_KEMARI_PRIMARY_H

#include "io/channel.h"

/**
 * kemari_primary_wait_for_flush:
 *
 * Wait for the initial flush of the shared disks, and send heartbeats
 * meanwhile.  Returns false on an error, or without setting @errp if the
 * stream was closed.  Called in the stream thread, without the BQL.
 */
bool kemari_primary_wait_for_flush(QIOChannel *ioc, Error **errp);

/**
 * kemari_primary_confirm:
 *
 * Enter the state "protected", and release the output that is already
 * committed.
 */
void kemari_primary_confirm(void);

/**
 * kemari_primary_release:
 *
 * Continue without the standby: close the stream, release all output, and
 * resume a guest that was stopped for a handover.
 */
void kemari_primary_release(void);

/**
 * kemari_primary_handover:
 *
 * Start a handover.  The stream thread stops the guest and sends a last
 * checkpoint.
 */
void kemari_primary_handover(void);

#endif
