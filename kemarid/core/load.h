/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_LOAD_H
#define KMR_CORE_LOAD_H

/*
 * The load of a node: what its VMs use, and what its settings allow. Each
 * kemarid sends its load with its status. It decides where and when a standby
 * starts (placement.h), and never whether a guest may run.
 *
 * A limit of 0 means "none". So an unknown load admits everything.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/text.h"

#define KMR_ROOM_MAX 64 /* bytes, with the NUL */

/*
 * A synchronization counts as slow after this time. Short ones do not wait for
 * it any more, because a copy of large disks can take hours.
 */
#define KMR_SLOW_SYNC_MS 120000u

/* The synchronizations of a node in one direction. */
struct kmr_syncs {
    uint32_t all, slow;
    uint32_t spares; /* First copies to spares are not part of `all`. */
};

struct kmr_load {
    char room[KMR_ROOM_MAX]; /* the node attribute kemari-room, or "" */
    uint32_t memory_mib;     /* the limit for all VMs */
    uint32_t max_syncs;      /* the limit in each direction */
    uint32_t rate_mib_s;     /* the limit in each direction */

    uint32_t pairs;     /* the primaries and standbys on the node */
    uint64_t used_mib;  /* the memory that they may use */
    uint64_t spare_mib; /* that of the spares, which give way to them */
    struct kmr_syncs sending, receiving;
};

/* What a VM asks of a node. The daemon sets these, and 0 means "unknown". */
struct kmr_demand {
    uint32_t memory_mib; /* the guest's memory and the checkpoint buffer */
    uint32_t disk_mib;   /* the data in the local replica */
    uint32_t rank;       /* The VM with the lowest rank gets a standby first. */
    bool keeps_memory;   /* The guest's memory outlives its QEMU. */
    bool no_space;       /* A file system of the local replica is full. */
    bool mismatched;     /* The replicas are known to differ. */
    bool idle_cpus; /* A QEMU can start or exit without slowing the guest. */
};

/* Returns how many MiB the node lacks for a further QEMU of `memory_mib`. */
static inline uint64_t kmr_load_lacks_mib(const struct kmr_load *load,
                                          uint32_t memory_mib)
{
    uint64_t wanted_mib = load->used_mib + memory_mib;

    return load->memory_mib != 0 && wanted_mib > load->memory_mib
               ? wanted_mib - load->memory_mib
               : 0;
}

/* Does the same for a further spare. */
static inline uint64_t kmr_load_spare_lacks_mib(const struct kmr_load *load,
                                                uint32_t memory_mib)
{
    struct kmr_load all = *load;

    all.used_mib += all.spare_mib;
    return kmr_load_lacks_mib(&all, memory_mib);
}

/* Returns true if the first copy to a further spare has to wait. */
static inline bool kmr_load_delays_spare(const struct kmr_load *load,
                                         const struct kmr_syncs *syncs)
{
    return load->max_syncs != 0 &&
           syncs->all + syncs->spares >= load->max_syncs;
}

/*
 * Returns true if a further synchronization has to wait. `syncs` is a member of
 * `load`. With `overtakes`, the slow ones do not count.
 */
static inline bool kmr_load_is_busy(const struct kmr_load *load,
                                    const struct kmr_syncs *syncs,
                                    bool overtakes)
{
    return load->max_syncs != 0 &&
           syncs->all - (overtakes ? syncs->slow : 0) >= load->max_syncs;
}

/* Returns true if both nodes are known to be in the same room. */
static inline bool kmr_load_shares_room(const struct kmr_load *a,
                                        const struct kmr_load *b)
{
    return a->room[0] != '\0' && kmr_text_equal(a->room, b->room);
}

#endif
