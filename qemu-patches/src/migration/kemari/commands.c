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
void qmp_x_kemari_prepare(
    const char *instance, const char *peer, uint64_t generation,
    bool has_timeout_ms, uint32_t timeout_ms, bool has_busy_timeout_ms,
    uint32_t busy_timeout_ms, bool has_confirm, bool confirm, bool has_overload,
    KemariOverloadPolicy overload, bool has_staging, uint64_t staging,
    bool has_interval_ms, uint32_t interval_ms, bool has_trial_ms,
    uint32_t trial_ms, bool has_heartbeat_ms, uint32_t heartbeat_ms,
    const char *data_id, bool has_clean_ms, uint32_t clean_ms,
    bool has_min_interval_ms, uint32_t min_interval_ms, bool has_max_in_flight,
    uint32_t max_in_flight, bool has_sync_channels, uint8_t sync_channels,
    Error **errp)
{
    bool standby = runstate_check(RUN_STATE_INMIGRATE);
    QemuUUID own_uuid, peer_uuid, data_uuid = {};

    if (qemu_uuid_parse(instance, &own_uuid) < 0) {
        error_setg(errp, "instance '%s' is not a UUID", instance);
        return;
    }
    if (qemu_uuid_parse(peer, &peer_uuid) < 0) {
        error_setg(errp, "peer '%s' is not a UUID", peer);
        return;
    }
    if (qemu_uuid_is_equal(&own_uuid, &peer_uuid)) {
        error_setg(errp, "a QEMU can't be its own peer");
        return;
    }
    if (!has_timeout_ms) {
        timeout_ms = KEMARI_TIMEOUT_DEFAULT_MS;
    }
    if (timeout_ms < KEMARI_TIMEOUT_MIN_MS ||
        timeout_ms > KEMARI_TIMEOUT_MAX_MS) {
        error_setg(errp, "timeout-ms must be %d to %d", KEMARI_TIMEOUT_MIN_MS,
                   KEMARI_TIMEOUT_MAX_MS);
        return;
    }
    if (!has_busy_timeout_ms) {
        busy_timeout_ms = KEMARI_BUSY_DEFAULT_MS;
    }
    if (busy_timeout_ms > KEMARI_BUSY_MAX_MS) {
        error_setg(errp, "busy-timeout-ms must be 0 to %d", KEMARI_BUSY_MAX_MS);
        return;
    }
    if (!has_staging) {
        staging = KEMARI_STAGING_DEFAULT;
    }
    if (staging < KEMARI_STAGING_MIN || staging > KEMARI_STAGING_MAX) {
        error_setg(errp, "staging must be %" PRIu64 " to %" PRIu64 " bytes",
                   (uint64_t)KEMARI_STAGING_MIN, (uint64_t)KEMARI_STAGING_MAX);
        return;
    }
    if (!has_interval_ms) {
        interval_ms = KEMARI_INTERVAL_DEFAULT_MS;
    }
    if (interval_ms == 0 || interval_ms > KEMARI_INTERVAL_MAX_MS) {
        error_setg(errp, "interval-ms must be 1 to %d", KEMARI_INTERVAL_MAX_MS);
        return;
    }
    if (!has_min_interval_ms) {
        min_interval_ms = 0;
    }
    if (min_interval_ms > interval_ms) {
        error_setg(errp, "min-interval-ms must be 0 to %" PRIu32, interval_ms);
        return;
    }
    if (!has_max_in_flight) {
        max_in_flight = 1;
    }
    if (max_in_flight == 0 || max_in_flight > KEMARI_MAX_IN_FLIGHT) {
        error_setg(errp, "max-in-flight must be 1 to %d", KEMARI_MAX_IN_FLIGHT);
        return;
    }
    if (!has_sync_channels) {
        sync_channels = 1;
    }
    if (sync_channels == 0 || sync_channels > KEMARI_SYNC_CHANNELS_MAX) {
        error_setg(errp, "sync-channels must be 1 to %d",
                   KEMARI_SYNC_CHANNELS_MAX);
        return;
    }
    if (!has_trial_ms) {
        trial_ms = KEMARI_TRIAL_DEFAULT_MS;
    }
    if (trial_ms < KEMARI_TRIAL_MIN_MS) {
        error_setg(errp, "trial-ms must be at least %d", KEMARI_TRIAL_MIN_MS);
        return;
    }
    if (has_heartbeat_ms && heartbeat_ms < KEMARI_HEARTBEAT_MIN_MS) {
        error_setg(errp, "heartbeat-ms must be at least %d",
                   KEMARI_HEARTBEAT_MIN_MS);
        return;
    }
    if (has_clean_ms && clean_ms == 0) {
        error_setg(errp, "clean-ms must be at least 1");
        return;
    }
    if (data_id && qemu_uuid_parse(data_id, &data_uuid) < 0) {
        error_setg(errp, "data-id '%s' is not a UUID", data_id);
        return;
    }
    if (!data_id && kemari.replicated_disks) {
        error_setg(errp,
                   "this QEMU has replicated disks, so data-id is required");
        return;
    }
    if (kemari.prepared && !kemari_check_command(instance, generation, errp)) {
        return;
    }
    if (generation == 0) {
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
    if (!kemari_devices_check(data_id, errp) || !kemari_spare_close(errp)) {
        return;
    }
    /* The argument "true" means "standby", which also activates the images. */
    if (data_id && standby && !kemari_replica_attach(true, errp)) {
        return;
    }

    if (!kemari.prepared) {
        kemari_backup_init();
    }
    /* The devices may have changed, which the next hello will show. */
    kemari_feed_cancel("the primary has got another standby");
    kemari_kept_memory_check_disks();
    kemari_ram_compare_register();
    kemari.replicated_disks = data_id;
    kemari.data_id = data_uuid;
    kemari.instance = own_uuid;
    kemari.peer = peer_uuid;
    kemari.generation = generation;
    kemari.timeout_ms = timeout_ms;
    kemari.busy_timeout_ms = busy_timeout_ms;
    kemari.interval_ms = interval_ms;
    kemari.min_interval_ms = min_interval_ms;
    kemari.max_in_flight = max_in_flight;
    kemari.sync_channels = sync_channels;
    kemari.trial_ms = trial_ms;
    /* The heartbeat period is at most a quarter of the timeout. */
    kemari.heartbeat_ms = MIN(has_heartbeat_ms ? heartbeat_ms : UINT32_MAX,
                              kemari_heartbeat_period_ms());
    kemari.clean_ms = has_clean_ms ? clean_ms : KEMARI_CLEAN_DEFAULT_MS;
    kemari.confirm = has_confirm && confirm;
    kemari.overload = has_overload ? overload :
                                     KEMARI_OVERLOAD_POLICY_THROTTLE;
    kemari.staging = staging;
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
                     KEMARI_STATE_PREPARING, "prepared, peer %s", peer);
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
