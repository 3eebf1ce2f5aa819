/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_ENGINE_H
#define KMR_CORE_ENGINE_H

/*
 * The states and roles of the engine, which is the checkpointing code in QEMU.
 * The texts are the values in QMP; the QAPI schema explains each.
 *
 * A primary goes through PREPARING, SYNCING and IN_SYNC to PROTECTED. It is
 * HOLDING the guest's output when it has lost its standby. A standby is
 * SYNCHRONIZED once it has a checkpoint, and goes through TAKING_OVER to
 * RUNNING when it resumes the guest. MEMORY_LOST is a primary with an
 * uncorrected memory error, and FAILED is a standby that cannot take over.
 */

#define KMR_ENGINE_STATES(X)        \
    X(NONE, "none")                 \
    X(PREPARING, "preparing")       \
    X(SYNCING, "syncing")           \
    X(IN_SYNC, "in-sync")           \
    X(PROTECTED, "protected")       \
    X(HOLDING, "holding")           \
    X(MEMORY_LOST, "memory-lost")   \
    X(HANDING_OVER, "handing-over") \
    X(HANDED_OVER, "handed-over")   \
    X(SYNCHRONIZED, "synchronized") \
    X(PRIMARY_LOST, "primary-lost") \
    X(TAKING_OVER, "taking-over")   \
    X(RUNNING, "running")           \
    X(FAILED, "failed")
enum kmr_engine {
#define X(name, text) KMR_ENGINE_##name,
    KMR_ENGINE_STATES(X)
#undef X
        KMR_ENGINE_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_engine_text(enum kmr_engine state);

#define KMR_ENGINE_ROLES(X) \
    X(NONE, "none")         \
    X(PRIMARY, "primary")   \
    X(STANDBY, "standby")
enum kmr_engine_role {
#define X(name, text) KMR_ENGINE_ROLE_##name,
    KMR_ENGINE_ROLES(X)
#undef X
};

/* Both QEMUs have this in their reason if the standby's memory was wrong. */
#define KMR_ENGINE_WRONG_CHECKSUM "has a wrong checksum"

/* The cause of a failed replication stream: KemariCause in QAPI. */
#define KMR_ENGINE_CAUSES(X)              \
    X(OTHER, "other")                     \
    X(CONNECT_TIMEOUT, "connect-timeout") \
    X(STANDBY_DISK, "standby-disk")
enum kmr_engine_cause {
#define X(name, text) KMR_ENGINE_CAUSE_##name,
    KMR_ENGINE_CAUSES(X)
#undef X
};

#endif
