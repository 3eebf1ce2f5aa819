/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_STREAM_COMMANDS_H
#define KMR_DAEMON_STREAM_COMMANDS_H

/*
 * This module builds the QMP commands that connect two QEMUs: by a stream to a
 * standby, or by a feed to a spare. engine_driver.c runs them.
 */

#include "daemon/vm.h"
#include "hypervisor/qmp.h"

#define KMR_SEQUENCE_MAX 7 /* as a primary needs for a stream */

/* A sequence holds the QMP commands for one command of the state machine. */
struct kmr_sequence {
    char text[KMR_SEQUENCE_MAX][KMR_QMP_COMMAND_MAX];
    unsigned count, current;
    unsigned may_fail; /* Bit n is set if QEMU may reject text[n]. */
    enum kmr_command command;
    uint32_t tag;            /* identifies the command in KMR_EVENT_DONE */
    struct kmr_job *key_job; /* The commands wait for it; see stream_setup.h. */
};

/* What this node knows about the listening end, which may be its own. */
struct kmr_stream_end {
    char address[KMR_NODE_MAX]; /* the standby's migration URI */
    uint32_t staging_mib;       /* the size of the standby's staging buffer */
    uint32_t link_mbit;         /* the speed of the standby's NIC, or 0 */
    uint32_t rate_mib_s;        /* the bandwidth limit that QEMU has */
    bool compares_ram;          /* The standby can compare its RAM. */
    struct kmr_links *links;    /* to the inviting primary, or NULL */
    unsigned unreached; /* QEMUs in a row that the primary never reached */
    unsigned attempt;   /* that number at the present QEMU's start */
};

/* Fills `sequence` for PREPARE, SYNC, LISTEN or FEED. Returns 0 or -errno. */
int kmr_stream_commands_build(struct kmr_vm *vm,
                              const struct kmr_effect *effect,
                              struct kmr_stream_end *end,
                              struct kmr_sequence *sequence);

#endif
