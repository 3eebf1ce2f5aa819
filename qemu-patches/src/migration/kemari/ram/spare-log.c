/*
 * Kemari: the spare's change log, on both sides of a pair
 *
 * QEMU's dirty log counts as a part of the log.  It keeps running without a
 * migration, and each migration passes on the pages that it takes from there.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/target_page.h"
#include "migration/migration-stats.h"
#include "migration/misc.h"
#include "migration/ram.h"
#include "qapi/error.h"
#include "qemu/bitmap.h"
#include "qemu/main-loop.h"
#include "system/hostmem.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/trigger.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/disk/disks.h"
#include "migration/kemari/disk/journal-queue.h"
#include "migration/kemari/disk/mismatch.h"
#include "discards.h"
#include "ram-log.h"
#include "spare-log.h"

/* This allows for a change in each MiB of 12 TiB. */
#define MAX_ANNOUNCEMENT (256 * MiB)

static bool round_requested;    /* atomic */

/*
 * The last announcement.  The stream thread owns it, except that a commit reads
 * @seq and @ticket.
 */
static struct {
    uint64_t ticket;
    bool unpacked;              /* It belongs to the checkpoint in capture. */
    aligned_uint64_t seq;       /* the checkpoint that has carried it, or 0 */
    bool has_log;               /* It has given the standby a log. */
    GByteArray *data;
} announcement;

GArray *kemari_spare_log_list_areas(void)
{
    GArray *areas = kemari_disks_list_areas();
    KemariArea area = { .unit = qemu_target_page_size() };
    RAMBlock *rb;

    RCU_READ_LOCK_GUARD();
    RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
        if (object_dynamic_cast(memory_region_owner(rb->mr),
                                TYPE_MEMORY_BACKEND)) {
            area.owner = rb;
            area.size = rb->used_length;
            g_array_append_val(areas, area);
        }
        area.index++;
    }
    return areas;
}

static void select_pages(const KemariArea *area, const unsigned long *due,
                         unsigned long *recent, const void *opaque)
{
    ram_precopy_select_pages(area->owner, due);
    kemari_discards_suspect(area->owner, due);
}

static void add_precopy_pages(const KemariArea *area, const unsigned long *due,
                              unsigned long *recent, const void *opaque)
{
    RAMBlock *rb = area->owner;

    if (rb->bmap) {
        bitmap_or(recent, recent, rb->bmap, area->size / area->unit);
    }
}

/* Runs before the first page of any outgoing migration. */
static void begin_migration(void)
{
    g_autoptr(GArray) areas = kemari_spare_log_list_areas();

    kemari_change_log_check_areas(&kemari_spare_log, areas);
    kemari_change_log_pause(&kemari_spare_log);
    announcement.unpacked = announcement.has_log = false;
    announcement.seq = 0;
    if (kemari_state->state == KEMARI_STATE_SYNCING &&
        kemari_state->postcopy == KEMARI_POSTCOPY_NONE &&
        kemari_change_log_is_for(&kemari_spare_log, &kemari_settings->peer)) {
        kemari_change_log_merge(&kemari_spare_log);
        kemari_change_log_visit_ram(&kemari_spare_log, select_pages, NULL);
    }
    /* Any other standby needs the log. */
    qatomic_set(&round_requested, true);
}

static int precopy_changed(NotifierWithReturn *n, void *opaque, Error **errp)
{
    const PrecopyNotifyData *data = opaque;

    if (data->reason == PRECOPY_NOTIFY_BEFORE_BITMAP_SYNC &&
        !stat64_get(&mig_stats.dirty_sync_count)) {
        begin_migration();
    } else if (data->reason == PRECOPY_NOTIFY_AFTER_BITMAP_SYNC) {
        kemari_change_log_visit_ram(&kemari_spare_log, add_precopy_pages, NULL);
    }
    return 0;
}

/* Returns why a log cannot describe the disks of both sides, or NULL. */
static const char *find_obstacle(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        if (kemari_disks.disk[i]->flush_failed) {
            return KEMARI_FLUSH_FAILED;
        }
        if (kemari_disks.disk[i]->n_failed_writes > KEMARI_MAX_FAILED_WRITES) {
            return "too many writes to the primary's disk have failed";
        }
    }
    return kemari_mismatch_exists() ? "the replicas have mismatches" : NULL;
}

bool kemari_spare_log_start(const QemuUUID *spare, Error **errp)
{
    static NotifierWithReturn notifier;
    g_autoptr(GArray) areas = kemari_spare_log_list_areas();
    const char *obstacle = find_obstacle();

    if (obstacle) {
        error_setg(errp, "a spare is not possible: %s", obstacle);
        return false;
    }
    if (kemari_change_log_is_for(&kemari_spare_log, spare)) {
        return true;
    }
    if (!kemari_ram_log_pin(errp)) {
        return false;
    }
    if (!notifier.notify) {
        notifier.notify = precopy_changed;
        precopy_add_notifier(&notifier);
    }
    kemari_change_log_start(&kemari_spare_log, spare, areas, true);
    return true;
}

void kemari_spare_log_stop(const char *why)
{
    /* A resync holds this lock while it plans from the log. */
    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        kemari_change_log_stop(&kemari_spare_log, why);
    }
    kemari_ram_log_unpin();
}

static void add_all_pages(const KemariArea *area, const unsigned long *due,
                          unsigned long *recent, const void *opaque)
{
    bitmap_set(recent, 0, area->size / area->unit);
}

void kemari_spare_log_add_all_ram(void)
{
    kemari_change_log_visit_ram(&kemari_spare_log, add_all_pages, NULL);
}

void kemari_spare_log_request_round(void)
{
    qatomic_set(&round_requested, true);
    kemari_trigger_request(KEMARI_REASON_INTERVAL);
}

/*
 * The last round must end before the capture.  Otherwise it could clear a page
 * whose content is newer than the checkpoint.
 */
void kemari_spare_log_before_capture(void)
{
    if ((kemari_state->state == KEMARI_STATE_PROTECTED ||
         kemari_state->state == KEMARI_STATE_HANDING_OVER) &&
        qatomic_xchg(&round_requested, false)) {
        const char *obstacle = find_obstacle();

        if (obstacle) {
            kemari_change_log_stop(&kemari_spare_log, obstacle);
        }
        announcement.ticket = kemari_change_log_pause(&kemari_spare_log);
        announcement.unpacked = true;
        announcement.seq = 0;
    }
}

static void add_synced_pages(const KemariArea *area, const unsigned long *due,
                             unsigned long *recent, const void *opaque)
{
    ram_checkpoint_merge_synced(area->owner, recent);
}

void kemari_spare_log_synced(void)
{
    kemari_change_log_visit_ram(&kemari_spare_log, add_synced_pages, NULL);
}

void kemari_spare_log_acknowledged(uint64_t seq)
{
    if (kemari_state->state != KEMARI_STATE_SYNCING &&
        kemari_change_log_is_for(&kemari_spare_log, &kemari_settings->peer)) {
        kemari_spare_log_stop(NULL);
    } else if (seq == qatomic_read_u64(&announcement.seq)) {
        kemari_change_log_open(&kemari_spare_log, announcement.ticket);
    }
}

/* The spare may have got parts of these writes, which the standby lacks. */
static void add_incomplete_writes(KemariDisk *disk)
{
    KemariEntry *e;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    QLIST_FOREACH(e, &disk->writing, next) {
        kemari_change_log_add(&kemari_spare_log, (KemariSpan) {
            disk, e->record.offset, e->record.bytes });
    }
    for (unsigned i = 0;
         i < MIN(disk->n_failed_writes, KEMARI_MAX_FAILED_WRITES); i++) {
        kemari_change_log_add(&kemari_spare_log, disk->failed_writes[i]);
    }
}

static GByteArray *new_announcement(void)
{
    g_clear_pointer(&announcement.data, g_byte_array_unref);
    announcement.data = g_byte_array_new();
    return announcement.data;
}

void kemari_spare_log_pack(KemariCheckpoint *c)
{
    /* The end of the log is announced at once, because it may be wrong. */
    if (!announcement.unpacked &&
        (!announcement.has_log ||
         kemari_change_log_is_for(&kemari_spare_log, NULL))) {
        return;
    }
    announcement.unpacked = false;
    qatomic_set_u64(&announcement.seq, c->seq);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        add_incomplete_writes(kemari_disks.disk[i]);
    }
    kemari_change_log_merge(&kemari_spare_log);

    c->flags |= KEMARI_CKPT_SPARE_LOG;
    kemari_change_log_encode(&kemari_spare_log, new_announcement());
    /* A standby without the log would synchronize the spare in full. */
    if (announcement.data->len > MAX_ANNOUNCEMENT) {
        new_announcement();
    }
    announcement.has_log = announcement.data->len;
}

bool kemari_spare_log_send(QIOChannel *ioc, Error **errp)
{
    const GByteArray *data = announcement.data;
    uint32_t len = cpu_to_be32(data->len);

    return kemari_channel_send(ioc, &len, sizeof(len), errp) &&
           kemari_channel_send(ioc, data->data, data->len, errp);
}

bool kemari_spare_log_recv(QIOChannel *ioc, Error **errp)
{
    GByteArray *data = new_announcement();
    uint32_t len;

    if (!kemari_channel_recv(ioc, &len, sizeof(len), errp)) {
        return false;
    }
    if (be32_to_cpu(len) > MAX_ANNOUNCEMENT) {
        error_setg(errp, "the change log of a checkpoint is too large");
        return false;
    }
    g_byte_array_set_size(data, be32_to_cpu(len));
    return kemari_channel_recv(ioc, data->data, data->len, errp);
}

static void add_checkpoint_pages(const KemariArea *area,
                                 const unsigned long *due,
                                 unsigned long *recent, const void *opaque)
{
    const KemariCheckpoint *c = opaque;

    for (uint32_t i = 0; i < c->table->len; i++) {
        uint64_t page = g_array_index(c->table, uint64_t, i);

        if (KEMARI_PAGE_BLOCK(page) == area->index) {
            set_bit(KEMARI_PAGE_NUMBER(page), recent);
        }
    }
    for (uint32_t i = 0; i < c->discards->len; i++) {
        KemariRange range = g_array_index(c->discards, KemariRange, i);

        if (KEMARI_PAGE_BLOCK(range.id) == area->index) {
            bitmap_set(recent, KEMARI_PAGE_NUMBER(range.id), range.n_pages);
        }
    }
}

void kemari_spare_log_apply(const KemariCheckpoint *c)
{
    const GByteArray *data = announcement.data;
    const QemuUUID *spare;

    if (!(c->flags & KEMARI_CKPT_SPARE_LOG)) {
        kemari_change_log_visit_ram(&kemari_spare_log, add_checkpoint_pages, c);
        return;
    }
    spare = data->len >= sizeof(*spare) ? (QemuUUID *)data->data : NULL;
    /* Only a change of the spare has to wait for the main loop. */
    if (kemari_change_log_is_for(&kemari_spare_log, spare) != (spare != NULL)) {
        BQL_LOCK_GUARD();
        if (!spare || !kemari_spare_log_start(spare, NULL)) {
            kemari_spare_log_stop(NULL);
        }
    }
    kemari_change_log_decode(&kemari_spare_log, data);
}
