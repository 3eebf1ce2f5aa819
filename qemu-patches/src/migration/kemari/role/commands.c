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
#include "migration/kemari/base/devices.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/stream/sync-channels.h"
#include "migration/kemari/disk/blockers.h"
#include "migration/kemari/disk/replica.h"
#include "migration/kemari/ram/kept-memory.h"
#include "migration/kemari/ram/overload.h"
#include "migration/kemari/ram/ram-compare.h"
#include "backup.h"
#include "feed.h"
#include "postcopy-source.h"
#include "postcopy-target.h"
#include "postcopy.h"
#include "primary.h"
#include "spare.h"
#include "takeover.h"

/* Fails unless the state is @a or @b.  @what names the command in the error. */
static bool check_state(KemariState a, KemariState b, const char *what,
                        Error **errp)
{
    if (kemari_state->state == a || kemari_state->state == b) {
        return true;
    }
    error_setg(errp, "%s is not possible for role '%s' in state '%s'", what,
               KemariRole_str(kemari_state->role),
               KemariState_str(kemari_state->state));
    return false;
}

/*
 * Validates all arguments, the state and the machine, and only then stores the
 * settings.  A QEMU that was started with -incoming becomes the standby.  A
 * data-id selects replicated disks; without one, the disks are shared.
 */
void qmp_x_kemari_prepare(KemariPrepareOptions *options, Error **errp)
{
    bool standby = runstate_check(RUN_STATE_INMIGRATE);
    KemariSettings settings;

    if (!kemari_settings_parse(options, &settings, errp)) {
        return;
    }
    if (kemari_settings->prepared &&
        !kemari_check_command(options->instance, options->generation, errp)) {
        return;
    }
    if (options->generation == 0) {
        error_setg(errp, "generation must be at least 1");
        return;
    }
    /*
     * Without a running migration, accept "none", "preparing" and "syncing".
     * The state stays "syncing" if "migrate" failed before its thread started.
     */
    if (!kemari_primary_wait_for_cleanup() || kemari_sync_channels_enabled() ||
        kemari_postcopy_enabled() || kemari_postcopy_source_is_frozen() ||
        (kemari_state->state != KEMARI_STATE_NONE &&
         !check_state(KEMARI_STATE_PREPARING, KEMARI_STATE_SYNCING, "preparing",
                      errp))) {
        if (!*errp) {
            error_setg(errp, "a migration is running");
        }
        return;
    }
    if (!kemari_devices_check(settings.replicated_disks, errp) ||
        !kemari_spare_close(errp)) {
        return;
    }
    /* The argument "true" means "standby", which also activates the images. */
    if (settings.replicated_disks && standby &&
        !kemari_replica_attach(true, errp)) {
        return;
    }

    if (!kemari_settings->prepared) {
        kemari_backup_init();
    }
    /* The devices may have changed, which the next hello will show. */
    kemari_feed_cancel("the primary has got another standby");
    kemari_kept_memory_check_disks();
    kemari_ram_compare_register();
    kemari_settings_store(&settings);
    kemari_set_generation(options->generation);
    kemari_set_postcopy(KEMARI_POSTCOPY_NONE);
    kemari_overload_expedite(false);
    kemari_set_cause(KEMARI_CAUSE_OTHER);
    kemari_stats_reset();
    if (standby) {
        kemari_blockers_add();
    }
    kemari_set_state(standby ? KEMARI_ROLE_STANDBY : KEMARI_ROLE_PRIMARY,
                     KEMARI_STATE_PREPARING, "prepared, peer %s",
                     options->peer);
}

void qmp_x_kemari_expedite(Error **errp)
{
    kemari_overload_expedite(true);
}

void qmp_x_kemari_compress(Error **errp)
{
    if (check_state(KEMARI_STATE_PREPARING, KEMARI_STATE_PREPARING,
                    "enabling compression", errp)) {
        kemari_settings_set_compressed(true);
    }
}

/* Makes sure that no earlier command can end the synchronization any more. */
void qmp_x_kemari_adopt_sync(const char *instance, uint64_t generation,
                             Error **errp)
{
    if (kemari_check_command(instance, generation, errp) &&
        check_state(KEMARI_STATE_SYNCING, KEMARI_STATE_IN_SYNC, "adopting",
                    errp)) {
        kemari_set_generation(generation);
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
    kemari_set_generation(generation);
    kemari_primary_confirm();
}

/* Lets the primary continue without its standby. */
void qmp_x_kemari_release(const char *instance, uint64_t generation,
                          Error **errp)
{
    if (!kemari_check_command(instance, generation, errp)) {
        return;
    }
    if (kemari_state->role == KEMARI_ROLE_PRIMARY &&
        kemari_state->state == KEMARI_STATE_SYNCING) {
        kemari_set_generation(generation);
        migration_cancel();
        return;
    }
    /* Accept the six states that a primary can reach after "syncing". */
    if (kemari_state->state != KEMARI_STATE_MEMORY_LOST &&
        kemari_state->state != KEMARI_STATE_HANDED_OVER &&
        kemari_state->state != KEMARI_STATE_HANDING_OVER &&
        kemari_state->state != KEMARI_STATE_IN_SYNC &&
        !check_state(KEMARI_STATE_PROTECTED, KEMARI_STATE_HOLDING, "release",
                     errp)) {
        return;
    }
    kemari_set_generation(generation);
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
    kemari_set_generation(generation);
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
    kemari_set_generation(generation);
    kemari_primary_handover();
}

void qmp_x_kemari_postcopy(const char *uri, bool hybrid, Error **errp)
{
    ERRP_GUARD();

    if (kemari_state->state != KEMARI_STATE_PREPARING ||
        kemari_spare_is_active() || kemari_postcopy_enabled() ||
        migration_is_running()) {
        error_setg(errp, "post-copy needs x-kemari-prepare first");
        return;
    }
    if (kemari_settings->replicated_disks) {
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
    if (kemari_state->role == KEMARI_ROLE_PRIMARY) {
        kemari_postcopy_source_start(uri, hybrid, errp);
    } else {
        kemari_postcopy_target_start(uri, errp);
    }
    if (*errp) {
        kemari_postcopy_disable();
    }
}
