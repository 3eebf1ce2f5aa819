/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_VERIFY_H
#define KMR_CORE_VERIFY_H

/*
 * The requests and results of an online verification, which compares a VM's two
 * replicas. The kemarids exchange them; see docs/recovery.md.
 *
 * A replica is one node's copy of the VM's disks. The QEMU that runs the guest,
 * the primary, does the comparison, and a "mismatch" is a block that differs.
 */

#include "core/ownership_record.h"

/* This is the highest rate limit that a request may set, in MiB/s. */
#define KMR_VERIFY_MAX_MIB_S 100000u
#define KMR_VERIFY_TEXT_MAX 96 /* Bytes, with the NUL. */

/* The texts of both lists are the values in QMP. */
#define KMR_VERIFY_ACTIONS(X) \
    X(COMPARE, "compare")     \
    X(REPAIR, "repair")       \
    X(CANCEL, "cancel")
#define KMR_VERIFY_STATES(X) \
    X(NONE, "none")          \
    X(RUNNING, "running")    \
    X(DONE, "done")          \
    X(ABORTED, "aborted")

#define X(name, text) KMR_VERIFY_##name,
enum kmr_verify_action { KMR_VERIFY_ACTIONS(X) KMR_VERIFY_ACTION_COUNT };
enum kmr_verify_state { KMR_VERIFY_STATES(X) KMR_VERIFY_STATE_COUNT };
#undef X

/* Returns the QMP name of `action` as a static string, or "?" if invalid. */
const char *kmr_verify_action_text(enum kmr_verify_action action);
/* Returns the QMP name of `state` as a static string, or "?" if invalid. */
const char *kmr_verify_state_text(enum kmr_verify_state state);

/* A request to the primary's node to start or cancel a run. */
struct kmr_verify_request {
    uint8_t action; /* enum kmr_verify_action */
    uint32_t mib_s; /* the rate limit, or 0 for the primary's setting */
};

/* The last run in this node's QEMU. */
struct kmr_verify_run {
    uint8_t state; /* enum kmr_verify_state */
    /* The run overwrites known mismatches with the primary's data. */
    bool repair;
    /* A block is skipped if the guest keeps writing it, or a write failed. */
    uint64_t total, done, skipped; /* Bytes. */
    /*
     * This counts the handled requests. When it grows, a client knows that this
     * struct shows the outcome of its request.
     */
    uint32_t requests;
    char error[KMR_VERIFY_TEXT_MAX]; /* Why the last request failed, or "". */
};

/* The results that a node reports in its status of the VM. */
struct kmr_verify_status {
    struct kmr_verify_run run;
    uint64_t verified_s; /* The end of the last comparison; since 1970, or 0. */
    uint64_t mismatch_bytes; /* It includes `lost_bytes`. */
    uint64_t lost_bytes;     /* No replica can supply these. */
    bool due;                /* An automatic comparison has yet to complete. */
    char first[KMR_VERIFY_TEXT_MAX]; /* Says where one of the mismatches is. */
};

#endif
