/*
 * Kemari: the QMP commands that control a pair
 *
 * QEMU never decides by itself which side may run the guest.  A cluster
 * manager does, with these commands; qapi/kemari.json documents them.
 *
 * A pair is the primary, which runs the guest, and the standby, which receives
 * its checkpoints.  Each command names its QEMU process by a UUID, the
 * instance, and carries an increasing number, the generation, so that a
 * misdirected or delayed command is refused.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/kemari.h"
#include "migration/migration.h"
#include "migration/misc.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari.h"
#include "qapi/qapi-commands-kemari-migration.h"
#include "qemu/job.h"
#include "system/runstate.h"
#include "backup.h"
#include "blockers.h"
#include "devices.h"
#include "feed.h"
#include "heartbeat.h"
#include "kept-memory.h"
#include "overload.h"
#include "postcopy-source.h"
#include "postcopy-target.h"
#include "postcopy.h"
#include "primary.h"
#include "ram-compare.h"
#include "replica.h"
#include "spare.h"
#include "state.h"
#include "stats.h"
#include "sync-channels.h"
#include "takeover.h"

/* Fails unless the state is @a or @b.  @what names the command in the error. */
static bool check_state(KemariState a, KemariState b, const char *what,
                        Error **errp)
{
    if (kemari.state == a || kemari.state == b) {
        return true;
    }
    error_setg(errp, "%s is not possible for role '%s' in state '%s'", what,
               KemariRole_str(kemari.role), KemariState_str(kemari.state));
    return false;
}

/*
 * Validates all arguments, the state and the machine, and only then stores the
 * settings.  A QEMU that was started with -incoming becomes the standby.  A
 * @data_id selects replicated disks; without one, the disks are shared.
 */
void qmp_x_kemari_prepare(KemariPrepareOptions *o, Error **errp)
{
    bool standby = runstate_check(RUN_STATE_INMIGRATE);
    QemuUUID own_uuid, peer_uuid, data_uuid = {};

    if (qemu_uuid_parse(o->instance, &own_uuid) < 0) {
        error_setg(errp, "instance '%s' is not a UUID", o->instance);
        return;
    }
    if (qemu_uuid_parse(o->peer, &peer_uuid) < 0) {
        error_setg(errp, "peer '%s' is not a UUID", o->peer);
        return;
    }
    if (qemu_uuid_is_equal(&own_uuid, &peer_uuid)) {
        error_setg(errp, "a QEMU can't be its own peer");
        return;
    }
    if (!o->has_timeout_ms) {
        o->timeout_ms = KEMARI_TIMEOUT_DEFAULT_MS;
    }
    if (o->timeout_ms < KEMARI_TIMEOUT_MIN_MS ||
        o->timeout_ms > KEMARI_TIMEOUT_MAX_MS) {
        error_setg(errp, "timeout-ms must be %d to %d", KEMARI_TIMEOUT_MIN_MS,
                   KEMARI_TIMEOUT_MAX_MS);
        return;
    }
    if (!o->has_busy_timeout_ms) {
        o->busy_timeout_ms = KEMARI_BUSY_DEFAULT_MS;
    }
    if (o->busy_timeout_ms > KEMARI_BUSY_MAX_MS) {
        error_setg(errp, "busy-timeout-ms must be 0 to %d", KEMARI_BUSY_MAX_MS);
        return;
    }
    if (!o->has_staging) {
        o->staging = KEMARI_STAGING_DEFAULT;
    }
    if (o->staging < KEMARI_STAGING_MIN || o->staging > KEMARI_STAGING_MAX) {
        error_setg(errp, "staging must be %" PRIu64 " to %" PRIu64 " bytes",
                   (uint64_t)KEMARI_STAGING_MIN, (uint64_t)KEMARI_STAGING_MAX);
        return;
    }
    if (!o->has_interval_ms) {
        o->interval_ms = KEMARI_INTERVAL_DEFAULT_MS;
    }
    if (o->interval_ms == 0 || o->interval_ms > KEMARI_INTERVAL_MAX_MS) {
        error_setg(errp, "interval-ms must be 1 to %d", KEMARI_INTERVAL_MAX_MS);
        return;
    }
    if (!o->has_min_interval_ms) {
        o->min_interval_ms = 0;
    }
    if (o->min_interval_ms > o->interval_ms) {
        error_setg(errp, "min-interval-ms must be 0 to %" PRIu32,
                   o->interval_ms);
        return;
    }
    if (!o->has_max_in_flight) {
        o->max_in_flight = 1;
    }
    if (o->max_in_flight == 0 || o->max_in_flight > KEMARI_MAX_IN_FLIGHT) {
        error_setg(errp, "max-in-flight must be 1 to %d", KEMARI_MAX_IN_FLIGHT);
        return;
    }
    if (!o->has_sync_channels) {
        o->sync_channels = 1;
    }
    if (o->sync_channels == 0 || o->sync_channels > KEMARI_SYNC_CHANNELS_MAX) {
        error_setg(errp, "sync-channels must be 1 to %d",
                   KEMARI_SYNC_CHANNELS_MAX);
        return;
    }
    if (!o->has_trial_ms) {
        o->trial_ms = KEMARI_TRIAL_DEFAULT_MS;
    }
    if (o->trial_ms < KEMARI_TRIAL_MIN_MS) {
        error_setg(errp, "trial-ms must be at least %d", KEMARI_TRIAL_MIN_MS);
        return;
    }
    if (o->has_heartbeat_ms && o->heartbeat_ms < KEMARI_HEARTBEAT_MIN_MS) {
        error_setg(errp, "heartbeat-ms must be at least %d",
                   KEMARI_HEARTBEAT_MIN_MS);
        return;
    }
    if (o->has_clean_ms && o->clean_ms == 0) {
        error_setg(errp, "clean-ms must be at least 1");
        return;
    }
    if (o->data_id && qemu_uuid_parse(o->data_id, &data_uuid) < 0) {
        error_setg(errp, "data-id '%s' is not a UUID", o->data_id);
        return;
    }
    if (!o->data_id && kemari.replicated_disks) {
        error_setg(errp,
                   "this QEMU has replicated disks, so data-id is required");
        return;
    }
    if (kemari.prepared &&
        !kemari_check_command(o->instance, o->generation, errp)) {
        return;
    }
    if (o->generation == 0) {
        error_setg(errp, "generation must be at least 1");
        return;
    }
    /*
     * Without a running migration, accept "none", "preparing" and "syncing".
     * The state stays "syncing" if "migrate" failed before its thread started.
     */
    if (!kemari_primary_wait_for_cleanup() || kemari_sync_channels_enabled() ||
        kemari_postcopy_enabled() || kemari_postcopy_source_is_frozen() ||
        (kemari.state != KEMARI_STATE_NONE &&
         !check_state(KEMARI_STATE_PREPARING, KEMARI_STATE_SYNCING, "preparing",
                      errp))) {
        if (!*errp) {
            error_setg(errp, "a migration is running");
        }
        return;
    }
    /* Here and below, @data_id also serves as the flag "replicated disks". */
    if (!kemari_devices_check(o->data_id, errp) || !kemari_spare_close(errp)) {
        return;
    }
    /* The argument "true" means "standby", which also activates the images. */
    if (o->data_id && standby && !kemari_replica_attach(true, errp)) {
        return;
    }

    if (!kemari.prepared) {
        kemari_backup_init();
    }
    /* The devices may have changed, which the next hello will show. */
    kemari_feed_cancel("the primary has got another standby");
    kemari_kept_memory_check_disks();
    kemari_ram_compare_register();
    kemari.replicated_disks = o->data_id;
    kemari.data_id = data_uuid;
    kemari.instance = own_uuid;
    kemari.peer = peer_uuid;
    kemari.generation = o->generation;
    kemari.timeout_ms = o->timeout_ms;
    kemari.busy_timeout_ms = o->busy_timeout_ms;
    kemari.interval_ms = o->interval_ms;
    kemari.min_interval_ms = o->min_interval_ms;
    kemari.max_in_flight = o->max_in_flight;
    kemari.sync_channels = o->sync_channels;
    kemari.trial_ms = o->trial_ms;
    /* The heartbeat period is at most a quarter of the timeout. */
    kemari.heartbeat_ms = MIN(o->has_heartbeat_ms ? o->heartbeat_ms :
                                                    UINT32_MAX,
                              kemari_heartbeat_period_ms());
    kemari.clean_ms = o->has_clean_ms ? o->clean_ms : KEMARI_CLEAN_DEFAULT_MS;
    kemari.confirm = o->has_confirm && o->confirm;
    kemari.overload = o->has_overload ? o->overload :
                                     KEMARI_OVERLOAD_POLICY_THROTTLE;
    kemari.staging = o->staging;
    kemari.prepared = true;
    kemari.postcopy = KEMARI_POSTCOPY_NONE;
    kemari_overload_expedite(false);
    kemari.compressed = false;
    qatomic_set(&kemari.cause, KEMARI_CAUSE_OTHER);
    kemari_stats_reset();
    if (standby) {
        kemari_blockers_add();
    }
    kemari_set_state(standby ? KEMARI_ROLE_STANDBY : KEMARI_ROLE_PRIMARY,
                     KEMARI_STATE_PREPARING, "prepared, peer %s", o->peer);
}

void qmp_x_kemari_expedite(Error **errp)
{
    kemari_overload_expedite(true);
}

void qmp_x_kemari_compress(Error **errp)
{
    if (check_state(KEMARI_STATE_PREPARING, KEMARI_STATE_PREPARING,
                    "enabling compression", errp)) {
        qatomic_set(&kemari.compressed, true);
    }
}

/* Lets the primary release output, now that its standby is registered. */
void qmp_x_kemari_confirm(const char *instance, uint64_t generation,
                          Error **errp)
{
    if (!kemari_check_command(instance, generation, errp) ||
        !check_state(KEMARI_STATE_IN_SYNC, KEMARI_STATE_IN_SYNC, "confirming",
                     errp)) {
        return;
    }
    kemari.generation = generation;
    kemari_primary_confirm();
}

/* Lets the primary continue without its standby. */
void qmp_x_kemari_release(const char *instance, uint64_t generation,
                          Error **errp)
{
    if (!kemari_check_command(instance, generation, errp)) {
        return;
    }
    if (kemari.role == KEMARI_ROLE_PRIMARY &&
        kemari.state == KEMARI_STATE_SYNCING) {
        kemari.generation = generation;
        migration_cancel();
        return;
    }
    /* Accept the six states that a primary can reach after "syncing". */
    if (kemari.state != KEMARI_STATE_MEMORY_LOST &&
        kemari.state != KEMARI_STATE_HANDED_OVER &&
        kemari.state != KEMARI_STATE_HANDING_OVER &&
        kemari.state != KEMARI_STATE_IN_SYNC &&
        !check_state(KEMARI_STATE_PROTECTED, KEMARI_STATE_HOLDING, "release",
                     errp)) {
        return;
    }
    kemari.generation = generation;
    kemari_primary_release();
}

void qmp_x_kemari_takeover(const char *instance, uint64_t generation,
                           Error **errp)
{
    /* The command may be repeated during a takeover, or after a failed one. */
    if (!kemari_check_command(instance, generation, errp) ||
        (!kemari_takeover_is_pending() &&
         !check_state(KEMARI_STATE_SYNCHRONIZED, KEMARI_STATE_PRIMARY_LOST,
                      "takeover", errp))) {
        return;
    }
    kemari.generation = generation;
    kemari_takeover_start();
}

void qmp_x_kemari_handover(const char *instance, uint64_t generation,
                           Error **errp)
{
    if (!kemari_check_command(instance, generation, errp) ||
        !check_state(KEMARI_STATE_PROTECTED, KEMARI_STATE_PROTECTED, "handover",
                     errp)) {
        return;
    }
    kemari.generation = generation;
    kemari_primary_handover();
}

void qmp_x_kemari_postcopy(const char *uri, bool hybrid, Error **errp)
{
    ERRP_GUARD();

    if (kemari.state != KEMARI_STATE_PREPARING || kemari_spare_is_active() ||
        kemari_postcopy_enabled() || migration_is_running()) {
        error_setg(errp, "post-copy needs x-kemari-prepare first");
        return;
    }
    if (kemari.replicated_disks) {
        error_setg(errp, "post-copy is not possible with replicated disks");
        return;
    }
    /* The switch could not inactivate the images of a job. */
    if (job_next(NULL)) {
        error_setg(errp, "post-copy is not possible during a backup");
        return;
    }
    if (!g_str_has_prefix(uri, "tcp:")) {
        error_setg(errp, "post-copy needs a TCP address");
        return;
    }
    kemari_postcopy_enable();
    if (kemari.role == KEMARI_ROLE_PRIMARY) {
        kemari_postcopy_source_start(uri, hybrid, errp);
    } else {
        kemari_postcopy_target_start(uri, errp);
    }
    if (*errp) {
        kemari_postcopy_disable();
    }
}
