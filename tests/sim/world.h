/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_WORLD_H
#define KMR_TESTS_SIM_WORLD_H

/*
 * A simulated cluster in one process, around the real kemarid/core.
 *
 * struct sim holds the whole state and has no pointers, so a copy of it is a
 * snapshot. README.md describes the model.
 *
 * In all modules, `n` is an index into `node`, and an int names an instance by
 * its index into `insts`, or none by -1. A set of nodes is a bit mask. A due
 * time is in virtual milliseconds, and 0 means that nothing is scheduled.
 */

#include <stdbool.h>
#include <stdint.h>

#include "bounds.h"
#include "corosync.h"
#include "faults.h"
#include "invariants.h"
#include "node.h"
#include "pacemaker.h"
#include "qemu.h"
#include "replica.h"

/* The kind of resource, and how Pacemaker treats it. */
#define SIM_KINDS(X)                                                  \
    X(PROMOTABLE, "promotable")       /* a clone, with a stable DC */ \
    X(NONPROMOTABLE, "nonpromotable") /* a primitive that migrates */ \
    X(ELECTIONS, "elections")         /* a clone, with frequent DC elections */
enum sim_kind {
#define X(name, text) SIM_##name,
    SIM_KINDS(X)
#undef X
        SIM_KIND_COUNT
};

struct sim {
    uint64_t now_ms, seed, rng, steps;
    unsigned nodes;
    enum sim_kind kind;
    bool replicated;            /* disks=replicated */
    unsigned origin;            /* the node that has their data at first */
    bool reserved;              /* disks=reserved */
    int writer;                 /* the instance that holds the reservation */
    uint64_t writer_generation; /* the generation of that reservation */
    bool permanent_spare;       /* the setting on all nodes */
    unsigned joins;             /* the spares that have become standbys */
    bool deterministic;         /* Each delay has its minimum. */
    bool scripted;              /* A test drives this run; see scenario.h. */
    bool in_site;               /* site.c serves the queue of standbys. */
    char failure[256];          /* the first violation, or "" */

    /* Nodes with equal numbers are connected by that network. */
    uint8_t cluster[SIM_NODES], repl[SIM_NODES];
    uint64_t reform_ms; /* when corosync forms a new membership */

    struct sim_pacemaker pcmk;
    struct sim_faults faults;
    struct sim_data data;

    unsigned last_uuid;
    uint16_t inst_of[SIM_IDS]; /* 1 + the instance of a UUID's number, or 0 */
    struct sim_inst insts[SIM_INSTS];
    unsigned inst_count;

    /* The history against which the invariants are checked. */
    struct sim_decided decided[SIM_GENERATIONS];
    uint64_t newest;    /* the index of the highest generation */
    int visible;        /* the instance that released output last */
    uint32_t seen;      /* the highest released output */
    uint32_t releasers; /* the number of instances that have released output */

    unsigned max_running; /* the most guests that have run at one time */

    struct sim_node node[SIM_NODES];

    /* The pool comes last, so that a snapshot can leave out its unused end. */
    unsigned pool_top;
    struct sim_msg pool[SIM_POOL];
};

/* Sets up at most SIM_NODES nodes that are about to boot, without faults. */
void sim_world_init(struct sim *sim, unsigned nodes, uint64_t seed,
                    enum sim_kind kind);

/* Marks the run as failed. Only the first message is kept. */
void sim_world_fail(struct sim *sim, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Returns the kind with this name, or SIM_KIND_COUNT. */
enum sim_kind sim_world_parse_kind(const char *text);

/* Returns the name of a kind. */
const char *sim_world_kind_text(enum sim_kind kind);

/* Writes the next sequential UUID into KMR_UUID_MAX bytes. */
void sim_world_new_uuid(struct sim *sim, char *ret_text);

/* Returns the sequence number of such a UUID, or 0 for "". */
unsigned sim_world_uuid_number(const char *text);

#endif
