/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ESTIMATE_COST_MODEL_H
#define KMR_KEMARICTL_ESTIMATE_COST_MODEL_H

/*
 * Predicts what protection costs a guest, from samples of its unprotected
 * activity. These functions are pure. All times are in seconds.
 *
 * The engine is Kemari's part of QEMU. For each checkpoint, it freezes the
 * vCPUs, compares each dirty page with its shadow (a copy of what was sent
 * last), and puts the changed words into the staging buffer. It holds the
 * guest's output until the standby has acknowledged that checkpoint.
 */

#include <stddef.h>

#define KMR_CTL_COST_PAGE_BYTES 4096
#define KMR_CTL_COST_POINTS 6

/* Sums over the probes of the memory that took about equally long. */
struct kmr_ctl_cost_point {
    double probes, interval_s;
    double pages, bytes; /* that changed, as a checkpoint would carry them */
};

/*
 * A page is fresh if it changes, but did not in the half second before.
 * `working_pages` are all that changed during the sample.
 *
 * A burst is one or more packets that the guest sends at once. A turn is a
 * packet that answers another in a continuing dialog, and `dialogs` is the mean
 * number of those. `write_load` and `flush_load` are the mean numbers of disk
 * requests in flight. `busy` is the load of the busiest vCPU, from 0 to 1, and
 * `cpus` that of all.
 *
 * On this host, a computation takes `stretch` times its CPU time, and a thread
 * that wakes up waits `wakeup_s` for a core.
 */
#define KMR_CTL_COST_MEASURES(X) \
    X(resident_bytes)            \
    X(working_pages)             \
    X(fresh_pages_per_s)         \
    X(fresh_bytes_per_s)         \
    X(bursts_per_s)              \
    X(turns_per_s)               \
    X(dialogs)                   \
    X(packets_per_s)             \
    X(sent_bytes_per_s)          \
    X(received_bytes_per_s)      \
    X(reads_per_s)               \
    X(read_bytes_per_s)          \
    X(writes_per_s)              \
    X(written_bytes_per_s)       \
    X(write_load)                \
    X(flushes_per_s)             \
    X(flush_load)                \
    X(busy)                      \
    X(cpus)                      \
    X(stretch)                   \
    X(wakeup_s)

/* What the guest did in about a second. */
struct kmr_ctl_cost_sample {
    /* These are by rising interval, and leave out the fresh pages. */
    struct kmr_ctl_cost_point points[KMR_CTL_COST_POINTS];
#define X(name) double name;
    KMR_CTL_COST_MEASURES(X)
#undef X
};

/* The VM, its settings, and the worst link to another host. */
struct kmr_ctl_cost_setup {
    bool kvm, replicated;
    double vcpus, memory_bytes, disk_bytes;
    double staging_bytes, shadow_bytes, dictionary_bytes;
    double interval_s; /* between the checkpoints of a guest without output */
    double period_s;   /* a fixed time between all of them, or 0 */
    double in_flight;  /* how many may be unacknowledged */
    double sync_bytes_per_s; /* the limit for the first copy */
    bool link_measured, compressed;
    double round_trip_s, link_bytes_per_s; /* what other VMs leave free */
};

struct kmr_ctl_cost_range {
    double low, likely, high;
};

enum kmr_ctl_cost_verdict {
    KMR_CTL_COST_SUITABLE, /* It keeps half its speed at twice the costs. */
    KMR_CTL_COST_DOUBTFUL,
    KMR_CTL_COST_UNSUITABLE, /* It is likely to lose more than half. */
};

/* Why a guest is not suitable. */
enum kmr_ctl_cost_cause {
    KMR_CTL_COST_NONE,
    KMR_CTL_COST_DIALOG, /* Its clients or its disk writes wait too often. */
    KMR_CTL_COST_MEMORY, /* It is frozen, or takes write faults. */
    KMR_CTL_COST_LINK,
    KMR_CTL_COST_UNMEASURED, /* The link is unknown. */
};

struct kmr_ctl_cost {
    struct kmr_ctl_cost_range bytes_per_s, latency_s;
    struct kmr_ctl_cost_range speed; /* 1 is that without protection */
    struct kmr_ctl_cost_range primary_bytes, standby_bytes, first_copy_s;
    enum kmr_ctl_cost_verdict verdict;
    enum kmr_ctl_cost_cause cause;
};

/* Returns the average of `count` samples, of which there is at least one. */
struct kmr_ctl_cost_sample kmr_ctl_cost_model_mean(
    const struct kmr_ctl_cost_sample *samples, size_t count);

/*
 * The likely values are those of the average sample. The ranges cover the
 * model's uncertainty, and all but the busiest and the idlest tenth of them.
 */
struct kmr_ctl_cost kmr_ctl_cost_model_predict(
    const struct kmr_ctl_cost_setup *setup,
    const struct kmr_ctl_cost_sample *samples, size_t count);

#endif
