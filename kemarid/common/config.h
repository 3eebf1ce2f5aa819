/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_CONFIG_H
#define KMR_COMMON_CONFIG_H

/*
 * The configuration of kemarid and kemari-mced. kemari.conf(5) explains each
 * setting, and setting.c maps the keys to the members below. An unknown key is
 * an error, so that a typo does not silently select a default.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <stdint.h>

#include "core/health.h"
#include "core/timeouts.h"
#include "core/transport.h"
#include "common/health_limits.h"
#include "core/guest_fault.h"

#define KMR_CONFIG_TEXT_MAX 256
#define KMR_CONFIG_LINE_MAX 1024
#define KMR_CONFIG_OVERRIDES_MAX 512
#define KMR_CONFIG_RATE_MAX_MIB_S 100000 /* faster than any link */

/* The encryption of the replication streams. */
enum kmr_tls {
    KMR_TLS_AUTO, /* a key per stream, if corosync has a key to derive from */
    KMR_TLS_NO,
    KMR_TLS_PSK,
    KMR_TLS_X509
};

/* Returns the keyword that kemari.conf uses for `tls`. */
const char *kmr_tls_text(enum kmr_tls tls);

/* The value of a setting that Kemari can decide by itself. */
enum kmr_switch { KMR_SWITCH_AUTO, KMR_SWITCH_NO, KMR_SWITCH_YES };

/* The settings that can differ between VMs. */
struct kmr_vm_config {
    /* [replication] */
    uint32_t sync_channels; /* 0 derives it from the guest's size. */
    uint32_t checkpoint_interval_ms;
    uint32_t checkpoint_period_ms; /* 0 lets output trigger checkpoints. */
    uint32_t max_in_flight;        /* limit on unacknowledged checkpoints */
    enum kmr_switch compression;
    bool spare; /* The VM keeps a permanent spare. */

    /* [overload] */
    const char *overload;       /* policy; a static string */
    uint32_t staging_mib;       /* 0 derives it from the guest's size. */
    enum kmr_switch dirty_ring; /* in place of KVM's dirty bitmap */

    /* [health] */
    bool network_probes;

    /* [timeouts] */
    struct kmr_timeouts timeouts;
};

/* A line of a section such as [overload db0]. */
struct kmr_config_override {
    const struct kmr_setting *setting;
    char vm[KMR_VM_MAX];
    char value[16];
};

/* For how long a bond may be silent while it replaces a link; 0 without one. */
struct kmr_config_pause {
    uint32_t heartbeats_ms; /* It carries all of a host's heartbeats. */
    uint32_t stream_ms;     /* It carries a replication link. */
};

/* A string that the file does not set is empty. */
struct kmr_config {
    /* [node] */
    char node_name[KMR_CONFIG_TEXT_MAX];
    char replication_address[KMR_CONFIG_TEXT_MAX];
    unsigned port_first, port_last; /* replication_ports */
    bool vote_only;
    uint32_t vm_memory_mib; /* 0 derives it from the size of the memory. */

    /* [cluster] */
    uint32_t heartbeat_port; /* 0 disables the UDP channel. */
    uint32_t heartbeat_interval_ms;
    char notify_command[KMR_CONFIG_TEXT_MAX];

    /* [replication] */
    enum kmr_transport transport;
    enum kmr_tls tls;
    char tls_dir[KMR_CONFIG_TEXT_MAX];
    uint32_t sync_rate_mib_s;
    uint32_t max_syncs;
    uint32_t verify_rate_mib_s;

    /* [engine], [libvirt] and [pacemaker] */
    char emulator[KMR_CONFIG_TEXT_MAX];
    char libvirt_uri[KMR_CONFIG_TEXT_MAX];
    char remote_uri[KMR_CONFIG_TEXT_MAX];
    bool degraded_monitor; /* A monitor may return OCF_DEGRADED_PROMOTED. */

    /* [io_error] and [guest] */
    struct kmr_guest_policy policy;
    bool set_clock;
    char dump_dir[KMR_CONFIG_TEXT_MAX];

    /* [fencing] */
    char fabric[KMR_CONFIG_TEXT_MAX]; /* fabric_devices */
    char self_fence_command[KMR_CONFIG_TEXT_MAX];
    uint32_t watchdog_timeout_ms;

    /* [health] */
    struct kmr_health_limits health;
    struct kmr_move_limits moves;
    char priority[KMR_CONFIG_LINE_MAX]; /* move_priority */

    /* [log] */
    char log_file[KMR_CONFIG_TEXT_MAX];
    int log_level; /* a syslog priority */

    /* [timeouts]; see kmr_config_allow_pause() */
    bool has_heartbeat_ms, has_stream_ms; /* The file sets them. */
    struct kmr_config_pause pause;

    struct kmr_vm_config vm; /* the node's values; see kmr_config_for_vm() */
    struct kmr_config_override overrides[KMR_CONFIG_OVERRIDES_MAX];
    unsigned override_count;
};

/* Sets all members to their defaults. */
void kmr_config_init(struct kmr_config *config);

/* Derives the defaults of heartbeat_ms and stream_ms from the `pause`. */
void kmr_config_allow_pause(struct kmr_config *config,
                            struct kmr_config_pause pause);

/* Returns the timeouts that outlast a pause of all links. */
struct kmr_timeouts kmr_config_timeouts_for_pause(uint32_t pause_ms);

/* Returns the configured emulator, or else the oldest installed release.
 * Returns "" if the domain's <emulator> is to be used. */
const char *kmr_config_emulator(const struct kmr_config *config);

/*
 * Returns the settings of the VM `name`, whose guest has `memory_mib` (0 if
 * unknown). They include its overrides, and the values derived from its size.
 * A checkpoint period replaces the checkpoint interval.
 */
struct kmr_vm_config kmr_config_for_vm(const struct kmr_config *config,
                                       const char *name, uint32_t memory_mib);

/*
 * Returns the entries in each vCPU's dirty ring, or 0 for the dirty bitmap.
 * `vm` is the result of kmr_config_for_vm() for this `memory_mib`.
 */
uint32_t kmr_config_dirty_ring_size(const struct kmr_vm_config *vm,
                                    uint32_t memory_mib);

/* Returns the VMs that have a section or a move_priority, to g_strfreev(). */
char **kmr_config_named_vms(const struct kmr_config *config);

/* Returns the VM's position in move_priority. Unlisted VMs come last. */
unsigned kmr_config_rank(const struct kmr_config *config, const char *vm);

/*
 * Applies the file `path` to an initialized `config`. Returns 0, -EBADMSG for
 * invalid content, or an error of open(2) or read(2). On failure `ret_error`
 * names the file and the line, and `config` may be partly changed.
 */
int kmr_config_read(const char *path, struct kmr_config *config,
                    char *ret_error, size_t size);

/* Does the same for an open file. `path` is used only in messages. */
int kmr_config_parse(struct kmr_config *config, FILE *file, const char *path,
                     char *ret_error, size_t size);

/* The engine's dictionary, its index and the buffers of mirrored reads */
#define KMR_CONFIG_DICTIONARY_MIB 64u

/* Returns the size of the primary's shadows for a guest of `memory_mib`. */
uint32_t kmr_config_shadows_mib(const struct kmr_vm_config *vm,
                                uint32_t memory_mib);

/* Returns the MiB that the engine needs beside a guest of `memory_mib`. */
uint32_t kmr_config_engine_mib(const struct kmr_vm_config *vm,
                               uint32_t memory_mib);

/* Returns true if a stream is compressed. A `link_mbit` of 0 is unknown. */
bool kmr_config_compresses(const struct kmr_vm_config *vm, uint32_t link_mbit);

#endif
