/*
 * Kemari: the role and state of this QEMU
 *
 * Two QEMUs form a pair: the primary runs the guest, and sends checkpoints to
 * the standby over the migration's connection, the stream.  The cluster
 * manager names each of the two processes by a UUID, its instance.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_STATE_H
#define MIGRATION_KEMARI_STATE_H

#include "io/channel.h"
#include "qapi/qapi-types-kemari-common.h"
#include "qemu/notify.h"

/* The BQL protects all fields, unless a comment says otherwise. */
typedef struct KemariVMState {
    KemariRole role;
    KemariState state;
    bool guest_ran;             /* The guest has run in this QEMU. */
    uint64_t generation;        /* generation of the last accepted command */
    const char *reason;         /* explanation of the last state change */
    KemariCause cause;          /* why the stream failed; atomic, no BQL */
    KemariPostcopy postcopy;

    /*
     * The open stream, or NULL.  Monitor commands use it to shut the stream
     * down.
     */
    QIOChannel *ioc;
} KemariVMState;

/* Only the functions below change the state. */
extern const KemariVMState *const kemari_state;

/**
 * kemari_add_state_notifier:
 *
 * Call @notifier in each kemari_set_state(), after the change and before the
 * event.  Notifiers must not depend on each other, or change the state.
 */
void kemari_add_state_notifier(Notifier *notifier);

/**
 * kemari_set_generation:
 *
 * Note that a command with @generation is accepted.  Called with the BQL held.
 */
void kemari_set_generation(uint64_t generation);

/**
 * kemari_set_reason:
 *
 * Replace the explanation without an event, and take ownership of @reason.
 * Called with the BQL held.
 */
void kemari_set_reason(char *reason);

/**
 * kemari_set_cause:
 *
 * Note why the stream fails, for the next event.  Called in any thread.
 */
void kemari_set_cause(KemariCause cause);

/**
 * kemari_set_postcopy:
 *
 * Note the progress of post-copy, for the next event.  Called with the BQL
 * held.
 */
void kemari_set_postcopy(KemariPostcopy postcopy);

/**
 * kemari_set_state:
 *
 * Enter @role and @state, and emit KEMARI_STATE with the formatted
 * explanation.  Called with the BQL held.
 */
void kemari_set_state(KemariRole role, KemariState state, const char *reason,
                      ...) G_GNUC_PRINTF(3, 4);

/**
 * kemari_open_stream:
 *
 * Store a new reference to @ioc in the state.  Called with the BQL held.
 */
void kemari_open_stream(QIOChannel *ioc);

/**
 * kemari_close_stream:
 *
 * Shut the stream down, if there is one, and forget it.  All waits for
 * the peer then fail.  Called with the BQL held.
 */
void kemari_close_stream(void);

/**
 * kemari_check_command:
 *
 * Check that a command is addressed to this @instance, and that its
 * @generation is newer than that of all earlier commands.
 *
 * The generation is a fencing token.  A command that was delayed, for example
 * in a hung libvirtd, must not take effect after the cluster has decided
 * otherwise.  The caller stores the generation when it accepts the command.
 */
bool kemari_check_command(const char *instance, uint64_t generation,
                          Error **errp);

#endif
