/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Measures how long a guest runs without a standby. See unprotected.h. */
#include "core/unprotected.h"

#include "core/pair.h"

static bool has_one_qemu(const struct kmr_record *record)
{
    if (record->mode == KMR_MODE_PAIRED) {
        return record->owner.dead != record->standby.dead;
    }
    return record->mode == KMR_MODE_DEGRADED && !record->owner.dead;
}

void kmr_unprotected_update(struct kmr_pair *pair, uint64_t now_ms)
{
    struct kmr_unprotected *periods = &pair->unprotected;

    if (!pair->quorate || !has_one_qemu(&pair->consensus.record)) {
        periods->ended_ms = kmr_unprotected_total_ms(pair, now_ms);
        periods->since_ms = 0;
    } else if (periods->since_ms == 0) {
        periods->since_ms = now_ms;
    }
}

uint64_t kmr_unprotected_total_ms(const struct kmr_pair *pair, uint64_t now_ms)
{
    const struct kmr_unprotected *periods = &pair->unprotected;

    return periods->ended_ms +
           (periods->since_ms != 0 ? now_ms - periods->since_ms : 0);
}
