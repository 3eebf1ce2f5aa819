/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_DISKS_H
#define KMR_CORE_DISKS_H

/*
 * The part of a VM's state machine (pair.h) for disks=replicated, where each
 * node has its own copy of the disks, a replica. The ownership record
 * (ownership_record.h) says which replicas are current, so that the VM may boot
 * from them. An "instance" is one QEMU process, and the "store" is the helper
 * that keeps a replica's metadata (replica.h). See
 * docs/design/disks.md.
 */

#include "core/engine.h"
#include "core/ownership_record.h"
#include "core/replica.h"

/*
 * If the stream breaks while the owner's node is reachable, the owner gets this
 * head start to continue degraded. It may notice the break one checkpoint
 * interval later than its standby.
 */
#define KMR_OWNER_FIRST_MS 300u
/* After this many failures with the last peer, a third node is used. */
#define KMR_LAST_PEER_TRIES 2u
/* An online last peer has this long to get ready for a standby. */
#define KMR_LAST_PEER_GRACE_MS 10000u
/* A node whose disk has failed gets no standby for this long. */
#define KMR_FAILED_DISK_AVOID_MS 60000u

/* The metadata of an open replica is stored at this interval. */
#define KMR_METADATA_REFRESH_MS 60000u
/* A replica that cannot boot is inspected at this interval. */
#define KMR_INSPECT_MS 5000u
/*
 * A block device that no QEMU has had open for this long may have been changed
 * by hand, which no stamp would show.
 */
#define KMR_DEVICE_UNUSED_MS 300000u

/* The ways in which an image can be tampered with while QEMU has it open. */
enum kmr_damage {
    KMR_DAMAGE_NONE,
    KMR_DAMAGE_DETACHED, /* Its path leads to another image, or to none. */
    KMR_DAMAGE_WRITTEN   /* Another process wrote to it. */
};

/* The state of the replicas when this node last claimed a boot. */
struct kmr_boot {
    uint64_t unstarted;   /* the instance, until its guest may have run */
    uint64_t fingerprint; /* identifies the replica that may boot */
    uint64_t equal_copy;  /* the `copy` of an identical replica, or 0 */
    /* This instance's replica also stays current until the guest runs. */
    struct kmr_inst other;
    bool forks; /* The boot begins a new timeline (replica.h). */
};

struct kmr_disks {
    /* These are resource parameters. Each boot copies them into the record. */
    bool replicated, reserved;
    char origin[KMR_NODE_MAX]; /* the node with the data for the first boot */

    struct kmr_replica replica;       /* the store's last report */
    struct kmr_store_request request; /* pending unless `op` is NONE */
    bool inspect;                     /* The images may have changed. */
    bool refresh;    /* The running guest's disks may have changed. */
    bool failed;     /* A request failed; wait until `due_ms`. */
    uint64_t due_ms; /* the time of the next request, or 0 */
    enum kmr_damage damage;
    char problem[KMR_REASON_MAX]; /* Explains `damage` or `replica.images`. */
    struct kmr_boot boot;
    uint64_t in_sync; /* the instance that stopped with identical replicas */
    /* The state file keeps the last epoch in which our QEMU was alive. */
    uint64_t seen_instance, seen_epoch;
    /* When a QEMU last used the replica; 0 if not since the VM was off. */
    uint64_t used_ms;

    bool inconsistent;    /* A resync to this node has not completed. */
    bool stream_silent;   /* The standby receives nothing from the primary. */
    bool has_reservation; /* The new owner has reserved the disks. */

    /*
     * Our QEMU has a write-intent bitmap for its last peer, on `last_node`. The
     * owner waits for that node until `rebuild_ms`, which is 0 before the wait
     * begins.
     */
    char last_node[KMR_NODE_MAX];
    uint64_t rebuild_ms;
};

#define KMR_DISKS_MAX 8      /* The last entry sums up any further disks. */
#define KMR_DISK_NAME_MAX 32 /* with the NUL */

/*
 * The state of the standby's replica of one disk, the worst first: X(name,
 * text, QMP value).
 */
#define KMR_DISK_STATES(X)               \
    X(STALE, "stale", "stale")           \
    X(RESYNCING, "resyncing", "copying") \
    X(IN_SYNC, "in-sync", "equal")
enum kmr_disk_state {
#define X(name, text, qmp) KMR_DISK_##name,
    KMR_DISK_STATES(X)
#undef X
        KMR_DISK_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_disk_state_text(enum kmr_disk_state state);

/* The resync progress of one disk. Sizes are in bytes. */
struct kmr_disk_status {
    char name[KMR_DISK_NAME_MAX];
    uint8_t state; /* enum kmr_disk_state */
    /* The resync has compared `done` of `total`, and has sent `copied`. */
    uint64_t total, done, copied;
    uint64_t dirty;      /* the amount set in the write-intent bitmap */
    uint64_t left_ms;    /* the estimated remaining time, or 0 if unknown */
    uint64_t unreadable; /* the amount that the last resync had to skip */
};

struct kmr_disk_list {
    uint8_t count;
    struct kmr_disk_status list[KMR_DISKS_MAX];
};

/* ---- Internal to the pair's state machine ---- */

struct kmr_pair;
struct kmr_peer;
struct kmr_step;

/* Returns true if kmr_disks_boot_blocker() can return `blocker`. */
bool kmr_disks_is_blocker(const struct kmr_pair *pair,
                          enum kmr_blocker blocker);

/*
 * Returns why the disks keep a VM that runs nowhere from booting here, or
 * KMR_BLOCKER_NONE. Pacemaker does not try to promote such a node, so no failed
 * action would tell the operator.
 */
enum kmr_blocker kmr_disks_boot_blocker(const struct kmr_pair *pair);

/* Updates `last_node` and `inconsistent` from the record, in every step. */
void kmr_disks_reconcile(struct kmr_pair *pair);

/*
 * Avoids the standby's node if its disk broke the stream. Such a disk may well
 * survive the next resync, and then stall the guest again.
 */
void kmr_disks_stream_broke(struct kmr_step *step, enum kmr_engine_cause cause);

/*
 * Prefers the last peer, which needs only a partial resync. Returns true if no
 * standby should be invited yet. Otherwise it may replace `*best`, which can be
 * NULL, with that peer. The step must have a PLACE event.
 */
bool kmr_disks_wait_for_last_peer(struct kmr_step *step,
                                  const struct kmr_peer **best);

/*
 * Returns true if both the owner's heartbeats and its stream have stopped, so
 * neither one broken link nor a hung kemarid moves the guest. It polls the
 * standby's engine until that is known.
 */
bool kmr_disks_owner_unreachable(struct kmr_step *step);

/* Returns the delay between a broken stream and the standby's claim. */
uint32_t kmr_disks_takeover_ms(const struct kmr_pair *pair);

#endif
