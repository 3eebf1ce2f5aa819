/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_VM_H
#define KMR_DAEMON_VM_H

/*
 * The VM table has an entry for each VM of the cluster, including the VMs for
 * which this node only votes. All events reach a VM's state machine
 * (core/pair.h) through kmr_vm_step().
 *
 * The nodes vote on which QEMU may run each guest (core/consensus.h). A "step"
 * handles one event, and a VM is "dormant" while it is stopped on all nodes.
 */

#include <stdbool.h>
#include <stdint.h>

#include "common/proc.h"
#include "core/event.h"
#include "core/ownership_record.h"
#include "core/pair.h"
#include "core/process.h"
#include "core/verify.h"
#include "daemon/context.h"

/* The result of the last boot or restore by this kemarid. */
struct kmr_boot_result {
    uint64_t ended_mono_us;       /* 0 before the first one has ended */
    char failure[KMR_REASON_MAX]; /* "" after a success */
};

/*
 * A struct kmr_vm is never freed or moved, but it is reused for another VM
 * after an eviction.
 */
struct kmr_vm {
    struct kmr_daemon *daemon;
    uint64_t active_ms;   /* when the VM was created, or last not dormant */
    struct kmr_pair pair; /* the state machine; pair.vm is the VM's name */
    struct kmr_process lifecycle; /* start and exit of the local QEMU */
    struct kmr_proc proc;         /* the local QEMU; pid 0 if unknown */
    struct kmr_vm_config config;  /* see kmr_vm_configure() */
    uint32_t guest_mib;           /* the guest's memory, or 0 if unknown */
    uint32_t huge_mib;            /* the part of it in huge pages */

    /* Each of these strings is empty while its value is unknown. */
    char xml_path[256];              /* the resource's `config` parameter */
    char resource[KMR_RESOURCE_MAX]; /* the Pacemaker resource's ID */
    char replica_uuid[KMR_UUID_MAX]; /* QEMU's ID for the local disk replica */

    struct kmr_verify_run verify; /* the current or last online verify */
    uint8_t sync_channels;        /* from the last INVITE or READY; 0 means 1 */
    /* the hash of live_domain.h at the last invitation, or 0 */
    uint64_t invited_settings;

    /* Each of these members is managed by the module named. */
    struct kmr_qmp_client *monitor; /* qemu_monitor.c */
    char *primary_xml;              /* domain_config.c */
    char partner[KMR_NODE_MAX];     /* chronicle.c */
    bool has_fault;                 /* chronicle.c */
    struct kmr_boot_result boot;    /* dispatch.c */
    bool health_attr_cleared;       /* host_health.c */
    pid_t oom_pid;                  /* oom_score.c */
    int oom_score;                  /* oom_score.c */
    uint64_t stuck_ms;              /* overdue_fencing.c */
    unsigned used_percent;          /* replica_watch.c */
    bool first_monitor;             /* resource_action.c */

    /*
     * These parts are private to their modules. A module's attach function
     * allocates its part. Its detach function runs at eviction: it cancels all
     * timers and callbacks that refer to the part, and frees the part.
     */
    struct kmr_dispatch *dispatch;
    struct kmr_domain_prepare *prepare;
    struct kmr_engine_driver *engine;
    struct kmr_frame_relay *relay;
    struct kmr_guest_watch *guest;
    struct kmr_image_rescue *rescue;
    struct kmr_local_replica *replica;
    struct kmr_replica_watch *replica_watch;
    struct kmr_memory_keeper *keeper;
    struct kmr_mismatch *mismatch;
    struct kmr_network_watch *network;
    struct kmr_node_attrs *attrs;
    struct kmr_nvram_watch *nvram;
    struct kmr_off_watch *off;
    struct kmr_online_verify *verifier;
    struct kmr_persist *persist;
    struct kmr_qemu *qemu;
    struct kmr_qemu_binary *binary;
    struct kmr_read_only_watch *read_only;
    struct kmr_side_watch *side;
    struct kmr_standby_invite_state *invite;
    struct kmr_status *status;
    struct kmr_storage_fence *storage_fence;
    struct kmr_storage_watch *storage;
};

/*
 * Returns the VM called `name`. With `create`, an unknown VM is added, which
 * may evict a dormant one. Returns NULL if the VM is unknown and `create` is
 * false, if the name is invalid, or if KMR_VMS_MAX VMs are in use.
 */
struct kmr_vm *kmr_vm_lookup(struct kmr_daemon *daemon, const char *name,
                             bool create);

/*
 * Drops a VM and its state file. For R3 that is a lost file: if the name is
 * used again, this node gets a new voter ID. Returns 0, or -EBUSY unless the VM
 * is dormant, and its files are written.
 */
int kmr_vm_forget(struct kmr_daemon *daemon, const char *name);

/* Treats an unknown VM as forgotten, so that no peer's status adds it. */
void kmr_vm_ignore(struct kmr_daemon *daemon, const char *name);

/* Returns true if the VM was forgotten, and has not been added since. */
bool kmr_vm_is_forgotten(const struct kmr_daemon *daemon, const char *name);

/* Derives the VM's settings from kemari.conf and from `guest_mib`. */
void kmr_vm_configure(struct kmr_vm *vm);

/*
 * Runs the VM's state machine on `event`, and executes the actions ("effects")
 * that it requests. The event's `now_ms` and `fresh` are filled in. If a step
 * is already running, the event is copied and handled right after that step.
 */
void kmr_vm_step(struct kmr_vm *vm, struct kmr_event *event);

/* Calls kmr_vm_step() for every VM, each with its own copy of `event`. */
void kmr_vm_step_all(struct kmr_daemon *daemon, const struct kmr_event *event);

#endif
