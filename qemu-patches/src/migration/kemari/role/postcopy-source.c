/*
 * Kemari: the source of a post-copy migration
 *
 * Stock QEMU restarts the guest when a migration fails, although the target
 * may run it.  Here, only x-kemari-release restarts it.  That is possible even
 * after the switch, because the source keeps all of its memory, and the manager
 * knows whether the target has been allowed to run.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/kemari.h"
#include "migration/migration.h"
#include "migration/misc.h"
#include "migration/qemu-file.h"
#include "migration/ram.h"
#include "migration/savevm.h"
#include "net/filter-kemari.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-migration.h"
#include "qemu/main-loop.h"
#include "qemu/timer.h"
#include "system/runstate.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/disk/blockers.h"
#include "postcopy-source.h"
#include "postcopy.h"

#define RECONNECT_MS 500

static struct {
    /* Protected by BQL */
    char *uri;
    QEMUTimer *timer;
    bool frozen;                /* A handover has begun. */
    bool released;
    int64_t reconnect_ms;       /* the time of the next attempt */
    QemuCond handover;

    /* These belong to the migration thread while it exists. */
    bool precopy;
    bool converged;
    uint64_t threshold;         /* bytes that fit into the downtime limit */
    uint64_t pass_bytes;        /* the size of the current pass */
} source;

bool kemari_postcopy_source_is_frozen(void)
{
    return source.frozen;
}

/* Returns false if the images cannot be activated yet. */
static bool resume_guest(MigrationState *s)
{
    if (runstate_check(RUN_STATE_FINISH_MIGRATE)) {
        if (!migration_block_activate(NULL)) {
            return false;
        }
        if (runstate_is_live(s->vm_old_state)) {
            vm_start();
        } else {
            runstate_set(s->vm_old_state);
        }
    }
    filter_kemari_listen(true);
    source.frozen = false;
    return true;
}

/*
 * Takes the next step toward the end of the thread.  Post-copy cannot be
 * canceled safely, except while that thread waits for a recovery.
 */
static void abort_migration(MigrationState *s)
{
    if (!migration_in_postcopy()) {
        migration_cancel();
    } else if (s->state == MIGRATION_STATUS_POSTCOPY_PAUSED) {
        migrate_set_state(&s->state, MIGRATION_STATUS_POSTCOPY_PAUSED,
                          MIGRATION_STATUS_FAILED);
        qemu_sem_post(&s->postcopy_pause_sem);
    } else {
        qmp_migrate_pause(NULL);
    }
}

static void connect_to_target(bool resume, Error **errp)
{
    qmp_migrate(source.uri, false, NULL, false, false, true, resume, errp);
}

static void poll_migration(void *opaque)
{
    MigrationState *s = migrate_get_current();
    int64_t now_ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME);

    if (!kemari_postcopy_enabled()) {
        if (!source.released || !source.frozen || resume_guest(s)) {
            return;
        }
    } else if (source.released) {
        abort_migration(s);
    } else if (migration_in_postcopy()) {
        kemari_postcopy_report(s->state);
        if (s->state == MIGRATION_STATUS_POSTCOPY_PAUSED &&
            now_ms >= source.reconnect_ms) {
            source.reconnect_ms = now_ms + RECONNECT_MS;
            connect_to_target(true, NULL);
        }
    }
    timer_mod(source.timer, now_ms + KEMARI_POSTCOPY_POLL_MS);
}

void kemari_postcopy_source_start(const char *uri, bool hybrid, Error **errp)
{
    ERRP_GUARD();
    MigrationState *s = migrate_get_current();

    if (!source.timer) {
        source.timer = timer_new_ms(QEMU_CLOCK_REALTIME, poll_migration, NULL);
        qemu_cond_init(&source.handover);
    }
    g_free(source.uri);
    source.uri = g_strdup(uri);
    source.released = source.converged = false;
    source.precopy = hybrid;
    source.pass_bytes = ram_bytes_total();
    /* The pages that the guest waits for are exempt from this limit. */
    s->parameters.max_postcopy_bandwidth = s->parameters.max_bandwidth;
    connect_to_target(false, errp);
    if (*errp) {
        return;
    }
    kemari_blockers_add();
    kemari_set_postcopy(KEMARI_POSTCOPY_ACTIVE);
    kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_SYNCING,
                     "preparing post-copy");
    timer_mod(source.timer, 0);
}

/* Sends some pages, or decides at the end of a pass whether another follows. */
static void iterate_precopy(MigrationState *s)
{
    uint64_t must_precopy, left;

    qemu_savevm_state_pending_estimate(&must_precopy, &left);
    if (left) {
        qemu_savevm_state_iterate(s->to_dst_file, false);
        return;
    }
    qemu_savevm_state_pending_exact(&must_precopy, &left);
    source.threshold = s->threshold_size;
    source.converged = left <= source.threshold;
    source.precopy = !source.converged && left <= source.pass_bytes / 2;
    source.pass_bytes = left;
}

bool kemari_postcopy_source_iterate(MigrationState *s)
{
    if (source.precopy) {
        iterate_precopy(s);
        return false;
    }
    if (qemu_fflush(s->to_dst_file) < 0) {
        return false;
    }

    BQL_LOCK_GUARD();
    if (s->state != MIGRATION_STATUS_ACTIVE) {
        return false;
    }
    if (kemari_state->state == KEMARI_STATE_SYNCING) {
        kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_IN_SYNC,
                         source.converged ? "pre-copy has converged" :
                                            "ready for post-copy");
    }
    if (kemari_state->state != KEMARI_STATE_HANDING_OVER) {
        qemu_cond_timedwait_bql(&source.handover, KEMARI_POSTCOPY_POLL_MS);
    }
    return kemari_state->state == KEMARI_STATE_HANDING_OVER;
}

void kemari_postcopy_source_handover(void)
{
    source.frozen = true;
    /* Leave incoming packets unread, for the QEMU that runs the guest next. */
    filter_kemari_listen(false);
    qemu_cond_signal(&source.handover);
}

void kemari_postcopy_source_switched(MigrationState *s)
{
    BQL_LOCK_GUARD();

#ifndef KEMARI_QEMU_10_0
    /* That state cannot recover, and may wait forever for a dead target. */
    migrate_set_state(&s->state, MIGRATION_STATUS_POSTCOPY_DEVICE,
                      MIGRATION_STATUS_POSTCOPY_ACTIVE);
#endif
    /* If still only few pages are left, the guest need take no risk. */
    source.converged &= ram_bytes_remaining() <= 2 * source.threshold;
    if (kemari_state->state == KEMARI_STATE_HANDING_OVER && !source.converged &&
        migration_in_postcopy()) {
        kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_HANDED_OVER,
                         "switched to post-copy");
    }
}

void kemari_postcopy_source_release(void)
{
    source.released = true;
    kemari_set_postcopy(KEMARI_POSTCOPY_NONE);
    kemari_set_state(KEMARI_ROLE_NONE, KEMARI_STATE_NONE, "released");
    timer_mod(source.timer, 0);
}

void kemari_postcopy_source_ended(const char *error)
{
    kemari_postcopy_disable();
    if (kemari_state->postcopy == KEMARI_POSTCOPY_NONE) {
        return;
    }
    if (!error) {
        kemari_set_postcopy(KEMARI_POSTCOPY_COMPLETED);
        kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_HANDED_OVER,
                         "the target has all pages");
    } else if (kemari_state->state == KEMARI_STATE_SYNCING) {
        kemari_set_postcopy(KEMARI_POSTCOPY_NONE);
        kemari_set_state(KEMARI_ROLE_NONE, KEMARI_STATE_NONE,
                         "migration failed: %s", error);
    } else {
        kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_HOLDING,
                         "migration failed: %s", error);
    }
}
