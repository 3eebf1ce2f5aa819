/*
 * Helpers for kemari-test.c: start and control a primary and its standby
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef KEMARI_UTIL_H
#define KEMARI_UTIL_H

#include "libqtest.h"
#include "libqos/virtio-pci.h"

#define PRIMARY "11111111-0000-0000-0000-000000000001"
#define STANDBY "22222222-0000-0000-0000-000000000002"

#define DISK_SIZE (1024 * 1024)
#define DISK_SLOT 4

typedef struct Side {
    QTestState *qts;
    const char *uuid;
    const char *peer;
} Side;

typedef struct Pair {
    char *dir;
    char *disk;
    Side primary;
    Side standby;
    uint64_t generation;

    /* The guest's virtio-blk driver, connected to the primary */
    QGuestAllocator alloc;
    QPCIBus *bus;
    QVirtioPCIDevice *dev;
    QVirtQueue *vq;
    uint64_t data, status;      /* guest addresses in the last request */
} Pair;

/* Start two unconnected QEMUs with a shared disk. */
void pair_init(Pair *p);

/* Quit the remaining QEMUs, and delete their files. */
void pair_free(Pair *p);

/* Quit one QEMU, and wait for its exit. */
void quit_side(Side *side);

/* Wait for a KEMARI_STATE event with @state.  Aborts on "failed". */
void wait_for_state(Side *side, const char *state);

/* Return an integer member of query-kemari. */
uint64_t query_int(Side *side, const char *member);

/* Wait until an acknowledged checkpoint covers all earlier changes. */
void wait_for_checkpoint(Pair *p);

/* Run an x-kemari command with the next generation. */
void send_command(Pair *p, Side *side, const char *command);

/* Bring the standby in sync.  The primary releases no output yet. */
void synchronize(Pair *p);

/* Like synchronize(), followed by x-kemari-confirm. */
void protect(Pair *p);

/* Make the standby take over, and wait until it has. */
void takeover(Pair *p);

#endif
