/*
 * Kemari: the settings of a pair
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_SETTINGS_H
#define MIGRATION_KEMARI_SETTINGS_H

#include "qapi/qapi-types-kemari.h"
#include "qemu/atomic.h"
#include "qemu/units.h"
#include "qemu/uuid.h"

/* The longest time between two checkpoints, if no output triggers one */
#define KEMARI_INTERVAL_DEFAULT_MS 100
#define KEMARI_INTERVAL_MAX_MS 10000

/* The limit for checkpoints that are sent but not yet acknowledged */
#define KEMARI_IN_FLIGHT_DEFAULT 2
#define KEMARI_MAX_IN_FLIGHT 8

/* The timeout for a silent peer */
#define KEMARI_TIMEOUT_DEFAULT_MS 5000
#define KEMARI_TIMEOUT_MIN_MS 100
#define KEMARI_TIMEOUT_MAX_MS 600000

/*
 * The timeout for a peer that sends heartbeats while its main loop is blocked
 */
#define KEMARI_BUSY_DEFAULT_MS 30000
#define KEMARI_BUSY_MAX_MS 3600000

/* The interval at which the standby tests that it can load a checkpoint */
#define KEMARI_TRIAL_DEFAULT_MS 300000
#define KEMARI_TRIAL_MIN_MS 100

/* The bounds of the time between two heartbeats */
#define KEMARI_HEARTBEAT_MIN_MS 5
#define KEMARI_HEARTBEATS_PER_TIMEOUT 4

#define KEMARI_SYNC_CHANNELS_MAX 16

/* The time between two passes that clear the write-intent bitmaps */
#define KEMARI_CLEAN_DEFAULT_MS 10000

/* The size of the staging buffer, which holds the changes in flight */
#define KEMARI_STAGING_DEFAULT (128 * MiB)
#define KEMARI_STAGING_MIN (64 * MiB)
#define KEMARI_STAGING_MAX (64 * GiB)

/*
 * The arguments of x-kemari-prepare; see qapi/kemari.json.  That command is
 * refused while a stream exists, so the stream threads read them without a
 * lock.
 */
typedef struct KemariSettings {
    bool prepared;              /* x-kemari-prepare has succeeded. */
    QemuUUID instance;
    QemuUUID peer;
    uint32_t timeout_ms;
    uint32_t busy_timeout_ms;
    uint32_t interval_ms;
    uint32_t min_interval_ms;
    uint32_t max_in_flight;
    uint32_t max_workers;
    uint8_t sync_channels;
    uint32_t trial_ms;
    uint32_t heartbeat_ms;
    uint32_t clean_ms;
    bool replicated_disks;
    QemuUUID data_id; /* identifies the contents of the local replica */
    bool confirm;               /* Hold output until x-kemari-confirm. */
    KemariOverloadPolicy overload;
    bool compressed;            /* requested, and then negotiated; atomic */

    /*
     * The size of the staging buffer in bytes.  The stream thread lowers it to
     * the peer's size, without the BQL.  Other threads use qatomic_read_u64().
     */
    aligned_uint64_t staging;
} KemariSettings;

/* Only the functions below change the settings. */
extern const KemariSettings *const kemari_settings;

/**
 * kemari_settings_parse:
 *
 * Fill @s from @options and the defaults.  Fails if an option is invalid.
 */
bool kemari_settings_parse(const KemariPrepareOptions *options,
                           KemariSettings *s, Error **errp);

/**
 * kemari_settings_store:
 *
 * Make @s the settings of the next stream.  Called with the BQL held.
 */
void kemari_settings_store(const KemariSettings *s);

/**
 * kemari_settings_use_replicated_disks:
 *
 * Note that the disks are replicas, ahead of the first x-kemari-prepare.  They
 * never become shared again.  Called with the BQL held.
 */
void kemari_settings_use_replicated_disks(void);

/**
 * kemari_settings_set_compressed:
 *
 * Request compression, or note whether the primary has requested it.
 */
void kemari_settings_set_compressed(bool on);

/**
 * kemari_settings_limit_staging:
 *
 * Lower the size of the staging buffer to @bytes.  Called in the handshake.
 */
void kemari_settings_limit_staging(uint64_t bytes);

#endif
