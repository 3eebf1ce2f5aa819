/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This file samples the host's memory in a thread. See memory_watch.h. */
#include "daemon/memory_watch.h"

#include <inttypes.h>
#include <stdlib.h>

#include <qb/qblog.h>

#include "common/clock.h"
#include "common/job.h"
#include "common/proc.h"
#include "daemon/memory_keeper.h"
#include "daemon/standby_queue.h"
#include "daemon/status.h"
#include "hypervisor/memory_use.h"

#define SAMPLE_MS 3000u

/* A smaller change of the limit is not logged. */
#define LOGGED_PERCENT 2

struct sampling {
    pid_t holders[KMR_VMS_MAX];
    unsigned count;
    struct kmr_memory_sample sample;
};

struct kmr_memory_watch {
    struct kmr_job *job;
    struct kmr_timer timer;
    uint32_t logged_mib;
};

static void sample(void *data)
{
    struct sampling *sampling = data;

    sampling->sample =
        kmr_memory_use_sample(sampling->holders, sampling->count);
}

static void log_limit(struct kmr_daemon *daemon, uint32_t limit_mib)
{
    struct kmr_memory_watch *watch = daemon->memory_watch;
    const struct kmr_memory_meter *meter = &daemon->memory_meter;
    uint64_t change_mib = llabs((long long)limit_mib - watch->logged_mib);

    if (change_mib * 100 > meter->last.total_mib * LOGGED_PERCENT) {
        qb_log(LOG_INFO,
               "Kemari's VMs may use %" PRIu32 " of %" PRIu64 " MiB; other "
               "guests have %" PRIu64 " MiB, and programs %" PRIu64 " MiB",
               limit_mib, meter->last.total_mib, meter->last.claimed_mib,
               meter->programs_mib);
        watch->logged_mib = limit_mib;
    }
}

static void on_sampled(void *owner, void *)
{
    struct kmr_daemon *daemon = owner;
    const struct sampling *sampling = kmr_job_data(daemon->memory_watch->job);
    struct kmr_memory_meter *meter = &daemon->memory_meter;
    uint32_t before_mib = kmr_memory_meter_limit_mib(meter);

    if (!sampling) {
        return; /* The next sample has begun. */
    }
    kmr_memory_meter_add(meter, &sampling->sample, kmr_now_ms());
    if (daemon->config.vm_memory_mib != 0 || daemon->config.vote_only) {
        return;
    }
    log_limit(daemon, kmr_memory_meter_limit_mib(meter));
    if (kmr_memory_meter_limit_mib(meter) != before_mib) {
        kmr_status_schedule(daemon);
        kmr_standby_queue_schedule(daemon); /* A spare may have to give way. */
    }
}

static void on_timer(void *data)
{
    struct kmr_daemon *daemon = data;
    struct kmr_memory_watch *watch = daemon->memory_watch;
    struct sampling *sampling = kmr_job_data(watch->job);

    kmr_timer_start(&watch->timer, SAMPLE_MS, on_timer, daemon);
    if (!sampling) {
        return;
    }
    sampling->count = 0;
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        pid_t holder = kmr_memory_keeper_holder(daemon->vms[i]);

        if (holder != 0) {
            sampling->holders[sampling->count++] = holder;
        }
    }
    kmr_job_start(watch->job);
}

void kmr_memory_watch_start(struct kmr_daemon *daemon)
{
    static const struct kmr_job_ops ops = { .run = sample, .done = on_sampled };

    /* The first status has a limit already. */
    daemon->memory_meter.last.total_mib =
        (uint64_t)kmr_proc_normal_memory_kib() / 1024;
    daemon->memory_watch = g_new0(struct kmr_memory_watch, 1);
    daemon->memory_watch->job =
        kmr_job_new(&ops, sizeof(struct sampling), daemon);
    on_timer(daemon);
}

void kmr_memory_watch_stop(struct kmr_daemon *daemon)
{
    kmr_timer_stop(&daemon->memory_watch->timer);
    kmr_job_free(daemon->memory_watch->job);
    g_clear_pointer(&daemon->memory_watch, g_free);
}
