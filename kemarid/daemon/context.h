/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_CONTEXT_H
#define KMR_DAEMON_CONTEXT_H

/*
 * The daemon context holds the settings, the connections and the VMs of one
 * kemarid. main.c creates it, and every module of daemon/ receives it.
 *
 * The modules of daemon/ connect the state machines of core/ to the outside.
 * They turn input from corosync, libvirt, QEMU and clients into events, and
 * they execute the effects that core/ returns. All of them run in the thread of
 * the event loop, so there are no locks. See docs/develop/architecture.md.
 */

#include <stdbool.h>
#include <stdint.h>

#include <glib.h>

#include "common/config.h"
#include "common/loop.h"
#include "core/event.h"
#include "core/group.h"
#include "core/memory_meter.h"
#include "hypervisor/qmp_client.h"

#define KMR_VMS_MAX 256 /* VMs in memory at a time */
#define KMR_STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define KMR_RUN_DIR "/run/kemari"
#define KMR_READ_ONLY_SUFFIX ".read-only"      /* see read_only_watch.c */
#define KMR_RECORDING KMR_RUN_DIR "/recording" /* see state/recorder.h */

/* A child process gets this long to read a path that may be on NFS. */
#define KMR_FILE_READ_TIMEOUT_MS 5000u

/* Several client requests fail with these messages. */
#define KMR_TEXT_NO_CLUSTER \
    "this node is not in the cluster; run: pcs cluster start"
#define KMR_TEXT_NO_QUORUM \
    "the cluster has no quorum; run: pcs cluster start --all"

struct kmr_daemon;
struct kmr_vm;

/*
 * Lower modules call dispatch.c through these hooks. This keeps the call graph
 * free of cycles, which tests/lint/layers checks.
 */
struct kmr_hooks {
    /* Runs the VM's state machine once, and executes its effects. */
    void (*step)(struct kmr_vm *vm, struct kmr_event *event);
    /* Allocates the modules' private state for a new VM. */
    void (*attach)(struct kmr_vm *vm);
    /* Loads a VM that was first named after kemarid had started. */
    void (*discovered)(struct kmr_vm *vm);
    /* Unloads a VM that is stopped everywhere. Returns false to keep it. */
    bool (*evict)(struct kmr_vm *vm);
    /* Reports that this node has left the process group on purpose. */
    void (*left_group)(struct kmr_daemon *daemon);
    /* Sends this node's status soon, for the modules that it is made from. */
    void (*status_changed)(struct kmr_daemon *daemon);
    /* Adds an event to the history, which is sent with broadcast.h. */
    void (*record)(struct kmr_daemon *daemon, const char *vm, const char *from,
                   const char *to, const char *object, const char *reason);
    /* Reports the exit of the VM's QEMU, while `vm->proc` still names it. */
    void (*qemu_exited)(struct kmr_vm *vm);
    /* These callbacks receive the events of each QMP connection. */
    const struct kmr_qmp_client_ops *monitor;
};

struct kmr_daemon {
    const struct kmr_hooks *hooks;
    uint64_t boot; /* identifies this boot of the node; never 0 */

    struct kmr_config config;
    const char *config_path;
    bool config_given; /* The path came from -c, so the file must exist. */

    bool loaded;           /* The state files have been read. */
    bool fencer_connected; /* Pacemaker's fencer is connected. */
    bool starts_inhibited; /* The node was fenced and has not rebooted. */
    bool shutting_down;    /* kemarid exits after leaving the consensus. */
    bool failed;           /* kemarid will exit with status 1. */

    struct kmr_cpg *cpg;         /* NULL after this node was fenced */
    struct kmr_udp_channel *udp; /* NULL if heartbeats are off */
    struct kmr_attr *attr;
    struct kmr_fencewatch *fencewatch;
    struct kmr_ipc *ipc;
    struct kmr_eventlog *events;
    struct kmr_recorder *recorder;

    /* Each writer has threads, so a vote never waits for another file. */
    struct kmr_statefile *state_writer;    /* VM.state */
    struct kmr_statefile *mismatch_writer; /* VM.mismatches, VM.read-only */
    struct kmr_statefile *run_writer;      /* files in KMR_RUN_DIR */

    struct kmr_group group; /* the kemarids of the cluster, with this one */
    struct kmr_vm *vms[KMR_VMS_MAX];
    unsigned vm_count;
    /* Peers that have yet to forget these names must not bring them back. */
    GQueue forgotten;
    /*
     * This has the text of each VM.state, VM.mismatches and VM.read-only, by
     * the file's name. Only the startup reads them, because their file system
     * may hang later.
     */
    GData *file_texts;

    /* Each of the following members is managed by the module named. */
    unsigned audit_threads;                      /* audit_log.c */
    struct kmr_chronicle *chronicle;             /* chronicle.c */
    GQueue task_calls, task_executions;          /* cluster_task.c */
    struct kmr_timer dbus_policy_timer;          /* dbus_policy.c */
    bool dbus_policy_failed;                     /* dbus_policy.c */
    struct kmr_definition_watch *definitions;    /* definition_watch.c */
    struct kmr_timer shutdown_timer;             /* dispatch.c */
    unsigned last_port_offset;                   /* engine_driver.c */
    struct kmr_history *history;                 /* history.c */
    struct kmr_history_queries *history_queries; /* history_query.c */
    struct kmr_host_health *health;              /* host_health.c */
    struct kmr_probe_ports *probe_ports;         /* probe_ports.c */
    struct kmr_host_survey *survey;              /* host_survey.c */
    unsigned store_children;                     /* local_replica.c */
    struct kmr_base_digests *base_digests;       /* base_digest.c */
    struct kmr_timer watchdog_timer;             /* main.c */
    struct kmr_timer memory_timer;               /* memory_keeper.c */
    bool memory_is_short;                        /* memory_keeper.c */
    struct kmr_memory_watch *memory_watch;       /* memory_watch.c */
    struct kmr_memory_meter memory_meter;        /* memory_watch.c */
    struct kmr_timer membership_timer;           /* membership.c */
    uint64_t connected_mono_us;                  /* membership.c */
    struct kmr_timer network_timer;              /* network_watch.c */
    int probe_fd;                                /* network_watch.c */
    struct kmr_timer purge_timer;                /* node_attrs.c */
    struct kmr_notify *notify;                   /* notify.c */
    struct kmr_timer fencing_timer;              /* overdue_fencing.c */
    struct kmr_peer_fence *peer_fences;          /* peer_fence.c */
    struct kmr_pending_request *pending;         /* pending_request.c */
    struct kmr_releases releases;                /* qemu_binary.c */
    struct kmr_job *emulator_job;                /* qemu_binary.c */
    struct kmr_emulator_scan *emulators;         /* qemu_binary.c */
    uint64_t ignored_count, ignored_log_ms;      /* peer_messages.c */
    char room[KMR_ROOM_MAX];                     /* room.c */
    uint64_t room_due_ms;                        /* room.c */
    struct kmr_self_fence *self_fence;           /* self_fence.c */
    struct kmr_child *config_reader;             /* settings.c */
    struct kmr_timer queue_timer;                /* standby_queue.c */
    struct kmr_timer status_timer;               /* status.c */
    uint64_t status_received_ms[KMR_GROUP_MAX];  /* as in group.members */
    struct kmr_filepoll *state_poll;             /* storage_watch.c */
    struct kmr_timer state_timer;                /* storage_watch.c */
    GQueue deferred_events;                      /* vm.c */
    bool stepping;                               /* vm.c */
};

#endif
