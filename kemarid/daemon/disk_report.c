/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file turns the engine's resync counters for replicated disks into text
 * and JSON: for `kemarictl status`, for the event log, and for the node
 * attribute kemari-VM-disks.
 *
 * Each node has its own copy of such disks, a replica. In a resync the engine,
 * Kemari's code in QEMU, copies the differing blocks to the standby's replica.
 * The ownership record (core/ownership_record.h) names the nodes with current
 * data.
 */
#include "daemon/disk_report.h"

#include <inttypes.h>
#include <stdio.h>

#include <glib.h>

#include "core/replica.h"
#include "core/text.h"
#include "daemon/broadcast.h"
#include "daemon/replica_admin.h"

static unsigned percent_of(uint64_t done, uint64_t total)
{
    return done >= total ? 100
                         : (unsigned)(100.0 * (double)done / (double)total);
}

/* Formats a size in MiB, or in GiB from 10 GiB on. Free it with g_free(). */
static char *size_text(uint64_t bytes)
{
    return bytes < 10ull << 30
               ? g_strdup_printf("%.1f MiB", (double)bytes / (1 << 20))
               : g_strdup_printf("%.1f GiB", (double)bytes / (1 << 30));
}

/* Returns a sentence about the disk. Free it with g_free(). */
static char *describe(const struct kmr_disk_status *disk)
{
    g_autofree char *total = size_text(disk->total);
    g_autofree char *copied = size_text(disk->copied);
    g_autofree char *dirty = size_text(disk->dirty);
    char left[48] = "";

    if (disk->state == KMR_DISK_STALE) {
        return g_strdup_printf(
            "%s has no second replica in sync; up to %s differ", disk->name,
            dirty);
    }
    if (disk->state == KMR_DISK_IN_SYNC && disk->unreadable) {
        return g_strdup_printf("%s is in sync, except for %" PRIu64
                               " bytes that are UNREADABLE",
                               disk->name, disk->unreadable);
    }
    if (disk->state == KMR_DISK_IN_SYNC) {
        return g_strdup_printf("%s is in sync (%s compared, %s copied)",
                               disk->name, total, copied);
    }
    if (disk->left_ms) {
        snprintf(left, sizeof(left), ", about %.0f s left",
                 (double)disk->left_ms / 1000 + 0.5);
    }
    return g_strdup_printf("%s is resynchronizing: %u %% of %s compared, "
                           "%s sent%s",
                           disk->name, percent_of(disk->done, disk->total),
                           total, copied, left);
}

struct kmr_info_replicated_disks kmr_disk_report_info(
    GPtrArray *pool, const struct kmr_vm *vm,
    const struct kmr_pair_status *status)
{
    const struct kmr_record *record = &status->record;
    /* Before the first boot, only the resource's parameters have the mode. */
    struct kmr_info_replicated_disks all = {
        .present = record->replicated || vm->pair.disks.replicated,
    };

    if (!all.present) {
        return all;
    }
    /* The nodes of the owner and of its standby have the current replicas. */
    if (record->replicated) {
        KMR_INFO_APPEND(pool, all.current, record->owner.node);
    }
    if (record->replicated && record->standby.node[0]) {
        KMR_INFO_APPEND(pool, all.current, record->standby.node);
    }
    for (unsigned i = 0; i < status->disks.count; i++) {
        const struct kmr_disk_status *disk = &status->disks.list[i];
        struct kmr_info_disk info = {
            .name = disk->name,
            .state = kmr_disk_state_text(disk->state),
            .total = disk->total,
            .done = disk->done,
            .copied = disk->copied,
            .dirty = disk->dirty,
            .left_ms = disk->left_ms,
            .unreadable = disk->unreadable,
            .text = kmr_info_keep(pool, describe(disk)),
        };

        KMR_INFO_APPEND_COPY(pool, all.disks, info);
    }
    kmr_replica_admin_info(pool, vm, &all);
    return all;
}

/* Rounds up to minutes, with one significant digit: 1 to 9, 10, 20, ... */
static uint64_t rough_minutes(uint64_t ms)
{
    uint64_t minutes = ms / 60000 + 1, unit = 1;

    while (minutes > 10 * unit) {
        unit *= 10;
    }
    return (minutes + unit - 1) / unit * unit;
}

/* The numbers are rounded, because each change is a write to the CIB. */
void kmr_disk_report_attribute(const struct kmr_vm *vm,
                               const struct kmr_status_view *view,
                               char *ret_text, size_t size)
{
    const struct kmr_pair *pair = &vm->pair;
    const struct kmr_record *record = &pair->consensus.record;
    /* `best` is the owner's status, else the standby's, else this node's. */
    const struct kmr_disk_list *disks = &view->best->disks;
    g_autoptr(GString) text = NULL;
    uint64_t left_ms = 0, total = 0, done = 0, copied = 0;

    /*
     * The first case that applies describes the local replica:
     * 1. A restore, or another process than the VM's QEMU, has written to it.
     * 2. It is current, and no image is emptied, changed or missing. It is
     *    "in-sync" if a second replica is current, and otherwise "newest".
     * 3. It is "stale", because no standby on this node is updating it.
     * 4. It is "resyncing". The total progress follows, in steps of 10 %.
     */
    if (pair->disks.replica.change == KMR_REPLICA_HALF_RESTORED) {
        kmr_text_set(ret_text, size, "stale, inconsistent");
        return;
    }
    if (pair->disks.replica.images == KMR_IMAGES_CHANGED ||
        pair->disks.replica.meta.tainted) {
        kmr_text_set(ret_text, size, kmr_images_text(KMR_IMAGES_CHANGED));
        return;
    }
    if (kmr_record_is_current(record, pair->node) &&
        pair->disks.replica.images < KMR_IMAGES_EMPTIED) {
        kmr_text_set(ret_text, size,
                     record->standby.node[0] ? "in-sync" : "newest");
        return;
    }
    if (!kmr_pair_hosts_standby(pair)) {
        kmr_text_set(ret_text, size,
                     pair->disks.inconsistent ? "stale, inconsistent"
                                              : "stale");
        return;
    }
    text = g_string_new("resyncing");
    for (unsigned i = 0; i < disks->count; i++) {
        const struct kmr_disk_status *disk = &disks->list[i];

        if (disk->state != KMR_DISK_RESYNCING) {
            continue; /* Its counters are those of an earlier resync. */
        }
        total += disk->total;
        done += disk->done;
        left_ms = MAX(left_ms, disk->left_ms);
        copied += disk->copied;
    }
    if (total) {
        g_autofree char *all = size_text(total);

        g_string_append_printf(text, " %u%% of %s",
                               percent_of(done, total) / 10 * 10, all);
    }
    if (copied >= 1 << 20) {
        g_autofree char *sent =
            size_text(UINT64_C(1) << g_bit_nth_msf(copied, -1));

        g_string_append_printf(text, ", at least %s sent", sent);
    }
    if (left_ms) {
        g_string_append_printf(text, ", about %" PRIu64 " min left",
                               rough_minutes(left_ms));
    }
    kmr_text_set(ret_text, size, text->str);
}

bool kmr_disk_report_changes(struct kmr_vm *vm,
                             const struct kmr_disk_list *before,
                             const struct kmr_disk_list *now)
{
    bool changed = false;

    for (unsigned i = 0; i < now->count; i++) {
        const struct kmr_disk_status *disk = &now->list[i];

        if (i >= before->count || before->list[i].state != disk->state) {
            g_autofree char *text = describe(disk);

            kmr_broadcast_event(vm->daemon, vm->pair.vm, "disk",
                                kmr_disk_state_text(disk->state), text);
            changed = true;
        }
        changed |= disk->state == KMR_DISK_RESYNCING;
    }
    return changed;
}
