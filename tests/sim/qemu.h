/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_QEMU_H
#define KMR_TESTS_SIM_QEMU_H

/*
 * A simulated QEMU process, also called an instance.
 *
 * The guest is a counter. Each number stands for one output, which is both a
 * packet and a disk write.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/engine.h"
#include "core/guest_fault.h"
#include "core/migration.h"
#include "feed.h"

struct sim;

struct sim_inst {
    uint32_t id; /* the number of its UUID */
    uint8_t node;
    bool exists;    /* The process is alive. */
    bool created;   /* The process is or was alive. */
    bool prelaunch; /* libvirtd has yet to resume the guest. */

    /* The engine */
    enum kmr_engine_role role;
    enum kmr_engine state;
    uint64_t generation; /* the generation of the last command */
    int peer;            /* the instance that it was prepared for */
    int link;            /* the other end of the open stream */
    bool frozen;         /* The guest is stopped for a handover. */
    bool buffering;      /* Output waits for acknowledgments. */
    bool acks_stopped;   /* A takeover has begun (R2). */
    bool last;           /* The checkpoint in flight completes a handover. */
    uint64_t acks;       /* the number of acknowledged checkpoints */
    uint64_t arrival_ms; /* when the checkpoint reaches the standby */
    uint64_t ack_ms;     /* when its acknowledgment arrives */
    uint64_t broken_ms;  /* when this end detects a broken stream */
    uint64_t run_ms;     /* when the takeover completes */
    uint64_t work_ms;    /* when the checkpoint interval ends */
    uint64_t stalled_ms; /* since when a disk request hangs */
    uint64_t busy_ms;    /* since when its main loop delays a checkpoint */

    struct sim_feed feed;

    /* Post-copy */
    enum kmr_postcopy_status postcopy;
    unsigned missing;  /* the batches of pages that a target lacks */
    uint64_t pages_ms; /* when the next one is due */

    /* The guest */
    bool running;
    bool reports_errors; /* I/O errors reach the guest, and do not stop it. */
    bool bad_sector;     /* The last I/O error was for a bad sector. */
    bool powers_off;     /* The guest has reacted to the power button. */
    enum kmr_run_state run, sent_run, committed_run;

    /* The number of the last output that has reached each stage */
    uint32_t start;     /* inherited at the boot or takeover */
    uint32_t produced;  /* produced by the guest */
    uint32_t sent;      /* sent in a checkpoint */
    uint32_t committed; /* committed, if this is a standby */
    uint32_t acked;     /* acknowledged by the standby */
    uint32_t released;  /* visible to clients */
    uint32_t written;   /* written to the disk */

    /* For the invariants */
    bool ran;           /* The guest has run at some time. */
    bool booted;        /* It started from the disk, and not by a takeover. */
    bool named;         /* A chosen record has named it as the standby. */
    bool declared_dead; /* A node has announced its death. */
    int parent;         /* the instance from which it took over */
    bool superseded;    /* Another instance continues from output `fork`. */
    uint32_t fork;
    uint32_t inode;        /* the image that it has open */
    uint16_t data;         /* the state of that image; see struct sim_data */
    uint32_t release_rank; /* 1 for the first to release output; 0 for none */
};

/* Returns an instance, or NULL if `index` is -1. */
struct sim_inst *sim_qemu_get(struct sim *sim, int index);

/* Returns the index of the instance with this UUID, or -1. */
int sim_qemu_find(struct sim *sim, const char *id);

/* Writes an instance's UUID, or "" for -1, into KMR_UUID_MAX bytes. */
void sim_qemu_uuid(const struct sim *sim, int index, char *ret_text);

/*
 * Terminates an instance. `observed` is false for a power loss, which neither
 * closes the stream nor notifies kemarid.
 */
void sim_qemu_exit(struct sim *sim, int index, bool observed);

#endif
