/*
 * Kemari: throttling of a guest that dirties RAM faster than it can be sent
 *
 * The changes must fit into the staging buffer, so a timer polls the number of
 * dirty pages.  A page with a shadow counts only in part, and a hot one not at
 * all (hot-pages.h).  At 1/8 of the buffer, the timer requests a checkpoint.
 * If the previous one is still in flight, the overload policy applies:
 *
 * - throttle: the guest's budget grows from 1/16 to 1/4 of the buffer as the
 *   checkpoint is sent.  Beyond it, the vCPUs are held for 25 ms at a time.
 * - wait, unprotected: the vCPUs run up to 1/4 of the buffer, and then wait.
 *
 * At 1/2 of the buffer, the vCPUs always wait.  The other half is the margin
 * for pages that are dirtied between two polls.  Pre-copy is throttled too:
 * after a few rounds, each may leave at most 3/4 of the previous one.
 *
 * If the pages exceed the buffer nevertheless, they are sent in parts
 * (parts.h), and the vCPUs wait for the last one.
 *
 * The vCPUs never wait for a resync target.  The pages that they dirty
 * meanwhile may be spread over several checkpoints, none of which allows a
 * takeover.  Nor do they wait for a standby that stalls before the join.
 *
 * While the guest dirties little, an alarm in the dirty log replaces polling.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/ramlist.h"
#include "exec/target_page.h"
#include "hw/core/cpu.h"
#include "migration/kemari.h"
#include "migration/migration-stats.h"
#include "migration/migration.h"
#include "migration/ram.h"
#include "migration/trace.h"
#include "qapi/error.h"
#include "qapi/qapi-events-kemari.h"
#include "qemu/main-loop.h"
#include "qemu/timer.h"
#include "system/cpus.h"
#include "system/dirty-summary.h"
#include "system/kvm.h"
#include "system/runstate.h"
#include "system/tcg.h"
#include "migration/kemari/base/group-commit.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/base/trigger.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/checkpoint.h"
#include "hot-pages.h"
#include "overload.h"

#define POLL_US 2000            /* normal polling interval */
#define POLL_QUICK_US 1000      /* polling interval close to the limit */
#define POLL_COST 50            /* Polling takes at most 1/50 of the time. */
#define IDLE_US 100             /* vCPUs with less CPU time count as idle. */
#define HOLD_US 25000           /* Throttled vCPUs are held this long, */
#define RUN_US 500              /* and then run for this long, */
#define RUN_PART 256            /* or for 1/256 of KemariHeadroom.hard. */
#define REST_US 10000           /* see needs_checkpoint() */
#define WINDOW_US 1000000       /* period of the throttle percentage */
#define OVERLOAD_PERCENT 5      /* threshold for KEMARI_OVERLOAD */

/* This many pre-copy rounds are not throttled. */
#define UNTHROTTLED_ROUNDS (qatomic_read(&overload.expedited) ? 0 : 3)

/*
 * The BQL protects all fields but @left, which the migration thread owns in
 * pre-copy.
 */
static struct {
    QEMUTimer *timer;
    QEMUBH *alarm;              /* resumes polling; see may_stop_polling() */
    bool on;
    KemariPhase phase;
    int64_t phase_us;           /* when it began */
    const KemariCheckpoint *c;
    bool freezing;              /* The stream thread controls the vCPUs. */

    bool held;
    int64_t held_since_us;
    uint64_t round;             /* current pre-copy round */
    int64_t round_pages;        /* dirty pages at its start */
    uint64_t left;              /* bytes left after the previous round */

    int64_t off_us;             /* when @on was cleared */
    int64_t cost_us;            /* duration of one poll */
    int64_t vcpus_us;           /* vCPU time at the last read of KVM's log */
    int64_t accounted_us;
    int64_t window_us;          /* start of the current window */
    int64_t held_us;            /* time held in the current window */
    uint32_t throttle;          /* its percentage in the last window */
    bool overloaded;
    bool expedited;             /* see x-kemari-expedite; atomic */
} overload;

static KemariOverloadPolicy precopy_policy(void)
{
    return qatomic_read(&overload.expedited) ? KEMARI_OVERLOAD_POLICY_THROTTLE :
                                               kemari_settings->overload;
}

static uint64_t staging_pages(void)
{
    return qatomic_read_u64(&kemari_settings->staging) /
           qemu_target_page_size();
}

static void note_hold_start(int64_t since)
{
    overload.held = true;
    overload.held_since_us = since;
}

/*
 * Accounts for vCPUs that have stopped themselves at the end of their budget.
 */
static void note_budget_spent(void)
{
    int64_t since = vcpus_dirty_budget_spent();

    if (since && !overload.held) {
        note_hold_start(since);
    }
}

/* Accounts for the end of a hold. */
static void note_hold_end(int64_t now)
{
    if (overload.held) {
        overload.held = false;
        overload.held_us += now -
                            MAX(overload.accounted_us, overload.held_since_us);
        overload.accounted_us = now;
        kemari_stats_add_sample(KEMARI_DURATION_PAUSE,
                                now - overload.held_since_us);
    }
}

static void release_vcpus(int64_t now)
{
    note_hold_end(now);
    release_all_vcpus();
}

static void set_overloaded(bool overloaded)
{
    g_autofree char *instance =
        qemu_uuid_unparse_strdup(&kemari_settings->instance);

    if (overload.overloaded != overloaded) {
        overload.overloaded = overloaded;
        qapi_event_send_kemari_overload(overloaded, kemari_settings->overload,
                                        overload.throttle, instance,
                                        kemari_state->generation,
                                        kemari_stats_last_checkpoint());
    }
}

/* Updates the throttle percentage and the overload flag once per window. */
static void update_statistics(int64_t now)
{
    if (overload.held) {
        overload.held_us += now -
                            MAX(overload.accounted_us, overload.held_since_us);
    }
    overload.accounted_us = now;
    if (now - overload.window_us >= WINDOW_US) {
        int64_t held = overload.held_us * 100;

        overload.throttle = MIN(held / (now - overload.window_us), 100);
        overload.window_us = now;
        overload.held_us = 0;
        if (overload.throttle >= OVERLOAD_PERCENT) {
            set_overloaded(true);
        } else if (held == 0) {
            set_overloaded(false);
        }
    }
}

/* The number of pages that the guest may still dirty */
typedef struct KemariHeadroom {
    int64_t soft;               /* At 0 or less, the vCPUs are held. */
    int64_t hard; /* At 0 or less, they do not even run briefly. */
} KemariHeadroom;

/*
 * Returns the headroom in pre-copy, with @dirty pages dirtied in this round.
 * To make the rounds shrink, "throttle" lets the guest dirty one page for every
 * two that were sent (soft), or three for every four (hard).  The fractions of
 * the staging buffer give it room at the start of a round.  "wait" has a fixed
 * budget per round, and "unprotected" has no limit.
 */
static KemariHeadroom precopy_headroom(int64_t dirty)
{
    uint64_t round = stat64_get(&mig_stats.dirty_sync_count);
    int64_t pending = ram_checkpoint_pending();
    int64_t staging = staging_pages(), sent;
    KemariHeadroom room = { INT64_MAX, INT64_MAX };

    if (round != overload.round) {
        overload.round = round;
        overload.round_pages = pending;
    }
    if (round <= UNTHROTTLED_ROUNDS ||
        precopy_policy() == KEMARI_OVERLOAD_POLICY_UNPROTECTED) {
        return room;
    }
    sent = MAX(overload.round_pages - pending, 0);
    if (precopy_policy() == KEMARI_OVERLOAD_POLICY_THROTTLE) {
        room.soft = staging / 32 + sent / 2;
        room.hard = MAX(staging / 8, sent - sent / 4);
    } else {
        room.soft = room.hard = staging / 16;
    }
    room.soft -= dirty;
    room.hard -= dirty;
    return room;
}

/* Estimates how many batches of the last checkpoint the standby has got. */
static int64_t batches_delivered(void)
{
    int64_t sent = qatomic_read(&overload.c->n_sent);
    int64_t queued = kemari_state->ioc ?
                     kemari_channel_queued(kemari_state->ioc) : 0;

    return MAX(sent - queued / KEMARI_BATCH_SIZE, 0);
}

/*
 * Returns the headroom after pre-copy, with @dirty pages in the dirty log.  The
 * top of this file explains the fractions of the staging buffer.
 */
static KemariHeadroom checkpoint_headroom(int64_t dirty)
{
    bool throttle = kemari_settings->overload ==
                    KEMARI_OVERLOAD_POLICY_THROTTLE;
    int64_t staging = staging_pages(), quarter = staging / 4;
    int64_t used = dirty + ram_checkpoint_pending();
    KemariHeadroom room;

    switch (overload.phase) {
    case KEMARI_PHASE_CAPTURING:
        used += staging - kemari_batch_room() * KEMARI_BATCH_SIZE /
                              qemu_target_page_size();
        room.hard = staging / 2 - used;
        /* Limit the pages that must be scanned while the guest is frozen. */
        room.soft = MIN(room.hard, MIN(KEMARI_FREEZE_PAGES, staging / 16) -
                                   dirty);
        return room;
    case KEMARI_PHASE_PART:
        room.soft = room.hard = 0;
        return room;
    case KEMARI_PHASE_RESYNC:
        room.soft = room.hard = INT64_MAX;
        return room;
    case KEMARI_PHASE_SENDING:
        /* Ignore the pages that a checkpoint during a resync has omitted. */
        used = dirty;
        if (!throttle) {
            room.soft = room.hard = quarter - used;
            return room;
        }
        /*
         * @quarter becomes the soft limit, which grows from 1/16 to 1/4 as the
         * pages are delivered.
         */
        if (overload.c->changes.n_batches) {
            quarter = staging / 16 + (quarter - staging / 16) *
                      batches_delivered() / overload.c->changes.n_batches;
        }
        room.soft = quarter - used;
        room.hard = staging / 2 - used;
        return room;
    default:
        room.soft = quarter - used;
        room.hard = staging / 2 - used;
        return room;
    }
}

/*
 * Makes the vCPUs stop themselves after @pages, where the accelerator supports
 * it.  A poll might come too late.
 */
static void set_budget(int64_t pages)
{
    vcpus_set_dirty_budget(pages == INT64_MAX ? INT_MAX :
                           MAX(0, MIN(pages, INT_MAX - 1)), overload.alarm);
}

static KemariHeadroom headroom(int64_t dirty)
{
    if (kemari_channel_is_stalled()) {
        return (KemariHeadroom) { INT64_MAX, INT64_MAX };
    }
    return overload.phase == KEMARI_PHASE_PRECOPY ? precopy_headroom(dirty) :
                                                 checkpoint_headroom(dirty);
}

/*
 * Returns true if the vCPUs have run since KVM's dirty log was last read.
 * Reading it is expensive for a large guest, and useless while the vCPUs are
 * halted.
 */
static bool vcpus_have_run(void)
{
    int64_t us = kemari_vcpus_time_us();

    if (us < 0) {
        return true;
    }
    if (us >= overload.vcpus_us && us < overload.vcpus_us + IDLE_US) {
        return false;
    }
    overload.vcpus_us = us;
    return true;
}

/*
 * Returns true if QEMU learns of dirty pages early enough without polling.
 * KVM exits only when a dirty ring is full, and the other rings may then be
 * nearly full too.
 */
static bool alarm_is_reliable(void)
{
    uint64_t unreported = 0;
    CPUState *cpu;

    if (!kvm_enabled() || !kvm_dirty_ring_enabled()) {
        return tcg_enabled();
    }
    CPU_FOREACH(cpu) {
        unreported += kvm_dirty_ring_size();
    }
    return unreported <= staging_pages() / 4;
}

static int alarm_pages(void)
{
    return staging_pages() / 64;
}

/*
 * Returns true if the alarm can replace polling.  The alarm fires long before
 * the budget is spent.  It must have been set before this poll, or it would
 * miss the pages dirtied in between.
 *
 * Polling must continue:
 * - in pre-copy, and while a checkpoint is freezing the guest;
 * - if the vCPUs are held, were held in this window, or count as overloaded;
 * - if the alarm would fire too close to the soft limit, or after the 1/8 of
 *   the buffer at which a checkpoint is due;
 * - if the accelerator reports dirty pages too late for the alarm.
 */
static bool may_stop_polling(uint64_t dirty, KemariHeadroom room)
{
    int threshold = alarm_pages();

    if (overload.phase == KEMARI_PHASE_PRECOPY || overload.freezing ||
        overload.held || overload.held_us || overload.overloaded ||
        room.soft < 2 * threshold || dirty + threshold >= staging_pages() / 8 ||
        !alarm_is_reliable()) {
        dirty_memory_set_alarm(0, overload.alarm);
        return false;
    }
    if (dirty_memory_has_alarm()) {
        return true;
    }
    dirty_memory_set_alarm(threshold, overload.alarm);
    return false;
}

/*
 * A large checkpoint protects the working set again.  So while there is
 * room, the guest gets some time without faults after an acknowledgement.
 */
static bool needs_checkpoint(uint64_t dirty, int64_t now)
{
    bool rests = overload.phase == KEMARI_PHASE_SENDING ||
                 now < overload.phase_us + REST_US;

    return dirty >= staging_pages() / 16 * (rests ? 3 : 2);
}

/*
 * Counts the dirty pages, holds or resumes the vCPUs, and schedules the next
 * poll.
 */
static void poll_dirty_pages(void *opaque)
{
    int64_t now = g_get_monotonic_time(), next = POLL_US;
    uint64_t dirty;
    KemariHeadroom room;
    bool sync;

    if (!overload.on) {
        /* A vCPU may have stopped itself just as the throttling ended. */
        if (vcpus_dirty_budget_spent()) {
            release_all_vcpus();
        }
        if (now < overload.off_us + WINDOW_US) {
            timer_mod_ns(overload.timer,
                         qemu_clock_get_ns(QEMU_CLOCK_REALTIME) +
                             POLL_US * SCALE_US);
        }
        return;
    }
    sync = !kvm_enabled() || vcpus_have_run();
    if (sync) {
        ram_checkpoint_update_log();
    }
    dirty = kemari_hot_pages_charge();
    if (sync) {
        /* Let the estimate grow slowly, to ignore scheduling delays. */
        overload.cost_us = MIN(overload.cost_us + overload.cost_us / 8 + 1,
                               g_get_monotonic_time() - now);
    }
    now = g_get_monotonic_time();
    note_budget_spent();
    update_statistics(now);

    room = headroom(dirty);
    /*
     * The cases, in order:
     * - a capture controls the vCPUs: leave them alone, and poll again soon;
     * - the VM is stopped: that does not count as a hold;
     * - below the soft limit: let the vCPUs run up to it;
     * - the soft limit was just reached: hold them;
     * - held for HOLD_US, and below the hard limit: let them run briefly;
     * - otherwise: keep holding them.
     */
    if (overload.freezing) {
        next = POLL_QUICK_US;
    } else if (!runstate_is_running()) {
        note_hold_end(now);
    } else if (room.soft > 0) {
        set_budget(room.soft);
        if (overload.held) {
            release_vcpus(now);
        }
    } else if (!overload.held) {
        trace_kemari_hold(overload.phase, dirty, room.hard);
        note_hold_start(now);
        hold_all_vcpus();
    } else if (room.hard > 0 && now - overload.held_since_us >= HOLD_US) {
        set_budget(DIV_ROUND_UP(room.hard, RUN_PART));
        release_vcpus(now);
        next = RUN_US;
    } else {
        hold_all_vcpus(); /* A monitor command may have resumed them. */
    }
    /* Only a checkpoint reports a memory error, and the next may be far off. */
    if (overload.phase != KEMARI_PHASE_PRECOPY &&
        (needs_checkpoint(dirty, now) || kvm_hwpoisoned_mem())) {
        kemari_trigger_request(KEMARI_REASON_MEMORY);
    }
    /* Poll rarely if the alarm is armed, and quickly close to the limit. */
    if (may_stop_polling(dirty, room)) {
        next = WINDOW_US;
    } else if (overload.held || room.soft < staging_pages() / 8) {
        next = MIN(next, POLL_QUICK_US);
    }
    /* Held vCPUs have to wait for the next poll. */
    if (sync && !overload.held) {
        next = MAX(next, overload.cost_us * POLL_COST);
    }
    timer_mod_ns(overload.timer,
                 qemu_clock_get_ns(QEMU_CLOCK_REALTIME) + next * SCALE_US);
}

/*
 * Defers the poll to the timer, because a bottom half may run inside a drain.
 */
static void alarm_bh(void *opaque)
{
    timer_mod_ns(overload.timer, 0);
}

/* Starts or stops the throttling. */
static void state_changed(Notifier *notifier, void *data)
{
    bool on = kemari_state->role == KEMARI_ROLE_PRIMARY &&
              kemari_state->postcopy == KEMARI_POSTCOPY_NONE &&
              (kemari_state->state == KEMARI_STATE_SYNCING ||
               kemari_state->state == KEMARI_STATE_IN_SYNC ||
               kemari_state->state == KEMARI_STATE_PROTECTED ||
               kemari_state->state == KEMARI_STATE_HANDING_OVER);

    if (on && !overload.on) {
        if (!overload.timer) {
            overload.timer = timer_new_ns(QEMU_CLOCK_REALTIME, poll_dirty_pages,
                                          NULL);
            overload.alarm = qemu_bh_new(alarm_bh, NULL);
        }
        kemari_hot_pages_reset();
        overload.phase = KEMARI_PHASE_PRECOPY;
        overload.freezing = false;
        overload.round = 0;
        overload.left = UINT64_MAX;
        overload.accounted_us = overload.window_us = g_get_monotonic_time();
        overload.held_us = 0;
        timer_mod_ns(overload.timer, qemu_clock_get_ns(QEMU_CLOCK_REALTIME) +
                                         POLL_US * SCALE_US);
    } else if (!on && overload.on) {
        overload.off_us = g_get_monotonic_time();
        set_budget(INT64_MAX);
        release_vcpus(overload.off_us);
        overload.throttle = 0;
        set_overloaded(false);
    }
    overload.on = on;
}

static void __attribute__((constructor)) kemari_overload_init(void)
{
    static Notifier state = { .notify = state_changed };

    kemari_add_state_notifier(&state);
}

void kemari_overload_set_phase(KemariPhase phase, const KemariCheckpoint *c)
{
    overload.phase = phase;
    overload.phase_us = g_get_monotonic_time();
    overload.freezing = phase == KEMARI_PHASE_CAPTURING;
    overload.c = c;
}

void kemari_overload_acknowledged(void)
{
    if (overload.phase == KEMARI_PHASE_SENDING ||
        overload.phase == KEMARI_PHASE_RESYNC) {
        kemari_overload_set_phase(KEMARI_PHASE_IDLE, NULL);
    }
}

void kemari_overload_hold(void)
{
    kemari_overload_set_phase(KEMARI_PHASE_PART, NULL);
    if (overload.on && runstate_is_running()) {
        if (!overload.held) {
            note_hold_start(g_get_monotonic_time());
        }
        hold_all_vcpus();
    }
}

void kemari_overload_renew_budget(void)
{
    overload.freezing = false;
    note_budget_spent();
    note_hold_end(g_get_monotonic_time());
    if (overload.on) {
        set_budget(headroom(0).soft);
    }
    /*
     * No page is newly dirty.  Rearm the alarm, so that small checkpoints never
     * fire it.
     */
    if (overload.phase == KEMARI_PHASE_SENDING && dirty_memory_has_alarm()) {
        dirty_memory_set_alarm(alarm_pages(), overload.alarm);
    }
}

/*
 * Pre-copy ends when fewer bytes than the result are pending.  @usual is the
 * migration's own threshold.  @exact means that the dirty log was just
 * synchronized; an estimate gets a lower threshold, as it misses recent writes.
 */
uint64_t kemari_overload_threshold(uint64_t usual, bool exact)
{
    if (exact) {
        /* A new pre-copy round starts. */
        BQL_LOCK_GUARD();
        note_budget_spent();
        if (overload.on && overload.phase == KEMARI_PHASE_PRECOPY) {
            set_budget(precopy_headroom(0).soft);
        }
    }
    /*
     * The remaining pages form the first checkpoint, so they must fit well into
     * the staging buffer.  Once the unthrottled rounds are over, only that
     * matters, and the migration's downtime limit is ignored.
     */
    if (stat64_get(&mig_stats.dirty_sync_count) <= UNTHROTTLED_ROUNDS) {
        return MIN(usual, kemari_settings->staging / 8);
    }
    return exact ? kemari_settings->staging / 16 * 3 :
                   kemari_settings->staging / 32;
}

bool kemari_overload_give_up(uint64_t left, Error **errp)
{
    uint64_t before = overload.left;

    overload.left = left;
    /*
     * Continue if the policy allows throttling, in the first rounds, or if this
     * round has shrunk the remainder by more than 25%.
     */
    if (precopy_policy() != KEMARI_OVERLOAD_POLICY_UNPROTECTED ||
        stat64_get(&mig_stats.dirty_sync_count) <= UNTHROTTLED_ROUNDS ||
        left < before - before / 4) {
        return false;
    }
    error_setg(errp,
               "overload: the guest dirties memory faster than it is copied");
    return true;
}

void kemari_overload_expedite(bool on)
{
    qatomic_set(&overload.expedited, on);
}

bool kemari_overload_is_active(void)
{
    return overload.overloaded;
}

uint32_t kemari_overload_throttle(void)
{
    return overload.throttle;
}
