/*
 * Kemari: a guest that dirties memory faster than the stream carries it
 *
 * What it dirties since the last checkpoint has to fit into the next one, and
 * a checkpoint has to fit into the staging buffers of both sides.  So somebody
 * looks, every few milliseconds, how much that is by now.  At an eighth of the
 * buffer a checkpoint is due; if the one before is still under way, the vCPUs
 * are held until there is room again:
 *
 *   throttle: the guest may dirty as much as is sent meanwhile, from 1/16 to a
 *       quarter of the buffer; it is held for some 25 ms at a time, at most
 *   wait, unprotected: it runs up to a quarter of the buffer, then it waits
 *
 * At half of it every guest waits; the other half is for what it dirties before
 * somebody looks.  The same goes for the first copy: after some rounds, each
 * may leave three quarters of the one before, at most.
 *
 * The vCPUs never wait for the target of a copy of own disks.  What they dirty
 * meanwhile may need several checkpoints, of which none counts.
 *
 * While a guest dirties little, nobody looks: the dirty log has an alarm.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari.h"
#include "exec/target_page.h"
#include "hw/core/cpu.h"
#include "migration.h"
#include "migration-stats.h"
#include "qapi/error.h"
#include "qapi/qapi-events-kemari.h"
#include "qemu/main-loop.h"
#include "qemu/timer.h"
#include "ram.h"
#include "system/cpus.h"
#include "system/dirty-summary.h"
#include "system/kvm.h"
#include "system/runstate.h"
#include "system/tcg.h"
#include "trace.h"

#define WATCH_US 2000           /* how often it is looked at */
#define WATCH_QUICK_US 1000     /* that often, when it may matter soon */
#define WATCH_COST 50           /* but for one part in so many of the time */
#define SLEPT_US 100            /* vCPUs that ran for less dirtied little */
#define HOLD_US 25000           /* throttle: held for so long at a time */
#define RUN_US 500              /* ... and then runs for so long, */
#define RUN_PART 256            /* or for one part in so many of what is left */
#define WINDOW_US 1000000       /* the percentage is of the last so long */
#define OVERLOAD_PERCENT 5      /* what is said to be one */

/* Rounds of the first copy that are let alone */
#define FREE_ROUNDS 3

/* Protected by BQL.  During the first copy, @left is the migration thread's. */
static struct {
    QEMUTimer *timer;
    QEMUBH *alarm;              /* ends a sleep: kemari_may_sleep() */
    bool on;
    KemariPhase phase;
    const KemariCheckpoint *c;
    bool freezing;              /* the thread pauses the vCPUs, or has */

    bool held;
    int64_t held_since_us;
    uint64_t round;             /* of the first copy */
    int64_t round_pages;        /* that it began with */
    uint64_t left;              /* bytes, at the end of the one before */

    int64_t off_us;             /* since when it is not on */
    int64_t cost_us;            /* of a look */
    int64_t vcpus_us;           /* their CPU time when KVM was asked last */
    int64_t looked_us;
    int64_t window_us;          /* when it began */
    int64_t held_us;            /* in this window */
} watch;

uint64_t kemari_staging_pages(void)
{
    return qatomic_read_u64(&kemari.staging) / qemu_target_page_size();
}

static void kemari_note_begin(int64_t since)
{
    watch.held = true;
    watch.held_since_us = since;
}

/* What the vCPUs did by themselves */
static void kemari_note_spent(void)
{
    int64_t since = vcpus_dirty_budget_spent();

    if (since && !watch.held) {
        kemari_note_begin(since);
    }
}

/* The vCPUs run, or are about to. */
static void kemari_note_end(int64_t now)
{
    if (watch.held) {
        watch.held = false;
        watch.held_us += now - MAX(watch.looked_us, watch.held_since_us);
        watch.looked_us = now;
        kemari_add_sample(&kemari.pauses, now - watch.held_since_us);
    }
}

static void kemari_let_go(int64_t now)
{
    kemari_note_end(now);
    release_all_vcpus();
}

static void kemari_set_overloaded(bool overloaded)
{
    g_autofree char *instance = qemu_uuid_unparse_strdup(&kemari.instance);

    if (kemari.overloaded != overloaded) {
        kemari.overloaded = overloaded;
        qapi_event_send_kemari_overload(overloaded, kemari.overload,
                                        kemari.throttle, instance,
                                        kemari.generation,
                                        stat64_get(&kemari.checkpoint));
    }
}

static void kemari_account(int64_t now)
{
    if (watch.held) {
        watch.held_us += now - MAX(watch.looked_us, watch.held_since_us);
    }
    watch.looked_us = now;
    if (now - watch.window_us >= WINDOW_US) {
        int64_t held = watch.held_us * 100;

        kemari.throttle = MIN(held / (now - watch.window_us), 100);
        watch.window_us = now;
        watch.held_us = 0;
        if (kemari.throttle >= OVERLOAD_PERCENT) {
            kemari_set_overloaded(true);
        } else if (held == 0) {
            kemari_set_overloaded(false);
        }
    }
}

/* How many pages more the guest may dirty; 0 or less: it is to be held. */
typedef struct KemariRoom {
    int64_t left;
    int64_t hard;               /* not even for a moment, if it is held */
} KemariRoom;

static KemariRoom kemari_room_copying(int64_t dirty)
{
    uint64_t round = stat64_get(&mig_stats.dirty_sync_count);
    int64_t pending = ram_checkpoint_pending();
    int64_t staging = kemari_staging_pages(), sent;
    KemariRoom room = { INT64_MAX, INT64_MAX };

    if (round != watch.round) {
        watch.round = round;
        watch.round_pages = pending;
    }
    if (round <= FREE_ROUNDS ||
        kemari.overload == KEMARI_OVERLOAD_POLICY_UNPROTECTED) {
        return room;
    }
    sent = MAX(watch.round_pages - pending, 0);
    if (kemari.overload == KEMARI_OVERLOAD_POLICY_THROTTLE) {
        room.left = staging / 32 + sent / 2;
        room.hard = MAX(staging / 8, sent - sent / 4);
    } else {
        room.left = room.hard = staging / 16;
    }
    room.left -= dirty;
    room.hard -= dirty;
    return room;
}

/* Pages of the checkpoint that have arrived, by their average size */
static int64_t kemari_arrived(void)
{
    int64_t n = qatomic_read(&watch.c->n_sent);
    int64_t bytes = qatomic_read_u64(&watch.c->bytes);
    int64_t queued = kemari.ioc ? kemari_channel_queued(kemari.ioc) : 0;

    return queued >= bytes ? 0 : n - n * queued / bytes;
}

static KemariRoom kemari_room_checkpoint(int64_t dirty)
{
    bool throttle = kemari.overload == KEMARI_OVERLOAD_POLICY_THROTTLE;
    int64_t staging = kemari_staging_pages(), quarter = staging / 4;
    int64_t used = dirty + ram_checkpoint_pending();
    KemariRoom room;

    switch (watch.phase) {
    case KEMARI_PHASE_TAKING:
        used += qatomic_read(&watch.c->n_pages);
        room.hard = staging / 2 - used;
        /* what is left for the freeze */
        room.left = MIN(room.hard, MIN(KEMARI_FREEZE_PAGES, staging / 16) -
                                   dirty);
        return room;
    case KEMARI_PHASE_DISK_COPY:
        room.left = room.hard = INT64_MAX;
        return room;
    case KEMARI_PHASE_SENDING:
        used = dirty; /* without what a partial checkpoint has left */
        if (!throttle) {
            room.left = room.hard = quarter - used;
            return room;
        }
        if (watch.c->n_pages) {
            quarter = staging / 16 + (quarter - staging / 16) *
                      kemari_arrived() / watch.c->n_pages;
        }
        room.left = quarter - used;
        room.hard = staging / 2 - used;
        return room;
    default:
        room.left = quarter - used;
        room.hard = staging / 2 - used;
        return room;
    }
}

/* What looking may be too late for, the vCPUs see to where they can. */
static void kemari_grant(int64_t pages)
{
    vcpus_set_dirty_budget(pages == INT64_MAX ? INT_MAX :
                           MAX(0, MIN(pages, INT_MAX - 1)));
}

static KemariRoom kemari_room(int64_t dirty)
{
    return watch.phase == KEMARI_PHASE_COPYING ? kemari_room_copying(dirty) :
                                                 kemari_room_checkpoint(dirty);
}

/*
 * KVM's log is dear to read, and the more so the larger the guest is.  Nothing
 * comes into it while the vCPUs sleep.  They do that in the kernel, so only the
 * CPU time of their threads tells.
 */
static bool kemari_kvm_has_news(void)
{
    int64_t us = 0;
    CPUState *cpu;

    CPU_FOREACH(cpu) {
        struct timespec time;
        clockid_t clock;

        if (pthread_getcpuclockid(cpu->thread->thread, &clock) ||
            clock_gettime(clock, &time)) {
            return true;
        }
        us += time.tv_sec * G_USEC_PER_SEC + time.tv_nsec / SCALE_US;
    }
    if (us >= watch.vcpus_us && us < watch.vcpus_us + SLEPT_US) {
        return false;
    }
    watch.vcpus_us = us;
    return true;
}

/*
 * Whether QEMU hears in time of what the vCPUs dirty.  KVM tells it only when a
 * dirty ring is full, and then the other rings may be nearly full, too.
 */
static bool kemari_hears_vcpus(void)
{
    uint64_t unheard = 0;
    CPUState *cpu;

    if (!kvm_enabled() || !kvm_dirty_ring_enabled()) {
        return tcg_enabled();
    }
    CPU_FOREACH(cpu) {
        unheard += kvm_dirty_ring_size();
    }
    return unheard <= kemari_staging_pages() / 4;
}

static int kemari_alarm_pages(void)
{
    return kemari_staging_pages() / 64;
}

/*
 * Nobody has to look at a guest that dirties little.  The alarm rings long
 * before the vCPUs have spent their budget.  It must have been set before this
 * look: else it would miss what was dirtied since.
 */
static bool kemari_may_sleep(uint64_t dirty, KemariRoom room)
{
    int little = kemari_alarm_pages();

    if (watch.phase == KEMARI_PHASE_COPYING || watch.freezing || watch.held ||
        watch.held_us || kemari.overloaded || room.left < 2 * little ||
        dirty + little >= kemari_staging_pages() / 8 || !kemari_hears_vcpus()) {
        dirty_memory_set_alarm(0, watch.alarm);
        return false;
    }
    if (dirty_memory_has_alarm()) {
        return true;
    }
    dirty_memory_set_alarm(little, watch.alarm);
    return false;
}

static void kemari_watch(void *opaque)
{
    int64_t now = g_get_monotonic_time(), next = WATCH_US;
    uint64_t dirty;
    KemariRoom room;
    bool sync;

    if (!watch.on) {
        /* one that was about to stop by itself */
        if (vcpus_dirty_budget_spent()) {
            release_all_vcpus();
        }
        if (now < watch.off_us + WINDOW_US) {
            timer_mod_ns(watch.timer, qemu_clock_get_ns(QEMU_CLOCK_REALTIME) +
                         WATCH_US * SCALE_US);
        }
        return;
    }
    sync = !kvm_enabled() || kemari_kvm_has_news();
    dirty = ram_checkpoint_dirty(sync);
    if (!watch.on) {
        return; /* KVM may let the BQL go while it reads its log */
    }
    if (sync) {
        /* that this thread had to wait for a CPU now and then is not meant */
        watch.cost_us = MIN(watch.cost_us + watch.cost_us / 8 + 1,
                            g_get_monotonic_time() - now);
    }
    now = g_get_monotonic_time();
    kemari_note_spent();
    kemari_account(now);

    room = kemari_room(dirty);
    if (watch.freezing) {
        next = WATCH_QUICK_US;
    } else if (!runstate_is_running()) {
        kemari_note_end(now);
    } else if (room.left > 0) {
        kemari_grant(room.left);
        if (watch.held) {
            kemari_let_go(now);
        }
    } else if (!watch.held) {
        trace_kemari_hold(watch.phase, dirty, room.hard);
        kemari_note_begin(now);
        hold_all_vcpus();
    } else if (room.hard > 0 && now - watch.held_since_us >= HOLD_US) {
        kemari_grant(DIV_ROUND_UP(room.hard, RUN_PART));
        kemari_let_go(now);
        next = RUN_US;
    } else {
        hold_all_vcpus(); /* a monitor command may have resumed them */
    }
    /* Only a checkpoint reports lost memory, and the next may be far off. */
    if (watch.phase != KEMARI_PHASE_COPYING &&
        (dirty >= kemari_staging_pages() / 8 || kvm_hwpoisoned_mem())) {
        kemari_kick(KEMARI_REASON_MEMORY);
    }
    if (kemari_may_sleep(dirty, room)) {
        next = WINDOW_US;
    } else if (watch.held || room.left < kemari_staging_pages() / 8) {
        next = MIN(next, WATCH_QUICK_US);
    }
    if (sync) {
        next = MAX(next, watch.cost_us * WATCH_COST);
    }
    timer_mod_ns(watch.timer,
                 qemu_clock_get_ns(QEMU_CLOCK_REALTIME) + next * SCALE_US);
}

/* By way of the timer: a bottom half may run in the middle of a drain. */
static void kemari_wake(void *opaque)
{
    timer_mod_ns(watch.timer, 0);
}

/* The state of the protection changed. */
void kemari_overload_state(void)
{
    bool on = kemari.role == KEMARI_ROLE_PRIMARY &&
              (kemari.state == KEMARI_STATE_SYNCING ||
               kemari.state == KEMARI_STATE_IN_SYNC ||
               kemari.state == KEMARI_STATE_PROTECTED ||
               kemari.state == KEMARI_STATE_HANDING_OVER);

    if (on && !watch.on) {
        if (!watch.timer) {
            watch.timer = timer_new_ns(QEMU_CLOCK_REALTIME, kemari_watch, NULL);
            watch.alarm = qemu_bh_new(kemari_wake, NULL);
        }
        watch.phase = KEMARI_PHASE_COPYING;
        watch.freezing = false;
        watch.round = 0;
        watch.left = UINT64_MAX;
        watch.looked_us = watch.window_us = g_get_monotonic_time();
        watch.held_us = 0;
        timer_mod_ns(watch.timer, qemu_clock_get_ns(QEMU_CLOCK_REALTIME) +
                     WATCH_US * SCALE_US);
    } else if (!on && watch.on) {
        watch.off_us = g_get_monotonic_time();
        vcpus_set_dirty_budget(INT_MAX);
        kemari_let_go(watch.off_us);
        kemari.throttle = 0;
        kemari_set_overloaded(false);
    }
    watch.on = on;
}

/* The thread goes on to something else. */
void kemari_overload_phase(KemariPhase phase, const KemariCheckpoint *c)
{
    watch.phase = phase;
    watch.freezing = phase == KEMARI_PHASE_TAKING;
    watch.c = c;
}

/* The vCPUs are paused for a checkpoint, the log was read, and they go on. */
void kemari_overload_frozen(void)
{
    watch.freezing = false;
    kemari_note_spent();
    kemari_note_end(g_get_monotonic_time());
    if (watch.on) {
        kemari_grant(kemari_room(0).left);
    }
    /* The log is empty again.  So many small checkpoints wake nobody. */
    if (watch.phase == KEMARI_PHASE_SENDING && dirty_memory_has_alarm()) {
        dirty_memory_set_alarm(kemari_alarm_pages(), watch.alarm);
    }
}

/*
 * How many bytes may be left when the first copy is to end, of @usual.  Of an
 * estimate: it costs little to know exactly, and the guest has to be as much
 * below that as it dirties meanwhile.
 */
uint64_t kemari_overload_threshold(uint64_t usual, bool exact)
{
    if (exact) {
        /* a round of the copy begins */
        BQL_LOCK_GUARD();
        kemari_note_spent();
        if (watch.on && watch.phase == KEMARI_PHASE_COPYING) {
            kemari_grant(kemari_room_copying(0).left);
        }
    }
    if (stat64_get(&mig_stats.dirty_sync_count) <= FREE_ROUNDS) {
        return MIN(usual, kemari.staging / 8);
    }
    return exact ? kemari.staging / 16 * 3 : kemari.staging / 32;
}

/*
 * A guest that may not be slowed down, and that the copy does not catch up
 * with: at the end of each round, with the bytes that are left.
 */
bool kemari_overload_give_up(uint64_t left, Error **errp)
{
    uint64_t before = watch.left;

    watch.left = left;
    if (kemari.overload != KEMARI_OVERLOAD_POLICY_UNPROTECTED ||
        stat64_get(&mig_stats.dirty_sync_count) <= FREE_ROUNDS ||
        left < before - before / 4) {
        return false;
    }
    error_setg(errp, "overload: the guest dirties memory faster than it is "
               "copied");
    return true;
}
