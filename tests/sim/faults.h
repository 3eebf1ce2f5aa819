/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_FAULTS_H
#define KMR_TESTS_SIM_FAULTS_H

/* Random fault injection, and the repair at the end of a run. */

#include <stdbool.h>
#include <stdint.h>

struct sim;

struct sim_faults {
    bool quiet;        /* No faults are injected. */
    uint64_t quiet_ms; /* when the faults stopped */
    uint64_t at_ms;    /* when the next fault is injected */
    uint32_t mean_ms;  /* the mean time between faults */

    /* The optional features of this run */
    bool paxos;          /* Paxos messages are lost, duplicated and delayed. */
    bool handover_fails; /* The next handover command fails. */
    bool files;          /* State files are lost. */
    bool slow_disk;      /* State files and metadata are written slowly. */
    bool mistakes;       /* The operator damages images; see mistakes.h. */
    bool disasters;      /* A majority can be lost; see disaster.h. */
    bool memory;         /* A primary has memory failures. */
    bool guest_faults;   /* There are panics, I/O errors and internal errors. */
    bool health;         /* Nodes turn yellow, red and green. */
    bool heartbeats;     /* Heartbeats and votes also travel as datagrams. */
    bool suspensions;    /* The operator suspends the protection. */
    bool spares;         /* Nodes are drained, and QEMUs are replaced. */
    bool postcopy;       /* Migrations use post-copy. */
    bool loads;          /* Nodes are full, busy or drained; standbys move. */
    bool stalls;         /* Storage hangs, and main loops block. */
    bool sbd;            /* Fencing is confirmed after the node has rebooted. */
};

/* Injects or repairs one random fault, and schedules the next. */
void sim_faults_inject(struct sim *sim);

/* Stops injecting faults, and repairs all nodes and links. */
void sim_faults_repair_all(struct sim *sim);

/*
 * Returns true if exactly one guest serves its clients. With `protected`, a
 * promotable VM must also have its standby.
 */
bool sim_faults_recovered(const struct sim *sim, bool protected);

/*
 * Returns true if the cluster can survive the loss of this node's state file,
 * because all other nodes are up-to-date voters.
 */
bool sim_faults_may_lose_state_file(const struct sim *sim, unsigned n);

#endif
