/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_CONFIG_H
#define KMR_COMMON_CONFIG_H

/* kemari.conf: `key = value` under `[section]`, # or ; for comments. An
 * unknown section or key is an error: a typo must not be a default. */

#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <stdint.h>

#include "core/health.h"
#include "core/timeouts.h"
#include "common/health_limits.h"
#include "core/guest_fault.h"

#define KMR_CONFIG_TEXT_MAX 256
#define KMR_CONFIG_LINE_MAX 1024

/* How the streams between QEMUs are kept from others. */
enum kmr_tls {
    KMR_TLS_AUTO, /* each with a key of its own, if the cluster has one */
    KMR_TLS_NO,
    KMR_TLS_PSK,
    KMR_TLS_X509
};
const char *kmr_tls_text(enum kmr_tls tls);

struct kmr_config {
    char node_name[KMR_CONFIG_TEXT_MAX]; /* [node] name; "": the cluster's */
    char replication_address[KMR_CONFIG_TEXT_MAX]; /* [node] */
    unsigned port_first, port_last;     /* [node] replication_ports = A-B */
    uint32_t heartbeat_port;            /* [cluster] heartbeat_port; 0: none */
    uint32_t beat_ms;                   /* [cluster] beat_ms */
    enum kmr_tls tls;                   /* [replication] tls */
    char tls_dir[KMR_CONFIG_TEXT_MAX];  /* [replication] tls_dir */
    uint32_t sync_rate_mib_s;           /* [replication] 1 .. 100000 */
    uint32_t verify_rate_mib_s;         /* [replication] 1 .. 100000 */
    uint32_t interval_ms;               /* [replication] 1 .. 10000 */
    uint32_t max_in_flight;             /* [replication] 1 .. 8 */
    char emulator[KMR_CONFIG_TEXT_MAX]; /* [engine] */
    const char *overload;               /* [overload] policy */
    uint32_t staging_mib;               /* [overload] 64 .. 65536 */
    char libvirt_uri[KMR_CONFIG_TEXT_MAX]; /* [libvirt] uri */
    char fabric[KMR_CONFIG_TEXT_MAX];      /* [fencing] fabric_devices */
    bool degraded_monitor;                 /* [pacemaker]; default no */
    char self_fence_command
        [KMR_CONFIG_TEXT_MAX];          /* [fencing]; "": the kernel's reboot */
    unsigned settle_ms;                 /* [fencing] 0 .. 120000 */
    char log_file[KMR_CONFIG_TEXT_MAX]; /* [log] file */
    int log_level;                      /* [log] level */
    struct kmr_timeouts limits;         /* [limits] NAME_ms */
    struct kmr_health_limits health;    /* [health] */
    struct kmr_move_limits moves;       /* [health] parallel_moves, ... */
    char priority[KMR_CONFIG_LINE_MAX]; /* [health] priority = VM VM ... */
    bool network_probes;                /* [health]; default yes */
    struct kmr_guest_policy policy;     /* [io_error] policy, [guest] */
    char dump_dir[KMR_CONFIG_TEXT_MAX]; /* [guest] dump_dir */
};

/* Defaults that need no file. */
void kmr_config_init(struct kmr_config *config);

/* The configured one, or ours if it is installed; "": that of the domain. */
const char *kmr_config_emulator(const struct kmr_config *config);

/* 0, -ENOENT, another -errno, or -EBADMSG; `ret_error` names file and line.
 */
int kmr_config_read(const char *path, struct kmr_config *config,
                    char *ret_error, size_t size);
/* The same, of a file that is open. */
int kmr_config_parse(struct kmr_config *config, FILE *file, const char *path,
                     char *ret_error, size_t size);

#endif
