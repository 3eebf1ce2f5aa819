/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_QMP_H
#define KMR_HYPERVISOR_QMP_H

/*
 * Builds and parses the QMP messages of QEMU and its Kemari engine
 * (the QAPI schema). qmp_client.h does the I/O.
 *
 * Parsers take an event's "data" object, or a command's complete reply. They
 * return 0, or -EBADMSG for a missing or mistyped member, an unknown state, a
 * number out of range, or a duplicate key.
 *
 * Builders write one line of JSON to `ret_text`, and return 0 or -ENOSPC.
 *
 * The engine is Kemari's code in QEMU, which sends checkpoints from the primary
 * to the standby over a connection called the stream. A command for it names
 * the QEMU process by a UUID, its instance, and carries a growing number, the
 * generation, so that the engine can refuse a delayed command.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/pair.h"
#include "core/spare_state.h"
#include "core/transport.h"

#define KMR_QMP_REASON_MAX 256

struct kmr_qmp_quantiles {
    uint64_t p50, p95, p99, max;
};

struct kmr_qmp_status {
    enum kmr_engine_role role;
    enum kmr_engine_cause cause;
    enum kmr_engine state;
    enum kmr_postcopy_status postcopy;
    uint64_t generation;
    char instance[37];               /* "" before x-kemari-prepare */
    char peer[37];                   /* likewise, and "" in events */
    char reason[KMR_QMP_REASON_MAX]; /* for people; may be truncated */
    uint64_t checkpoint;             /* the number of the last one committed */
    /*
     * Only query-kemari sets these members. Held disk requests and packets wait
     * for a checkpoint's commit, and `lag_ms` is the time since the last one. A
     * checkpoint freezes the guest, and then awaits the standby's ack.
     */
    uint64_t checkpoints, pages, bytes, held_requests, held_packets, lag_ms;
    struct kmr_qmp_quantiles freeze_us, ack_us, hold_us;
    uint64_t frozen_us; /* the sum of all freezes */
    uint64_t silent_ms; /* how long QEMU has waited for data from its peer */
    struct kmr_disk_list disks;
    struct kmr_stream_load stream;
    struct kmr_feed feed;
    /* query-kemari and KEMARI_OVERLOAD set these members. */
    uint64_t throttle; /* percent of the last second */
    bool overload;     /* The guest dirties memory too fast. */
    bool unprotected;  /* The overload policy drops the standby. */
};

/* Returns QEMU's name of an enum kmr_bottleneck, or NULL if it has none. */
const char *kmr_qmp_bottleneck_text(unsigned bottleneck);

/* Parses a KEMARI_STATE event. */
int kmr_qmp_parse_event(const char *json, struct kmr_qmp_status *ret_status);

/* Parses a KEMARI_OVERLOAD event, which sets only the instance, the generation
 * and the overload members. */
int kmr_qmp_parse_overload(const char *json, struct kmr_qmp_status *ret_status);

/* Parses the reply to query-kemari. */
int kmr_qmp_parse_query(const char *json, struct kmr_qmp_status *ret_status);

/* The state of the copy of the RAM. The sizes are 0 unless it is running. */
struct kmr_qmp_migration {
    unsigned percent; /* It falls when a further pass begins. */
    uint64_t ram_bytes;
    uint64_t sent_bytes; /* in all passes */
};

/* Parses the reply to query-migrate. */
int kmr_qmp_parse_migrate(const char *json,
                          struct kmr_qmp_migration *ret_migration);

/* Gets the run state, such as "running", from the reply to query-status. */
int kmr_qmp_parse_run_state(const char *json, char *ret_status, size_t size);

/* Parses the reply to query-memory-size-summary. Returns 0 if it is invalid. */
uint64_t kmr_qmp_parse_memory_bytes(const char *json);

/* A buffer of this size is large enough for the builders. */
#define KMR_QMP_COMMAND_MAX 1024

struct kmr_qmp_settings {
    uint32_t timeout_ms;  /* silence until the stream counts as broken */
    const char *overload; /* the policy: throttle, wait or unprotected */
    uint32_t staging_mib; /* the buffer for the memory in a checkpoint */
    const char *data_id;  /* this node's replica ID; NULL with shared disks */
    uint32_t heartbeat_interval_ms; /* 0 for the engine's default */
    uint32_t interval_ms;     /* between idle checkpoints; 0 for the default */
    uint32_t min_interval_ms; /* between any two; 0 to `interval_ms` */
    uint32_t max_in_flight;   /* unacknowledged checkpoints */
    uint32_t sync_channels;   /* connections for the memory; 0 means 1 */
};

/* Builds x-kemari-prepare, which pairs the QEMU `instance` with `peer` (may be
 * NULL). */
int kmr_qmp_prepare(const char *instance, const char *peer, uint64_t generation,
                    const struct kmr_qmp_settings *settings, char *ret_text,
                    size_t size);

/* Builds the command that enables the migration capability x-kemari. */
int kmr_qmp_set_capability(char *ret_text, size_t size);

/* A QEMU has TLS credentials for each of these uses. */
enum kmr_qmp_keys {
    KMR_QMP_KEYS_PRIMARY,
    KMR_QMP_KEYS_STANDBY, /* These are a server's, and also serve a spare. */
    KMR_QMP_KEYS_FEED
};

/*
 * Builds the object-del of the TLS credentials, which are recreated for each
 * stream to pick up new keys. The command fails harmlessly the first time.
 */
int kmr_qmp_remove_tls_creds(enum kmr_qmp_keys keys, char *ret_text,
                             size_t size);

/*
 * Builds the object-add of the credentials in `dir`. `kind` is "psk" or "x509".
 */
int kmr_qmp_add_tls_creds(const char *kind, const char *dir,
                          enum kmr_qmp_keys keys, char *ret_text, size_t size);

/* Builds migrate-set-parameters with the credentials and the bandwidth limit of
 * the initial synchronization. A NULL `kind` disables TLS. */
int kmr_qmp_set_parameters(const char *kind, enum kmr_qmp_keys keys,
                           uint32_t sync_rate_mib_s, char *ret_text,
                           size_t size);

/* Builds migrate, or migrate-incoming if `incoming` is true. */
int kmr_qmp_migrate(const char *uri, bool incoming, char *ret_text,
                    size_t size);

/* Builds x-kemari-spare, which listens for a feed. */
int kmr_qmp_spare(const char *uri, bool tls, char *ret_text, size_t size);

struct kmr_qmp_feed {
    const char *spare, *uri;
    bool tls;
    uint32_t rate_mib_s, interval_ms;
};

/* Builds x-kemari-feed. */
int kmr_qmp_feed(const struct kmr_qmp_feed *feed, char *ret_text, size_t size);

/* Builds x-kemari-postcopy, which replaces both of those commands. */
int kmr_qmp_postcopy(const char *uri, bool hybrid, char *ret_text, size_t size);

/* Builds an x-kemari-* command. `command` must be CONFIRM, RELEASE, TAKEOVER,
 * HANDOVER, RETRY_IO, REPORT_IO or RESTART. */
int kmr_qmp_engine_command(enum kmr_command command, const char *instance,
                           uint64_t generation, char *ret_text, size_t size);

/* Expands to the JSON of a command without arguments. */
#define KMR_QMP(name) "{\"execute\":\"" name "\"}"

/* Changes the bandwidth limit of a running synchronization. */
int kmr_qmp_set_bandwidth(uint32_t rate_mib_s, char *ret_text, size_t size);

#endif
