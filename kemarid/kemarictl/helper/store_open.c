/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the stamps of a replica to which a QEMU may write. */
#include <fcntl.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/clock.h"
#include "kemarictl/disk/image_size.h"
#include "kemarictl/helper/store_steps.h"

/*
 * kemarid refreshes an open replica's metadata periodically. A crashed QEMU may
 * have kept writing for this long after the last refresh.
 */
#define CRASH_GRACE_NS (2 * KMR_METADATA_REFRESH_MS / 1000 * KMR_CTL_NS_PER_S)

/* Returns when init started, in ns since 1970; 0 if that is not known. */
static uint64_t boot_ns(void)
{
    struct kmr_proc init;
    struct timespec up;

    if (kmr_proc_read(1, &init) != 0 ||
        clock_gettime(CLOCK_BOOTTIME, &up) != 0) {
        return 0;
    }
    /* This is now, minus the uptime, plus init's start time in clock ticks. */
    return kmr_wall_us() * 1000 - (uint64_t)up.tv_sec * KMR_CTL_NS_PER_S -
           (uint64_t)up.tv_nsec +
           init.start * (KMR_CTL_NS_PER_S / (uint64_t)sysconf(_SC_CLK_TCK));
}

/* The time is stored in the file's mtime, too, which works on a full disk. */
static void record_alive(struct kmr_ctl_replica_history *history)
{
    history->alive_ns = kmr_wall_us() * 1000;
    utimensat(AT_FDCWD, kmr_ctl_replica_history_path(history->vm), NULL, 0);
}

/*
 * Closes a replica that was left open. Its QEMU cannot have written after the
 * grace period, nor after the host has rebooted.
 */
static void record_crash(struct kmr_ctl_replica_history *history)
{
    const char *path = kmr_ctl_replica_history_path(history->vm);
    uint64_t alive_ns =
        MAX(history->alive_ns, kmr_imagewatch_stat(path).mtime_ns);
    uint64_t until_ns = alive_ns + CRASH_GRACE_NS, booted_ns = boot_ns();

    if (booted_ns > alive_ns) {
        until_ns = MIN(until_ns, booted_ns);
    }
    kmr_ctl_replica_images_mark_crashed(history->images, until_ns);
    history->meta.open = history->meta.in_sync = false;
    history->meta.crashed = true;
}

/* Records the disks in the running QEMU's XML, if the request has that. */
static void follow_live_domain(struct kmr_ctl_store *store)
{
    const struct kmr_ctl_domain *domain = kmr_ctl_domain_try(store->live);
    struct kmr_ctl_image *live = NULL;

    if (!domain) {
        return;
    }
    if (CATCH(&store->problem, kmr_ctl_replica_images_of(domain, &live)) == 0) {
        kmr_ctl_replica_images_follow(&store->history.images, live);
    }
    kmr_ctl_store_reply_text(store, "sizes",
                             kmr_ctl_image_size_measure(store->history.images));
}

/*
 * The writes so far count as QEMU's only if the request names the instance that
 * has opened the replica.
 *
 *   instance  request                       action
 *   the same  close                         take the final stamps
 *   the same  inspect, or keep it open      refresh them, and follow hotplug
 *   any other combination                   record a crash: no exit was seen
 */
void kmr_ctl_store_stamp_open(struct kmr_ctl_store *store)
{
    const struct kmr_store_request *request = &store->request;
    struct kmr_ctl_replica_history *history = &store->history;
    bool same_instance = history->meta.instance == request->instance;

    if (same_instance && request->op == KMR_STORE_CLOSE) {
        record_alive(history);
        kmr_ctl_replica_images_close(history->images);
    } else if (same_instance &&
               (request->op == KMR_STORE_INSPECT || request->meta.open)) {
        record_alive(history);
        kmr_ctl_replica_images_refresh(history->images);
        follow_live_domain(store);
    } else {
        record_crash(history);
        store->replica.meta = history->meta;
    }
}
