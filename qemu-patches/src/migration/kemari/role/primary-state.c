/*
 * Kemari: the state of the primary
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/kemari/base/trigger.h"
#include "primary-state.h"

KemariPrimary kemari_primary;

uint64_t kemari_primary_request_commit(void)
{
    kemari_trigger_request(KEMARI_REASON_RUN_STATE);
    return kemari_primary.epoch;
}

bool kemari_primary_has_committed(uint64_t epoch)
{
    return kemari_primary.committed_epoch >= epoch;
}
