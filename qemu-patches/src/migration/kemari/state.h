/*
 * Kemari: the settings and the state of this QEMU
 *
 * Two QEMUs form a pair: the primary runs the guest, and sends checkpoints to
 * the standby over the migration's connection, the stream.  The cluster
 * manager names each of the two processes by a UUID, its instance.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_STATE_H
#define MIGRATION_KEMARI_STATE_H

#include "io/channel.h"
#include "qapi/qapi-types-kemari-common.h"
#include "qemu/notify.h"
#include "qemu/units.h"
#include "qemu/uuid.h"

/* The longest time between two checkpoints, if no output triggers one */
#define KEMARI_INTERVAL_DEFAULT_MS 100
#define KEMARI_INTERVAL_MAX_MS 10000

/* The limit for checkpoints that are sent but not yet acknowledged */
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

#define KEMARI_HEARTBEAT_MIN_MS 5

/* The time between two passes that clear the write-intent bitmaps */
#define KEMARI_CLEAN_DEFAULT_MS 10000

/* The size of the staging buffer, which holds the pages of one checkpoint */
#define KEMARI_STAGING_DEFAULT (128 * MiB)
#define KEMARI_STAGING_MIN (64 * MiB)
#define KEMARI_STAGING_MAX (64 * GiB)

/* The BQL protects all fields, unless a comment says otherwise. */
typedef struct KemariVM {
    KemariRole role;
    KemariState state;
    bool prepared;              /* x-kemari-prepare has succeeded. */
    bool guest_ran;             /* The guest has run in this QEMU. */
    uint64_t generation;        /* generation of the last accepted command */
    char *reason;               /* explanation of the last state change */
    KemariCause cause;          /* why the stream failed; atomic, no BQL */
    KemariPostcopy postcopy;
    bool compressed;            /* requested, and then negotiated; atomic */

    /*
     * The arguments of x-kemari-prepare; see qapi/kemari.json.  That command
     * is refused while a stream exists, so the stream threads read them
     * without a lock.
     */
    QemuUUID instance;
    QemuUUID peer;
    uint32_t timeout_ms;
    uint32_t busy_timeout_ms;
    uint32_t interval_ms;
    uint32_t min_interval_ms;
    uint32_t max_in_flight;
    uint8_t sync_channels;
    uint32_t trial_ms;
    uint32_t heartbeat_ms;
    uint32_t clean_ms;
    bool replicated_disks;
    QemuUUID data_id; /* identifies the contents of the local replica */
    bool confirm;               /* Hold output until x-kemari-confirm. */
    KemariOverloadPolicy overload;

    /*
     * The size of the staging buffer in bytes.  The stream thread lowers it to
     * the peer's size, without the BQL.  Other threads use qatomic_read_u64().
     */
    aligned_uint64_t staging;

    /*
     * The open stream, or NULL.  Monitor commands use it to shut the stream
     * down.
     */
    QIOChannel *ioc;
} KemariVM;

extern KemariVM kemari;

/**
 * kemari_add_state_notifier:
 *
 * Call @notifier in each kemari_set_state(), after the change and before the
 * event.  Notifiers must not depend on each other, or change the state.
 */
void kemari_add_state_notifier(Notifier *notifier);

/**
 * kemari_set_state:
 *
 * Enter @role and @state, and emit KEMARI_STATE with the formatted
 * explanation.  Called with the BQL held.
 */
void kemari_set_state(KemariRole role, KemariState state, const char *reason,
                      ...) G_GNUC_PRINTF(3, 4);

/**
 * kemari_open_stream:
 *
 * Store a new reference to @ioc in kemari.ioc.  Called with the BQL held.
 */
void kemari_open_stream(QIOChannel *ioc);

/**
 * kemari_close_stream:
 *
 * Shut the stream down, if there is one, and clear kemari.ioc.  All waits for
 * the peer then fail.  Called with the BQL held.
 */
void kemari_close_stream(void);

/**
 * kemari_check_command:
 *
 * Check that a command is addressed to this @instance, and that its
 * @generation is newer than that of all earlier commands.
 *
 * The generation is a fencing token.  A command that was delayed, for example
 * in a hung libvirtd, must not take effect after the cluster has decided
 * otherwise.  The caller stores the generation when it accepts the command.
 */
bool kemari_check_command(const char *instance, uint64_t generation,
                          Error **errp);

#endif
