/*
 * Kemari: a checkpoint in memory
 *
 * The primary fills the batches in a capture.  The standby receives into its
 * own, so that an incomplete checkpoint never reaches guest RAM.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qapi/error.h"
#include "checkpoint.h"

void kemari_changes_init(KemariChanges *changes)
{
    *changes = (KemariChanges) {};
    QSIMPLEQ_INIT(&changes->batches);
}

void kemari_changes_clear(KemariChanges *changes)
{
    KemariBatch *batch, *later;

    QSIMPLEQ_FOREACH_SAFE(batch, &changes->batches, next, later) {
        kemari_batch_free(batch);
    }
    kemari_changes_init(changes);
}

void kemari_changes_move(KemariChanges *to, KemariChanges *from)
{
    KemariBatch *last = QSIMPLEQ_LAST(&from->batches, KemariBatch, next);

    if (last && !last->len) {
        QSIMPLEQ_REMOVE(&from->batches, last, KemariBatch, next);
        kemari_batch_free(last);
        from->n_batches--;
    }
    QSIMPLEQ_CONCAT(&to->batches, &from->batches);
    to->n_batches += from->n_batches;
    to->n_pages += from->n_pages;
    to->bytes += from->bytes;
    to->failed |= from->failed;
    kemari_changes_init(from);
}

bool kemari_changes_check(const KemariChanges *changes, Error **errp)
{
    if (changes->failed) {
        error_setg(errp, "cannot map the memory for a checkpoint");
    }
    return !changes->failed;
}

void kemari_checkpoint_init(KemariCheckpoint *c)
{
    *c = (KemariCheckpoint) {
        .table = g_array_new(false, false, sizeof(uint64_t)),
        .discards = g_array_new(false, false, sizeof(KemariRange)),
    };
    kemari_changes_init(&c->changes);
}

void kemari_checkpoint_clear(KemariCheckpoint *c)
{
    kemari_changes_clear(&c->changes);
    g_array_set_size(c->table, 0);
    g_array_set_size(c->discards, 0);
    c->n_discarded = 0;
}

void kemari_checkpoint_destroy(KemariCheckpoint *c)
{
    kemari_changes_clear(&c->changes);
    g_array_unref(c->table);
    g_array_unref(c->discards);
    g_free(c->device);
}
