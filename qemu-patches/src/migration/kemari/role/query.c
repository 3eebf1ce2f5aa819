/*
 * Kemari: the command query-kemari
 *
 * KemariInfo in the QAPI schema documents the members.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/kemari.h"
#include "net/filter-kemari.h"
#include "qapi/qapi-commands-kemari.h"
#include "system/block-backend.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/disk/replica.h"
#include "migration/kemari/ram/hot-pages.h"
#include "migration/kemari/ram/overload.h"
#include "feed.h"
#include "postcopy-target.h"
#include "spare.h"

KemariInfo *qmp_query_kemari(Error **errp)
{
    KemariInfo *info = g_new0(KemariInfo, 1);
    BlockBackend *blk;

    kemari_postcopy_target_update();
    info->postcopy = kemari_state->postcopy;
    info->role = kemari_state->role;
    info->state = kemari_state->state;
    info->generation = kemari_state->generation;
    info->sync_channels = MAX(kemari_settings->sync_channels, 1);
    /* x-kemari-prepare assigns the UUIDs of this QEMU and of its peer. */
    if (kemari_settings->prepared) {
        info->instance = qemu_uuid_unparse_strdup(&kemari_settings->instance);
        info->peer = qemu_uuid_unparse_strdup(&kemari_settings->peer);
    }
    info->reason = g_strdup(kemari_state->reason ?: "");
    info->cause = qatomic_read(&kemari_state->cause);
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        info->held_requests += blk_output_commit_held(blk);
    }
    info->throttle = kemari_overload_throttle();
    info->overload = g_new0(KemariOverload, 1);
    info->overload->policy = kemari_settings->overload;
    info->overload->active = kemari_overload_is_active();
    info->overload->staging = qatomic_read_u64(&kemari_settings->staging);
    kemari_stats_query(info);
    info->shadows->exceeded = kemari_hot_pages_exceed_pool();
    if (kemari_state->state == KEMARI_STATE_PROTECTED) {
        kemari_stats_find_bottleneck(info);
    }
    info->held_packets = filter_kemari_held();
    info->dropped_packets = filter_kemari_dropped();
    info->silent_ms = kemari_state->ioc ?
                      kemari_channel_silent_ms(kemari_state->ioc) : 0;
    info->has_silent_ms = info->silent_ms;
    info->compressed = qatomic_read(&kemari_settings->compressed);
    info->has_disks = kemari_settings->replicated_disks;
    info->disks = kemari_replica_query();
    info->spare = kemari_feed_query();
    kemari_spare_query(info->spare);
    return info;
}
