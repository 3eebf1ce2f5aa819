/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_REPLICA_H
#define KMR_TESTS_SIM_REPLICA_H

/*
 * The model of the replica store, and of the true content of the images.
 *
 * The store behaves like `kemarictl replica`. Invariants 15 and 16 are checked
 * against the true content, which the core never sees.
 */

#include <stdbool.h>
#include <stdint.h>

#include "bounds.h"
#include "core/replica.h"

struct sim;

/* A node's image. Kemari sees only the first three members. */
struct sim_image {
    uint32_t inode; /* 0 if there is no image */
    uint32_t mtime;
    bool empty;
    uint16_t state;  /* the acknowledged data in it, or 0 */
    uint16_t copied; /* the data of a resync that no record confirms yet */
    unsigned write_seen_by; /* the kemarid that saw a foreign write */
    bool foreign;           /* The content was not written by Kemari. */
    bool consent;           /* The operator has agreed to lose the content. */
    bool doubtful;          /* The evidence for its history is lost. */
};

/* The content of the file VM.replica. */
struct sim_store {
    struct kmr_metadata meta;
    uint32_t inode, mtime;
    uint64_t half_restored; /* the stamp that a restore has left, or 0 */
};

struct sim_replica {
    struct sim_image image, backup;
    struct sim_store store, backup_store;
    uint64_t due_ms; /* when the pending request completes */
    bool on_device;  /* The image is a block device. */
};

/* The history of the data: a tree of states, each containing its parent. */
struct sim_data {
    uint64_t vm;    /* the UUID in all XML files */
    uint32_t clock; /* the source of inodes and mtimes */
    uint16_t parent[SIM_STATES];
    uint16_t states;
    uint16_t tip;     /* the state that still receives writes */
    uint16_t holders; /* the nodes that have `tip` */
    unsigned mistakes, questions;
    unsigned forced,
        diverged; /* uses of force-quorum; those that lost output */
};

/* Gives the first node an image with data, and the others empty images. */
void sim_replica_init(struct sim *sim);

/* Returns a new state that extends `parent`, which is 0 for no data. */
uint16_t sim_replica_new_state(struct sim *sim, uint16_t parent);

/* Returns true if `state` contains all data of `part`. */
bool sim_replica_contains(const struct sim *sim, uint16_t state, uint16_t part);

/* Marks the present image as what a restore, with its consent, has left. */
void sim_replica_interrupt_restore(struct sim_replica *replica);

/* Begins the pair's store request. */
void sim_replica_submit(struct sim *sim, unsigned n);

/* Executes the request, and reports the result to the pair. */
void sim_replica_complete(struct sim *sim, unsigned n);

/* Abandons the request, which may still have reached the disk. */
void sim_replica_interrupt(struct sim *sim, unsigned n);

/*
 * Checks invariant 16: no guest boots on foreign data, or while another node
 * has more of its data, unless the operator has chosen that.
 */
void sim_replica_on_boot(struct sim *sim, int index);

/* Checks invariant 15: a resync destroys no data without consent. */
void sim_replica_on_resync_begin(struct sim *sim, int source, int target);

/* Records that instance `target` has received all data of `source`. */
void sim_replica_on_resync_end(struct sim *sim, int source, int target);

/* Records that a chosen record confirms the standby's resync. */
void sim_replica_on_paired(struct sim *sim, int standby);

/* Records that the writes up to output `number` are acknowledged. */
void sim_replica_on_release(struct sim *sim, int index, uint32_t number);

#endif
