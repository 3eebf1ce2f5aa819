/*
 * Kemari: the pages that may differ from those of the last peer
 *
 * The two QEMUs of a pair have had the same RAM at some checkpoint.  If both
 * log all later changes, their RAM differs only in the union of the logs.
 * ram-compare.c then need not read the other pages.  This is the idea of DRBD's
 * bitmap-based resync.
 *
 * A primary logs the pages of each checkpoint that the standby may not have
 * applied, and all that are dirty since.  This also covers whatever the standby
 * has received from it.  So a standby logs only its own writes: those of trial
 * loads, and those of the guest after a takeover.
 *
 * The log consists of QEMU's dirty log, which keeps running without a
 * migration, and of two bitmaps with the pages that migrations have taken from
 * there.  It may always have too many pages.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/target_page.h"
#include "migration/misc.h"
#include "migration/ram.h"
#include "qapi/error.h"
#include "qemu/bitmap.h"
#include "qemu/timer.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "ram-log.h"

/* Clearing a bitmap after each checkpoint would slow a large guest down. */
#define ROTATE_MS 1000

/* Protected by the BQL */
static struct {
    RAMBlock *rb;
    uint64_t n_pages;
    uint32_t keep_ms;
    QEMUTimer *expiry;
    QemuUUID pair;              /* null while there is no log */
    unsigned long *recent, *older;
    uint64_t older_seq;         /* No later checkpoint has a page in @older. */
    int64_t rotated_ms;
    bool pinned;
} ram_log;

const QemuUUID *kemari_ram_log_pair(void)
{
    return qemu_uuid_is_null(&ram_log.pair) ? NULL : &ram_log.pair;
}

void kemari_ram_log_forget(void)
{
    if (kemari_ram_log_pair()) {
        ram_log.pair = (QemuUUID) {};
        if (!ram_log.pinned) {
            memory_global_dirty_log_stop(GLOBAL_DIRTY_KEMARI);
        }
    }
}

/* QEMU's and KVM's logs begin with all pages dirty. */
static void clear_dirty_log(void)
{
    RAMBlock *rb;

    memory_global_dirty_log_sync(false);
    RCU_READ_LOCK_GUARD();
    RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
        memory_region_reset_dirty(rb->mr, 0, rb->used_length,
                                  DIRTY_MEMORY_MIGRATION);
    }
}

bool kemari_ram_log_pin(Error **errp)
{
    if (!ram_log.pinned && !kemari_ram_log_pair()) {
        if (!memory_global_dirty_log_start(GLOBAL_DIRTY_KEMARI, errp)) {
            return false;
        }
        if (kemari_state->role == KEMARI_ROLE_STANDBY) {
            clear_dirty_log();
        }
    }
    ram_log.pinned = true;
    return true;
}

void kemari_ram_log_unpin(void)
{
    if (ram_log.pinned && !kemari_ram_log_pair()) {
        memory_global_dirty_log_stop(GLOBAL_DIRTY_KEMARI);
    }
    ram_log.pinned = false;
}

static bool start(const QemuUUID *pair)
{
    if (!memory_global_dirty_log_start(GLOBAL_DIRTY_KEMARI, NULL)) {
        return false;
    }
    ram_log.pair = *pair;
    bitmap_zero(ram_log.recent, ram_log.n_pages);
    bitmap_zero(ram_log.older, ram_log.n_pages);
    ram_log.older_seq = 0;
    return true;
}

void kemari_ram_log_start_standby(void)
{
    if (ram_log.rb && start(&kemari_settings->instance)) {
        clear_dirty_log();
    }
}

void kemari_ram_log_synced(void)
{
    if (kemari_ram_log_pair()) {
        ram_checkpoint_merge_synced(ram_log.rb, ram_log.recent);
    }
}

void kemari_ram_log_acknowledged(uint64_t seq, unsigned in_flight)
{
    int64_t now_ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME);

    if (!ram_log.rb) {
        return;
    }
    /*
     * The standby applies the first checkpoint before it acknowledges, and
     * others only before it reads the next.  Pending pages belong to a
     * checkpoint whose number is not known yet.
     */
    if (seq == 1) {
        start(&kemari_settings->peer);
    } else if (seq > ram_log.older_seq && !ram_checkpoint_pending() &&
               now_ms >= ram_log.rotated_ms + ROTATE_MS) {
        unsigned long *applied = ram_log.older;

        bitmap_zero(applied, ram_log.n_pages);
        ram_log.older = ram_log.recent;
        ram_log.recent = applied;
        /* A checkpoint in parts may be under way behind those in flight. */
        ram_log.older_seq = seq + in_flight + 1;
        ram_log.rotated_ms = now_ms;
    }
}

static void merge_precopy_pages(unsigned long *pages)
{
    if (ram_log.rb->bmap) {
        bitmap_or(pages, pages, ram_log.rb->bmap, ram_log.n_pages);
    }
}

void kemari_ram_log_merge(unsigned long *pages)
{
    ram_merge_dirty_log(ram_log.rb, pages);
    bitmap_or(pages, pages, ram_log.recent, ram_log.n_pages);
    bitmap_or(pages, pages, ram_log.older, ram_log.n_pages);
    /* Pre-copy drops the BQL between a sync and its notifier. */
    merge_precopy_pages(pages);
}

/* A migration that begins with all pages dirty thus fills the log. */
static int precopy_synced(NotifierWithReturn *n, void *opaque, Error **errp)
{
    const PrecopyNotifyData *data = opaque;

    if (data->reason == PRECOPY_NOTIFY_AFTER_BITMAP_SYNC &&
        kemari_ram_log_pair()) {
        merge_precopy_pages(ram_log.recent);
    }
    return 0;
}

static void expire(void *opaque)
{
    kemari_ram_log_forget();
}

/* The log expires while there is no pair. */
static void state_changed(Notifier *notifier, void *data)
{
    if (kemari_state->state == KEMARI_STATE_NONE) {
        timer_mod(ram_log.expiry,
                  qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + ram_log.keep_ms);
    } else {
        timer_del(ram_log.expiry);
    }
}

void kemari_ram_log_init(RAMBlock *rb, uint32_t keep_ms)
{
    static NotifierWithReturn notifier = { .notify = precopy_synced };
    static Notifier state = { .notify = state_changed };

    ram_log.rb = rb;
    ram_log.n_pages = rb->used_length / qemu_target_page_size();
    ram_log.keep_ms = keep_ms;
    ram_log.expiry = timer_new_ms(QEMU_CLOCK_REALTIME, expire, NULL);
    ram_log.recent = bitmap_new(ram_log.n_pages);
    ram_log.older = bitmap_new(ram_log.n_pages);
    precopy_add_notifier(&notifier);
    kemari_add_state_notifier(&state);
}
