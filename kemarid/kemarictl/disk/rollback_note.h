/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_ROLLBACK_NOTE_H
#define KMR_KEMARICTL_DISK_ROLLBACK_NOTE_H

/*
 * A rollback leaves a note in the replica's history: these images equal the
 * other replica as it was at the last stop, except in these ranges. The next
 * boot gives that to QEMU, whose first resync then compares nothing else.
 * Without a note, it compares all. The functions block.
 */

#include "kemarictl/disk/replica_history.h"

/*
 * Returns the ID under which the other replica is known to equal the present
 * images (kmr_replica_stop_id()), or 0.
 */
uint64_t kmr_ctl_rollback_note_peer(
    const struct kmr_ctl_replica_history *history);

/* Returns the note as a scratch value, or NULL if there can be none. */
json_t *kmr_ctl_rollback_note_new(const struct kmr_ctl_replica_history *history,
                                  const struct kmr_ctl_rollback *rollback);

/* Returns true if the optional `note` describes the stamped images `found`. */
bool kmr_ctl_rollback_note_applies(json_t *note, struct kmr_ctl_image *found);

#endif
