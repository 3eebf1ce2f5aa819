/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_SIDE_STATE_H
#define KMR_CORE_SIDE_STATE_H

/*
 * The data of side_health.h, which events and messages also contain. A "side"
 * is a node with its QEMU and its storage, as far as one VM uses them.
 */

#include <stdint.h>

#include "core/disks.h"
#include "core/text.h"

/*
 * X(name, text, what follows a node's name). A later fault hides an earlier
 * one. The position of a fault is its number on the wire, so only append.
 */
#define KMR_SIDE_FAULTS(X)                                         \
    X(NONE, "ok", "")                                              \
    X(NO_VOTE, "no-vote", " cannot write to /var/lib/kemari")      \
    X(STORAGE, "storage-unreachable", " cannot reach its storage") \
    X(DISK, "disk-stalled", " has a disk that hangs")              \
    X(MAIN_LOOP, "main-loop-blocked", " has a QEMU that does not answer")
enum kmr_side_fault {
#define X(name, text, clause) KMR_SIDE_##name,
    KMR_SIDE_FAULTS(X)
#undef X
        KMR_SIDE_COUNT
};

/* These return the texts from the table above, as static strings. */
const char *kmr_side_fault_text(enum kmr_side_fault fault);
const char *kmr_side_fault_clause(enum kmr_side_fault fault);

/* What the daemon has measured. It is all zero on a healthy side. */
struct kmr_side_sample {
    uint32_t silent_ms;    /* for which QEMU's monitor has not answered */
    uint32_t disk_ms;      /* for which `disk` has completed no request */
    uint32_t peer_busy_ms; /* for which the other QEMU has held the stream up */
    char disk[KMR_DISK_NAME_MAX];
    bool unreachable; /* A probe of the storage fails or hangs. */
    bool abstains;    /* The state file cannot be written. */
};

/* What a node tells the others, in its status. */
struct kmr_side_report {
    uint8_t fault;     /* enum kmr_side_fault */
    bool probes;       /* It answers requests. Wire version 19 has none. */
    uint64_t request;  /* an owner's last request for a probe, or 0 */
    uint64_t answered; /* the last request for which a probe has passed here */
};

/* Times are monotonic, or 0 for none. */
struct kmr_side {
    struct kmr_side_sample sample;
    char storage_text[KMR_REASON_MAX]; /* explains `sample.unreachable` */
    enum kmr_side_fault fault;
    uint64_t recovered_ms; /* when the last fault ended */

    /* The probe of this side */
    uint32_t tag; /* matches a PROBED event to the last PROBE effect */
    bool probing;
    uint64_t passed_ms;
    uint64_t answering, answered; /* the owner's requests */

    /* The owner's request to its standby and its spare */
    uint64_t request, request_ms;
};

#endif
