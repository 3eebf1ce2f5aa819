/*
 * Kemari: state of the protection, monitor commands, statistics
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/target_page.h"
#include "kemari-disks.h"
#include "migration.h"
#include "migration/misc.h"
#include "net/filter-kemari.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari.h"
#include "qapi/qapi-events-kemari.h"
#include "qapi/util.h"
#include "qemu/host-utils.h"
#include "qemu/main-loop.h"
#include "qemu/timer.h"
#include "qemu/units.h"
#include "system/block-backend.h"
#include "system/runstate.h"
#include "trace.h"

KemariVM kemari;

/* Whether what is done here has to be so on the other side, too. */
static bool kemari_bound(void)
{
    return kemari.state != KEMARI_STATE_NONE &&
           (kemari.role != KEMARI_ROLE_PRIMARY ||
            kemari.state != KEMARI_STATE_PREPARING);
}

void kemari_set_state(KemariRole role, KemariState state,
                      const char *reason, ...)
{
    g_autofree char *instance = qemu_uuid_unparse_strdup(&kemari.instance);
    va_list ap;

    g_assert(bql_locked());

    g_free(kemari.reason);
    va_start(ap, reason);
    kemari.reason = g_strdup_vprintf(reason, ap);
    va_end(ap);

    trace_kemari_state(KemariRole_str(kemari.role),
                       KemariState_str(kemari.state), KemariRole_str(role),
                       KemariState_str(state), kemari.reason);
    kemari.role = role;
    kemari.state = state;
    if (state == KEMARI_STATE_NONE) {
        kemari_unbind_nodes();
        kemari_set_write_through(false);
    }
    kemari_overload_state();
    kemari_poweroff_end();
    qapi_event_send_kemari_state(role, state, instance, kemari.generation,
                                 kemari.reason, qatomic_read(&kemari.cause),
                                 stat64_get(&kemari.checkpoint));
}

void kemari_reset_statistics(void)
{
    memset(kemari.reasons, 0, sizeof(kemari.reasons));
    kemari.large = 0;
    stat64_init(&kemari.checkpoint, 0);
    stat64_init(&kemari.checkpoints, 0);
    stat64_init(&kemari.pages, 0);
    stat64_init(&kemari.bytes, 0);
    stat64_init(&kemari.committed_ms, 0);
    stat64_init(&kemari.largest, 0);
    qatomic_set(&kemari.peer_busy_ms, 0);
    memset(&kemari.pauses, 0, sizeof(kemari.pauses));
    memset(&kemari.freeze, 0, sizeof(kemari.freeze));
    memset(&kemari.hold, 0, sizeof(kemari.hold));
    memset(&kemari.ack, 0, sizeof(kemari.ack));
    memset(&kemari.apply, 0, sizeof(kemari.apply));
    memset(&kemari.trial, 0, sizeof(kemari.trial));
}

void kemari_add_sample(KemariSamples *samples, int64_t us)
{
    uint32_t v = MIN(MAX(us, 0), UINT32_MAX);
    unsigned bucket = MIN(32 - clz32(v), KEMARI_BUCKETS - 1);

    qatomic_set(&samples->us[stat64_get(&samples->n) % KEMARI_SAMPLES], v);
    if (v > samples->max_us) {
        qatomic_set(&samples->max_us, v);
    }
    stat64_add(&samples->log2[bucket], 1);
    stat64_add(&samples->sum_us, v);
    stat64_add(&samples->n, 1);
}

void kemari_add_committed(const KemariCheckpoint *c)
{
    stat64_set(&kemari.checkpoint, c->seq);
    stat64_add(&kemari.checkpoints, 1);
    stat64_add(&kemari.pages, c->n_pages);
    stat64_max(&kemari.largest, c->n_pages * (uint64_t)qemu_target_page_size());
    stat64_add(&kemari.bytes, c->bytes);
    stat64_set(&kemari.committed_ms, qemu_clock_get_ms(QEMU_CLOCK_REALTIME));
}

void kemari_open_stream(QIOChannel *ioc)
{
    g_assert(bql_locked() && !kemari.ioc);
    kemari.ioc = ioc;
    object_ref(OBJECT(ioc));
}

void kemari_close_stream(void)
{
    g_assert(bql_locked());
    if (kemari.ioc) {
        qio_channel_shutdown(kemari.ioc, QIO_CHANNEL_SHUTDOWN_BOTH, NULL);
        object_unref(OBJECT(kemari.ioc));
        kemari.ioc = NULL;
    }
}

static int compare_us(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

    return x < y ? -1 : x > y;
}

static KemariTimes *kemari_times(const KemariSamples *samples)
{
    KemariTimes *times = g_new0(KemariTimes, 1);
    g_autofree uint32_t *sorted = g_new(uint32_t, KEMARI_SAMPLES);
    size_t n;

    times->count = stat64_get(&samples->n);
    times->sum = stat64_get(&samples->sum_us);
    for (int i = KEMARI_BUCKETS - 1; i >= 0; i--) {
        uint64_t in_bucket = stat64_get(&samples->log2[i]);

        if (in_bucket || times->log2) {
            QAPI_LIST_PREPEND(times->log2, in_bucket);
        }
    }
    n = MIN(times->count, KEMARI_SAMPLES);
    for (size_t i = 0; i < n; i++) {
        sorted[i] = qatomic_read(&samples->us[i]);
    }
    if (n) {
        qsort(sorted, n, sizeof(uint32_t), compare_us);
        times->p50 = sorted[n / 2];
        times->p95 = sorted[n * 95 / 100];
        times->p99 = sorted[n * 99 / 100];
        times->max = qatomic_read(&samples->max_us);
    }
    return times;
}

KemariInfo *qmp_query_kemari(Error **errp)
{
    KemariInfo *info = g_new0(KemariInfo, 1);
    int64_t committed_ms = stat64_get(&kemari.committed_ms);
    BlockBackend *blk;

    info->role = kemari.role;
    info->state = kemari.state;
    info->generation = kemari.generation;
    if (kemari.prepared) {
        info->instance = qemu_uuid_unparse_strdup(&kemari.instance);
        info->peer = qemu_uuid_unparse_strdup(&kemari.peer);
    }
    info->reason = g_strdup(kemari.reason ?: "");
    info->cause = qatomic_read(&kemari.cause);
    info->checkpoint = stat64_get(&kemari.checkpoint);
    info->checkpoints = stat64_get(&kemari.checkpoints);
    for (int i = KEMARI_REASON__MAX - 1; i >= 0; i--) {
        KemariReasonCount *count = g_new0(KemariReasonCount, 1);

        count->reason = i;
        count->count = kemari.reasons[i];
        QAPI_LIST_PREPEND(info->reasons, count);
    }
    info->large = kemari.large;
    info->freeze_us = kemari_times(&kemari.freeze);
    info->hold_us = kemari_times(&kemari.hold);
    info->ack_us = kemari_times(&kemari.ack);
    info->apply_us = kemari_times(&kemari.apply);
    info->trial_us = kemari_times(&kemari.trial);
    info->pages = stat64_get(&kemari.pages);
    info->bytes = stat64_get(&kemari.bytes);
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        info->held_requests += blk_output_commit_held(blk);
    }
    info->throttle = kemari.throttle;
    info->overload = g_new0(KemariOverload, 1);
    info->overload->policy = kemari.overload;
    info->overload->active = kemari.overloaded;
    info->overload->staging = qatomic_read_u64(&kemari.staging);
    info->overload->largest = stat64_get(&kemari.largest);
    info->overload->pauses = stat64_get(&kemari.pauses.n);
    info->overload->pause_us = kemari_times(&kemari.pauses);
    info->held_packets = filter_kemari_held();
    info->dropped_packets = filter_kemari_dropped();
    info->peer_busy_ms = qatomic_read(&kemari.peer_busy_ms);
    info->silent_ms = kemari.ioc ? kemari_channel_silent_ms(kemari.ioc) : 0;
    info->has_silent_ms = info->silent_ms;
    info->has_disks = kemari.own_disks;
    info->disks = kemari_disks_query();
    if (committed_ms) {
        info->lag_ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME) - committed_ms;
    }
    return info;
}

bool migration_check_not_standby(const char *what, Error **errp)
{
    if (kemari.role == KEMARI_ROLE_STANDBY) {
        error_setg(errp, "%s is not possible: this is the standby of a VM that "
                   "is protected (x-kemari)", what);
        return false;
    }
    return true;
}

bool migration_check_unprotected(Error **errp)
{
    if (kemari_bound()) {
        error_setg(errp, "the VM is protected (x-kemari)");
        return false;
    }
    return true;
}

bool migration_is_stopped_primary(void)
{
    return kemari.role == KEMARI_ROLE_PRIMARY &&
           kemari.state == KEMARI_STATE_PROTECTED && !runstate_is_running();
}

/*
 * An order names the instance it is for and has a generation, which grows.  One
 * that was held up on its way (in a hung libvirtd, say) while the cluster
 * decided otherwise must not take effect any more.
 */
bool kemari_check_order(const char *instance, uint64_t generation,
                        Error **errp)
{
    g_autofree char *own = NULL;
    QemuUUID uuid;

    if (!kemari.prepared) {
        error_setg(errp, "no x-kemari-prepare has named this QEMU");
        return false;
    }
    if (qemu_uuid_parse(instance, &uuid) < 0) {
        error_setg(errp, "instance '%s' is not a UUID", instance);
        return false;
    }
    if (!qemu_uuid_is_equal(&uuid, &kemari.instance)) {
        own = qemu_uuid_unparse_strdup(&kemari.instance);
        error_setg(errp, "this QEMU is instance %s, not %s", own, instance);
        return false;
    }
    if (generation <= kemari.generation) {
        error_setg(errp, "generation %" PRIu64 " is over, the last order had "
                   "%" PRIu64, generation, kemari.generation);
        return false;
    }
    return true;
}

static bool kemari_check_state(KemariState a, KemariState b, const char *what,
                               Error **errp)
{
    if (kemari.state == a || kemari.state == b) {
        return true;
    }
    error_setg(errp, "%s is not possible for role '%s' in state '%s'", what,
               KemariRole_str(kemari.role), KemariState_str(kemari.state));
    return false;
}

void qmp_x_kemari_prepare(const char *instance, const char *peer,
                          uint64_t generation, bool has_timeout_ms,
                          uint32_t timeout_ms, bool has_busy_timeout_ms,
                          uint32_t busy_timeout_ms,
                          bool has_confirm, bool confirm,
                          bool has_overload, KemariOverloadPolicy overload,
                          bool has_staging, uint64_t staging,
                          bool has_interval_ms, uint32_t interval_ms,
                          bool has_trial_ms, uint32_t trial_ms,
                          bool has_beat_ms, uint32_t beat_ms, const char *copy,
                          bool has_clean_ms, uint32_t clean_ms,
                          bool has_min_interval_ms, uint32_t min_interval_ms,
                          bool has_max_in_flight, uint32_t max_in_flight,
                          Error **errp)
{
    bool standby = runstate_check(RUN_STATE_INMIGRATE);
    QemuUUID own_uuid, peer_uuid, copy_uuid = {};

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
    if (!has_trial_ms) {
        trial_ms = KEMARI_TRIAL_DEFAULT_MS;
    }
    if (trial_ms < KEMARI_TRIAL_MIN_MS) {
        error_setg(errp, "trial-ms must be at least %d", KEMARI_TRIAL_MIN_MS);
        return;
    }
    if (has_beat_ms && beat_ms < KEMARI_BEAT_MIN_MS) {
        error_setg(errp, "heartbeat-ms must be at least %d",
                   KEMARI_BEAT_MIN_MS);
        return;
    }
    if (has_clean_ms && clean_ms == 0) {
        error_setg(errp, "clean-ms must be at least 1");
        return;
    }
    if (copy && qemu_uuid_parse(copy, &copy_uuid) < 0) {
        error_setg(errp, "data-id '%s' is not a UUID", copy);
        return;
    }
    if (!copy && kemari.own_disks) {
        error_setg(errp, "this QEMU has disks of its own: name their copy");
        return;
    }
    if (kemari.prepared && !kemari_check_order(instance, generation, errp)) {
        return;
    }
    if (generation == 0) {
        error_setg(errp, "generations begin at 1");
        return;
    }
    /* syncing: the migrate command may have failed before its thread began */
    if (migration_is_running() ||
        (kemari.state != KEMARI_STATE_NONE &&
         !kemari_check_state(KEMARI_STATE_PREPARING, KEMARI_STATE_SYNCING,
                             "preparing", errp))) {
        if (!*errp) {
            error_setg(errp, "a migration is running");
        }
        return;
    }
    if (!kemari_check_machine(copy, errp)) {
        return;
    }
    if (copy && standby && !kemari_disks_attach(true, errp)) {
        return;
    }

    kemari.own_disks = copy;
    kemari.copy = copy_uuid;
    kemari.instance = own_uuid;
    kemari.peer = peer_uuid;
    kemari.generation = generation;
    kemari.timeout_ms = timeout_ms;
    kemari.busy_timeout_ms = busy_timeout_ms;
    kemari.interval_ms = interval_ms;
    kemari.min_interval_ms = min_interval_ms;
    kemari.max_in_flight = max_in_flight;
    kemari.trial_ms = trial_ms;
    kemari.beat_ms = MIN(has_beat_ms ? beat_ms : UINT32_MAX,
                         kemari_alive_period_ms());
    kemari.clean_ms = has_clean_ms ? clean_ms : KEMARI_CLEAN_DEFAULT_MS;
    kemari.confirm = has_confirm && confirm;
    kemari.overload = has_overload ? overload :
                                     KEMARI_OVERLOAD_POLICY_THROTTLE;
    kemari.staging = staging;
    kemari.prepared = true;
    qatomic_set(&kemari.cause, KEMARI_CAUSE_OTHER);
    kemari_reset_statistics();
    if (standby) {
        kemari_bind_nodes();
    }
    kemari_set_state(standby ? KEMARI_ROLE_STANDBY : KEMARI_ROLE_PRIMARY,
                     KEMARI_STATE_PREPARING, "prepared, peer %s", peer);
}

void qmp_x_kemari_confirm(const char *instance, uint64_t generation,
                          Error **errp)
{
    if (!kemari_check_order(instance, generation, errp) ||
        !kemari_check_state(KEMARI_STATE_IN_SYNC, KEMARI_STATE_IN_SYNC,
                            "confirming", errp)) {
        return;
    }
    kemari.generation = generation;
    kemari_primary_confirm();
}

void qmp_x_kemari_release(const char *instance, uint64_t generation,
                          Error **errp)
{
    if (!kemari_check_order(instance, generation, errp)) {
        return;
    }
    if (kemari.role == KEMARI_ROLE_PRIMARY &&
        kemari.state == KEMARI_STATE_SYNCING) {
        kemari.generation = generation;
        migration_cancel();
        return;
    }
    if (kemari.state != KEMARI_STATE_MEMORY_LOST &&
        kemari.state != KEMARI_STATE_HANDED_OVER &&
        kemari.state != KEMARI_STATE_HANDING_OVER &&
        kemari.state != KEMARI_STATE_IN_SYNC &&
        !kemari_check_state(KEMARI_STATE_PROTECTED, KEMARI_STATE_HOLDING,
                            "release", errp)) {
        return;
    }
    kemari.generation = generation;
    kemari_primary_release();
}

void qmp_x_kemari_takeover(const char *instance, uint64_t generation,
                           Error **errp)
{
    if (!kemari_check_order(instance, generation, errp) ||
        (!kemari_standby_takes_over() &&
         !kemari_check_state(KEMARI_STATE_SYNCHRONIZED,
                             KEMARI_STATE_PRIMARY_LOST, "takeover", errp))) {
        return;
    }
    kemari.generation = generation;
    kemari_standby_takeover();
}

void qmp_x_kemari_handover(const char *instance, uint64_t generation,
                           Error **errp)
{
    if (!kemari_check_order(instance, generation, errp) ||
        !kemari_check_state(KEMARI_STATE_PROTECTED, KEMARI_STATE_PROTECTED,
                            "handover", errp)) {
        return;
    }
    kemari.generation = generation;
    kemari_primary_handover();
}
