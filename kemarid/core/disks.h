/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_DISKS_H
#define KMR_CORE_DISKS_H

/*
 * disks=own: each node has its own copy of a VM's disks (docs/design/replicated-disks.md).
 * The record says which copies are current: kmr_record_is_current().
 */

#include "core/record.h"
#include "core/replica.h"

/* The stream broke, and the owner's node is heard: the owner gets this long to
 * go on alone. It may notice one checkpoint interval later than its standby. */
#define KMR_OWNER_FIRST_MS 300u
#define KMR_LAST_PEER_TRIES \
    2u /* with the last peer, before a third node is used */
#define KMR_FAILED_DISK_AVOID_MS \
    60000u /* a node whose disk ended a pair is avoided */

#define KMR_METADATA_REFRESH_MS \
    60000u /* An open replica's metadata is stored so often. */
#define KMR_INSPECT_MS 5000u /* A replica that can't boot is inspected again. */

/* What somebody did to an image behind QEMU's back. */
enum kmr_damage {
    KMR_DAMAGE_NONE,
    KMR_DAMAGE_DETACHED, /* Its path leads to another image, or to none. */
    KMR_DAMAGE_WRITTEN   /* Another process wrote to it. */
};

/* What this node knew when it claimed its last boot. */
struct kmr_boot {
    uint64_t unstarted;    /* The instance, until its guest may have run. */
    uint64_t fingerprint;  /* Of the replica that was allowed to boot. */
    uint64_t equal_copy;   /* The `copy` of an equal replica; 0: none is. */
    struct kmr_inst other; /* Its replica is current until the guest runs. */
    bool forks;            /* The boot begins a timeline. */
};

struct kmr_disks {
    /* The resource's parameters. The record gets these two at each boot. */
    bool replicated, reserved;
    char origin[KMR_NODE_MAX]; /* whose copy the first boot uses */

    struct kmr_replica replica;       /* As the store reported it last. */
    struct kmr_store_request request; /* Under way, unless its `op` is NONE. */
    bool inspect;                     /* The images may have changed. */
    bool failed;                      /* No request is made before `due_ms`. */
    uint64_t due_ms;                  /* Of the next request; 0: none. */
    enum kmr_damage damage;
    char problem[KMR_REASON_MAX]; /* Explains `damage` or `replica.images`. */
    struct kmr_boot boot;
    uint64_t in_sync; /* The instance that ended with two equal replicas. */
    /* The last epoch that our QEMU lived to see; the state file keeps both. */
    uint64_t seen_instance, seen_epoch;

    bool inconsistent;    /* a copy to this node began, and did not end */
    bool stream_silent;   /* standby: nothing comes from the primary */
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
    uint64_t dirty;      /* bytes that may differ if the standby is lost */
    uint64_t left_ms;    /* of the copy; 0: not known */
    uint64_t unreadable; /* bytes that the last copy had to leave out */
};

struct kmr_disk_list {
    uint8_t count;
    struct kmr_disk_status list[KMR_DISKS_MAX];
};

#endif
