/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_NODE_H
#define KMR_TESTS_SIM_NODE_H

/* A simulated host, with the state of everything that runs on it. */

#include <stdbool.h>
#include <stdint.h>

#include "bounds.h"
#include "command.h"
#include "core/group.h"
#include "core/health_color.h"
#include "core/pair.h"
#include "core/process.h"
#include "core/vote_queue.h"
#include "core/wire.h"
#include "corosync.h"
#include "daemon.h"
#include "libvirt.h"
#include "qmp.h"
#include "replica.h"
#include "scheduler.h"
#include "script.h"
#include "stall.h"

struct sim;

struct sim_node {
    char name[8];
    uint64_t boot; /* the boot ID */
    bool power;
    uint64_t boot_ms; /* when the node powers on */
    enum kmr_color color;
    struct kmr_load load; /* its limits, and what other VMs use */
    struct sim_script script;
    struct sim_stall stall;
    struct sim_deferred deferred[SIM_DEFERRED_MAX];

    /* kemarid */
    bool kemarid;         /* The daemon is running. */
    bool newer;           /* It speaks the next wire version. */
    unsigned incarnation; /* the number of its starts */
    uint64_t restart_ms;  /* when it starts */
    uint64_t leave_ms;    /* when its graceful shutdown ends */
    uint64_t status_ms;   /* when it broadcasts its status */
    uint64_t poll_ms;     /* when it polls QEMU */
    uint64_t tick_ms;     /* the earliest time for its next tick */
    struct kmr_pair pair;
    struct kmr_group group;
    struct kmr_process process;
    struct kmr_vote_queue votes;
    struct kmr_pair_status peer_status[SIM_NODES]; /* unset if `vm` is "" */

    /* The files in /run/kemari, as the last kemarid left them */
    int run_inst; /* 1 + the instance in the pid file, or 0 */
    bool run_pid; /* The file also names a process. */
    enum kmr_want pid_want;
    uint64_t pid_suspended_until_ms;
    bool pid_nonpromotable;
    struct kmr_postcopy pid_postcopy;
    bool has_unsaved;
    struct kmr_unsaved unsaved;

    /* The state file */
    bool has_file;
    struct sim_state_file disk;      /* the durable content */
    struct sim_state_file next;      /* the content that is being written */
    struct sim_state_file submitted; /* the newest content */
    bool writing, queued, changed;
    uint64_t write_ms;               /* when the write completes */
    uint64_t ticket, ticket_writing; /* the numbers of `submitted` and `next` */
    bool disk_full;
    bool write_failed; /* An abandoned start may have been forgotten. */

    /* The guest's disk */
    struct sim_replica replica;
    bool stale;  /* The replica lacks released writes, or is half copied. */
    int copy_of; /* the instance that the replica follows */
    uint32_t copy_has; /* the last output of that instance in the replica */
    bool path_failed;  /* Writes to the disk fail. */

    /* libvirt and QEMU */
    int qemu;          /* the instance that exists here */
    bool unresponsive; /* Neither libvirtd nor QEMU replies. */
    struct sim_libvirt_request virt;
    struct sim_command pending;
    struct sim_qmp_report reports[SIM_QMP_QUEUE];
    unsigned report_count;
    int kill;         /* the instance that is being killed */
    uint64_t kill_ms; /* when it exits */

    /* corosync */
    uint16_t corosync; /* the members as this node sees them */
    bool wait_for_all; /* The node has seen no other since it booted. */
    struct sim_delivery in[SIM_RECV_QUEUE];
    unsigned in_head, in_count;
    int16_t out[SIM_SEND_QUEUE];
    unsigned out_count;
    uint64_t out_ms; /* when out[0] is multicast */

    /* For the invariants */
    bool shutting_down;   /* the pair's value before this step */
    bool claims_takeover; /* likewise */
    uint64_t checked;     /* the generation that was checked last */
    unsigned ticks;       /* the ticks in the second from `ticks_since_ms` */
    uint64_t ticks_since_ms;
};

/* Cuts the node's power. Other nodes notice that only by their timeouts. */
void sim_node_power_off(struct sim *sim, unsigned n);

/* Boots the node, unless it is on. Its kemarid starts a little later. */
void sim_node_power_on(struct sim *sim, unsigned n);

#endif
