/*
 * Kemari: the standby's state, shared by standby.c and takeover.c
 *
 * The standby is a migration destination whose stream thread keeps receiving
 * checkpoints.  A checkpoint is committed when it has arrived whole and is
 * accepted; a takeover resumes the guest from the last such one.  The first
 * checkpoint that allows a takeover is called the join.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_STANDBY_STATE_H
#define MIGRATION_KEMARI_STANDBY_STATE_H

#include "qemu/thread.h"
#include "system/runstate.h"
#include "migration/kemari/disk/replay.h"

typedef struct KemariStandby {
    MigrationIncomingState *mis;
    QemuThread thread;
    Coroutine *co;              /* waits in kemari_incoming_co() */

    /* A takeover sets @acks_disabled under @lock, which stops all commits. */
    QemuMutex lock;
    bool acks_disabled;

    /* Private to the stream thread */
    bool joined;                /* A checkpoint allows a takeover. */
    KemariReplay *replay;       /* NULL with shared disks */
    int64_t last_trial_ms;
    bool loadable;              /* No trial load has failed. */
    QemuSemaphore trial_done;   /* posted by the main loop */

    /* Protected by BQL */
    bool takeover;              /* A takeover was requested. */
    bool takeover_failed;
    bool thread_ended;
    int64_t takeover_us;        /* monotonic time of that request */
    Error *load_error;          /* the first error of the current load */
    QEMUTimer *hello_timer;
    VMChangeStateEntry *resume_handler;

    /*
     * The last committed checkpoint.  The stream thread owns these fields
     * until it exits; then the BQL protects them.
     */
    uint8_t *device;
    uint32_t device_alloc;
    uint32_t device_len;
    uint32_t packets_len;       /* The packets follow the device state. */
    bool running;               /* The guest was not paused. */
    bool handed_over;           /* It is the last one of a handover. */
    char *damage;               /* why RAM or disks are not as committed */
} KemariStandby;

extern KemariStandby kemari_standby;

#endif
