/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_DISKS_H
#define KMR_CORE_DISKS_H

/*
 * disks=own: each node has its own copy of a VM's disks (docs/own-disks.md).
 * The record says which copies are current: kmr_record_is_current().
 */

#include "core/record.h"

/* The stream broke, and the owner's node is heard: the owner gets this long to
 * go on alone. It may notice one checkpoint interval later than its standby. */
#define KMR_OWNER_FIRST_MS 300u
#define KMR_LAST_TRIES 2u /* with the last peer, before a third node is used */
#define KMR_BAD_DISK_MS 60000u /* a node whose disk ended a pair is avoided */

/* Why a QEMU may use this node's copy. */
#define KMR_USES(X)                                                  \
    X(CURRENT, "current") /* the record says that it is current */   \
    X(FIRST, "first")     /* the resource names it as the origin */  \
    X(FORCED, "forced")   /* an operator has said force-boot here */ \
    X(STANDBY, "standby") /* it is overwritten */
enum kmr_use {
#define X(name, text) KMR_USE_##name,
    KMR_USES(X)
#undef X
        KMR_USE_COUNT
};
const char *kmr_use_text(enum kmr_use use);
enum kmr_use kmr_use_to_boot(const struct kmr_record *record);

struct kmr_disks {
    /* The resource's parameters. The record gets these two at each boot. */
    bool own, reserved;
    char origin[KMR_NODE_MAX]; /* whose copy the first boot uses */

    enum kmr_use use;     /* by our QEMU */
    bool torn;            /* a copy to this node began, and did not end */
    bool silent;          /* standby: nothing comes from the primary */
    bool has_reservation; /* our QEMU, which takes over */

    /* The last peer: our QEMU knows where its copy differs. The owner waits
     * for it until `rebuild_ms`; 0: the wait has not begun. */
    char last_node[KMR_NODE_MAX];
    uint64_t rebuild_ms;
};

#define KMR_DISKS_MAX 8      /* of a VM, that are shown */
#define KMR_DISK_NAME_MAX 32 /* with the NUL */

/* How the standby's copy compares with the primary's; the engine's words. */
#define KMR_DISK_STATES(X) \
    X(STALE, "stale")      \
    X(COPYING, "copying")  \
    X(EQUAL, "equal")
enum kmr_disk_state {
#define X(name, text) KMR_DISK_##name,
    KMR_DISK_STATES(X)
#undef X
        KMR_DISK_COUNT
};
const char *kmr_disk_state_text(enum kmr_disk_state state);

struct kmr_disk_status {
    char name[KMR_DISK_NAME_MAX];
    uint8_t state;
    /* Bytes. The copy has to compare `total`, has `done`, and sent `copied`. */
    uint64_t total, done, copied;
    uint64_t marked;  /* bytes that may differ if the standby is lost */
    uint64_t left_ms; /* of the copy; 0: not known */
};

struct kmr_disk_list {
    uint8_t count;
    struct kmr_disk_status list[KMR_DISKS_MAX];
};

#endif
