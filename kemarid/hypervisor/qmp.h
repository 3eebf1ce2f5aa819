/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_QMP_H
#define KMR_HYPERVISOR_QMP_H

/*
 * The engine's JSON (docs/develop/internal-interfaces.md), read strictly: a missing or
 * mistyped member that is not optional, an unknown state, a number out of
 * range or a duplicate key is -EBADMSG. No I/O here.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/pair.h"

#define KMR_QMP_REASON_MAX 256

struct kmr_qmp_quantiles {
    uint64_t p50, p95, p99, max;
};

struct kmr_qmp_status {
    enum kmr_engine_role role;
    enum kmr_engine state;
    uint64_t generation;
    char instance[37];               /* "" when not prepared */
    char peer[37];                   /* "" when not prepared; not in events */
    char reason[KMR_QMP_REASON_MAX]; /* cut off when longer; "" */
    uint64_t checkpoint;
    /* query-kemari only, else 0: */
    uint64_t checkpoints, pages, bytes, held_requests, held_packets, lag_ms;
    struct kmr_qmp_quantiles freeze_us, ack_us;
    uint64_t silent_ms;
    struct kmr_disk_list disks;
    /* query-kemari and KEMARI_OVERLOAD */
    uint64_t throttle; /* percent of the last second */
    bool overload;     /* the guest dirties memory too fast */
    bool unprotected;  /* ... and we are to go on without the standby */
};

/* Data of a KEMARI_STATE event. 0 or -EBADMSG. */
int kmr_qmp_parse_event(const char *json, struct kmr_qmp_status *ret_status);

/* Data of a KEMARI_OVERLOAD event: instance, generation, throttle, overload and
 * unprotected. */
int kmr_qmp_parse_overload(const char *json, struct kmr_qmp_status *ret_status);

/* Whole reply to query-kemari, `{"return": {...}}`. 0 or -EBADMSG. */
int kmr_qmp_parse_query(const char *json, struct kmr_qmp_status *ret_status);

/* From the whole reply to query-migrate: transferred share of RAM, 0..100
 * (100 when status is "kemari"). 0 or -EBADMSG. */
int kmr_qmp_parse_migrate(const char *json, unsigned *ret_percent);

/* The run state in the whole reply to query-status. 0 or -EBADMSG. */
int kmr_qmp_parse_run_state(const char *json, char *ret_status, size_t size);

/* ---- data of QEMU's own events; 0 or -EBADMSG ---- */

/* SHUTDOWN: did the guest power itself off? */
bool kmr_qmp_is_guest_shutdown(const char *json);
/* BLOCK_IO_ERROR: the disk as libvirt calls it; was the guest paused by it? */
int kmr_qmp_parse_io_error(const char *json, char *ret_disk, size_t size,
                           bool *ret_stopped);
/* MEMORY_FAILURE: whose memory, and QEMU's name of what becomes of it;
 * `ret_text`: all of it, for people */
int kmr_qmp_parse_memory_failure(const char *json, bool *ret_guest,
                                 char *ret_action, size_t action_size,
                                 char *ret_text, size_t text_size);

/*
 * Commands as JSON text, quoted properly, into `ret_text`; 0 or -ENOSPC.
 * `peer`, `uri` may be NULL where the command has none.
 */
#define KMR_QMP_COMMAND_MAX 1024
struct kmr_qmp_settings {
    uint32_t timeout_ms; /* a peer that is silent for so long is lost */
    const char *overload;
    uint32_t staging_mib;
    const char *copy; /* of own disks; NULL: they are shared */
    uint32_t
        heartbeat_interval_ms; /* between two signs of life; 0: the default */
    uint32_t interval_ms;   /* between two idle checkpoints; 0: the default */
    uint32_t max_in_flight; /* checkpoints */
};
int kmr_qmp_prepare(const char *instance, const char *peer, uint64_t generation,
                    const struct kmr_qmp_settings *settings, char *ret_text,
                    size_t size);
int kmr_qmp_set_capability(char *ret_text, size_t size); /* x-kemari: true */
/* The keys of a stream over TLS: the object is made anew (what is in `dir` may
 * be newer; removing may fail, it may be the first time), then used; `kind` is
 * "psk" or "x509". Or, with NULL, no TLS. `server`: the standby's side.
 * `sync_rate_mib_s`: MiB a second, of the copy that a new standby gets. */
int kmr_qmp_remove_tls_creds(bool server, char *ret_text, size_t size);
int kmr_qmp_add_tls_creds(const char *kind, const char *dir, bool server,
                          char *ret_text, size_t size);
int kmr_qmp_set_parameters(const char *kind, bool server,
                           uint32_t sync_rate_mib_s, char *ret_text,
                           size_t size);
int kmr_qmp_migrate(const char *uri, bool incoming, char *ret_text,
                    size_t size); /* `migrate` or `migrate-incoming` */
/* CONFIRM, RELEASE, TAKEOVER, HANDOVER, RETRY, REPORT or RESTART. */
int kmr_qmp_engine_command(enum kmr_command order, const char *instance,
                           uint64_t generation, char *ret_text, size_t size);

/* A command without arguments. */
#define KMR_QMP(name) "{\"execute\":\"" name "\"}"

#endif
