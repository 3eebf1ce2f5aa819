/*
 * Kemari: the settings of a pair
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qapi/error.h"
#include "settings.h"

static KemariSettings settings;
const KemariSettings *const kemari_settings = &settings;

/* Fails unless the argument @name lies between @min and @max. */
static bool check_range(const char *name, uint32_t value, uint32_t min,
                        uint32_t max, Error **errp)
{
    if (value >= min && value <= max) {
        return true;
    }
    if (max == UINT32_MAX) {
        error_setg(errp, "%s must be at least %" PRIu32, name, min);
    } else {
        error_setg(errp, "%s must be %" PRIu32 " to %" PRIu32, name, min, max);
    }
    return false;
}

static bool parse_uuid(const char *name, const char *text, QemuUUID *uuid,
                       Error **errp)
{
    if (qemu_uuid_parse(text, uuid) < 0) {
        error_setg(errp, "%s '%s' is not a UUID", name, text);
        return false;
    }
    return true;
}

static bool check_numbers(const KemariSettings *s, Error **errp)
{
    if (!check_range("timeout-ms", s->timeout_ms, KEMARI_TIMEOUT_MIN_MS,
                     KEMARI_TIMEOUT_MAX_MS, errp) ||
        !check_range("busy-timeout-ms", s->busy_timeout_ms, 0,
                     KEMARI_BUSY_MAX_MS, errp)) {
        return false;
    }
    if (s->staging < KEMARI_STAGING_MIN || s->staging > KEMARI_STAGING_MAX) {
        error_setg(errp, "staging must be %" PRIu64 " to %" PRIu64 " bytes",
                   (uint64_t)KEMARI_STAGING_MIN, (uint64_t)KEMARI_STAGING_MAX);
        return false;
    }
    return check_range("interval-ms", s->interval_ms, 1, KEMARI_INTERVAL_MAX_MS,
                       errp) &&
           check_range("min-interval-ms", s->min_interval_ms, 0, s->interval_ms,
                       errp) &&
           check_range("max-in-flight", s->max_in_flight, 1,
                       KEMARI_MAX_IN_FLIGHT, errp) &&
           check_range("max-workers", s->max_workers, 1, UINT32_MAX, errp) &&
           check_range("sync-channels", s->sync_channels, 1,
                       KEMARI_SYNC_CHANNELS_MAX, errp) &&
           check_range("trial-ms", s->trial_ms, KEMARI_TRIAL_MIN_MS, UINT32_MAX,
                       errp) &&
           check_range("heartbeat-ms", s->heartbeat_ms, KEMARI_HEARTBEAT_MIN_MS,
                       UINT32_MAX, errp) &&
           check_range("clean-ms", s->clean_ms, 1, UINT32_MAX, errp);
}

bool kemari_settings_parse(const KemariPrepareOptions *options,
                           KemariSettings *s, Error **errp)
{
#define OPTION(name, fallback) (options->has_##name ? options->name : fallback)
    *s = (KemariSettings) {
        .prepared = true,
        .timeout_ms = OPTION(timeout_ms, KEMARI_TIMEOUT_DEFAULT_MS),
        .busy_timeout_ms = OPTION(busy_timeout_ms, KEMARI_BUSY_DEFAULT_MS),
        .interval_ms = OPTION(interval_ms, KEMARI_INTERVAL_DEFAULT_MS),
        .min_interval_ms = OPTION(min_interval_ms, 0),
        .max_in_flight = OPTION(max_in_flight, KEMARI_IN_FLIGHT_DEFAULT),
        .max_workers = OPTION(max_workers, sysconf(_SC_NPROCESSORS_ONLN)),
        .sync_channels = OPTION(sync_channels, 1),
        .trial_ms = OPTION(trial_ms, KEMARI_TRIAL_DEFAULT_MS),
        .heartbeat_ms = OPTION(heartbeat_ms, UINT32_MAX),
        .clean_ms = OPTION(clean_ms, KEMARI_CLEAN_DEFAULT_MS),
        .replicated_disks = options->data_id != NULL,
        .confirm = OPTION(confirm, false),
        .overload = OPTION(overload, KEMARI_OVERLOAD_POLICY_THROTTLE),
        .staging = OPTION(staging, KEMARI_STAGING_DEFAULT),
    };
#undef OPTION

    if (!parse_uuid("instance", options->instance, &s->instance, errp) ||
        !parse_uuid("peer", options->peer, &s->peer, errp)) {
        return false;
    }
    if (qemu_uuid_is_equal(&s->instance, &s->peer)) {
        error_setg(errp, "a QEMU can't be its own peer");
        return false;
    }
    if (!check_numbers(s, errp)) {
        return false;
    }
    s->heartbeat_ms = MIN(s->heartbeat_ms,
                          s->timeout_ms / KEMARI_HEARTBEATS_PER_TIMEOUT);
    if (options->data_id) {
        return parse_uuid("data-id", options->data_id, &s->data_id, errp);
    }
    if (settings.replicated_disks) {
        error_setg(errp,
                   "this QEMU has replicated disks, so data-id is required");
        return false;
    }
    return true;
}

void kemari_settings_store(const KemariSettings *s)
{
    settings = *s;
}

void kemari_settings_use_replicated_disks(void)
{
    settings.replicated_disks = true;
}

void kemari_settings_set_compressed(bool on)
{
    qatomic_set(&settings.compressed, on);
}

void kemari_settings_limit_staging(uint64_t bytes)
{
    qatomic_set_u64(&settings.staging, MIN(settings.staging, bytes));
}
