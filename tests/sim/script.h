/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_SCRIPT_H
#define KMR_TESTS_SIM_SCRIPT_H

/* The faults that a scripted test can turn on for a node; see scenario.h. */

#include <stdbool.h>

struct sim_script {
    bool hung;            /* QEMU ignores commands, polls and kills. */
    bool exit_hangs;      /* A killed QEMU is disconnected, and exits late. */
    bool create_fails;    /* libvirt refuses to create a QEMU. */
    bool sync_fails;      /* The primary cannot connect to its standby. */
    bool sync_stalls;     /* The primary never completes the initial sync. */
    bool sync_unreported; /* The standby does not report that it receives. */
    bool load_stalls;     /* The standby acknowledges, but is still loading. */
    bool retry_fails;     /* A failed disk request fails again when retried. */
    bool too_old;         /* Newer nodes refuse this node's messages. */
    unsigned round_ms;    /* the additional duration of each round of a feed */
    unsigned ignored_presses; /* how often the guest ignores its power button */
    unsigned lag_ms;  /* the additional delay of messages to this node */
    unsigned sync_ms; /* the additional duration of a synchronization */
};

#endif
