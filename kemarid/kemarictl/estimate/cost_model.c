/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Models the engine's cycle of checkpoints (docs/design/checkpoints.md).
 *
 * A checkpoint covers an epoch of the guest's work. The samples say how much
 * memory changes in an epoch of any length, which gives the times to capture
 * and to send it. Those times delay the output and slow the guest, and so
 * determine the next epoch. The prediction is the state in which this settles.
 */
#include "kemarictl/estimate/cost_model.h"

#include <math.h>
#include <stdlib.h>

#include <glib.h>

/*
 * These are the engine's own rules. After a freeze, output waits for more
 * replies, for a multiple of the freeze's length that depends on the number of
 * dialogs (group-commit.c).
 */
#define LONE_FACTOR 2
#define CONCURRENT_FACTOR 16
#define CONCURRENT_DIALOGS 3.5
#define GROUP_WAIT_MAX_S 15e-3
/* With a shorter round trip, checkpoints do not overlap (pipeline.c). */
#define OVERLAP_MIN_S 500e-6
/* A checkpoint is due when it would fill 1/8 of the buffer (overload.c). */
#define STAGING_TRIGGER 8
/* The stream carries larger packets only at this rate (filter-kemari.c). */
#define SMALL_PACKET_BYTES 1280
#define BULK_BYTES_PER_S 1e6
/* The standby repeats reads of at least this size (mirror.c). */
#define MIRRORED_MIN_BYTES 32768

/*
 * Each byte of bulk input changes about `CHANGED` bytes of memory, of which the
 * dictionary leaves `SENT` for the link. These are from tests/bench/link.py.
 */
#define RECEIVED_CHANGED 3
#define RECEIVED_SENT 1.3
#define READ_CHANGED 1.2
#define READ_SENT 0.1

/*
 * These are the costs of a checkpoint. Those for KVM are the assumptions of
 * tests/bench/native. The others are from its counters, or from the fitting
 * workloads of tests/bench/estimate.py.
 */
#define KVM_FREEZE_S 300e-6
#define TCG_FREEZE_S 150e-6
#define FAULT_S 1.2e-6
#define EXAMINE_S 0.6e-6 /* for each dirty page */
#define CAPTURE_BYTES_PER_S 3e9
#define STREAM_BYTES_PER_S 1.25e9
#define ACKNOWLEDGE_S 100e-6 /* beside the link's round trip */
#define DEVICE_BYTES 700     /* the changed device state, and the framing */
#define HOT_EPOCHS 6         /* for which a dirty page stays writable */

#define WAKEUPS 2 /* of the primary's threads, for a checkpoint and a commit */
#define TCP_WINDOW_BYTES 1e6

/* These describe the first copy to a new standby. */
#define SYNC_START_S 3
#define SYNC_MEMORY_BYTES_PER_S 600e6
#define SYNC_DISK_BYTES_PER_S 200e6

#define UNCERTAINTY 2      /* The true costs are within this factor. */
#define COMPRESSION_BEST 4 /* The samples do not show how well it works. */
#define SPEED_MIN 0.5      /* A slower guest is unsuitable. */
#define OUTLIERS 10        /* One sample in so many is ignored at each end. */
#define ROUNDS 100         /* of the iteration in settle() */
#define TINY 1e-9          /* keeps a divisor above 0 */

/* ---- The changes of memory, by the length of an epoch ---- */

/* `x` is an epoch's length, and `y` the pages or bytes that change in it. */
struct curve {
    size_t count;
    double x[KMR_CTL_COST_POINTS], y[KMR_CTL_COST_POINTS];
};

enum unit { IN_PAGES, IN_BYTES };

/*
 * A word that changes twice is sent once. So a longer epoch has no fewer
 * changes, and no more for each second. The last two loops raise each point at
 * which noise breaks one of these rules.
 */
static struct curve curve_of(const struct kmr_ctl_cost_sample *sample,
                             enum unit unit)
{
    struct curve curve = { 0 };

    for (size_t i = 0; i < KMR_CTL_COST_POINTS; i++) {
        const struct kmr_ctl_cost_point *point = &sample->points[i];

        if (point->probes > 0 && point->interval_s > 0) {
            curve.x[curve.count] = point->interval_s / point->probes;
            curve.y[curve.count++] =
                (unit == IN_BYTES ? point->bytes : point->pages) /
                point->probes;
        }
    }
    for (size_t i = curve.count; i > 1; i--) {
        curve.y[i - 2] = fmax(curve.y[i - 2],
                              curve.y[i - 1] * curve.x[i - 2] / curve.x[i - 1]);
    }
    for (size_t i = 1; i < curve.count; i++) {
        curve.y[i] = fmax(curve.y[i], curve.y[i - 1]);
    }
    return curve;
}

/* Interpolates linearly from the origin, and is flat behind the last point. */
static double value_at(const struct curve *curve, double x)
{
    double last_x = 0, last_y = 0;

    for (size_t i = 0; i < curve->count; i++) {
        if (x < curve->x[i]) {
            return last_y + (curve->y[i] - last_y) * (x - last_x) /
                                (curve->x[i] - last_x);
        }
        last_x = curve->x[i];
        last_y = curve->y[i];
    }
    return last_y;
}

/* ---- One checkpoint ---- */

struct guest {
    const struct kmr_ctl_cost_setup *setup;
    const struct kmr_ctl_cost_sample *sample;
    struct curve pages, bytes;
    double factor; /* All costs that were not measured are multiplied by it. */
};

struct checkpoint {
    double staged_bytes;
    double bytes; /* on the link */
    double freeze_s;
    double taken_s; /* from the running vCPUs, mostly by write faults */
    double send_s;  /* for which it occupies the link */
    double trip_s;  /* from the end of the freeze to the acknowledgment */
};

static double ratio(double dividend, double divisor)
{
    return divisor > 0 ? dividend / divisor : 0;
}

/* Returns the share of these pages that has no shadow, and is sent whole. */
static double cold_share(const struct guest *guest, double bytes)
{
    return fmax(0, 1 - guest->setup->shadow_bytes / fmax(bytes, 1));
}

/* Returns what a checkpoint carries for the memory that changes in an epoch. */
static double memory_bytes(const struct guest *guest, double epoch_s)
{
    const struct kmr_ctl_cost_sample *sample = guest->sample;
    double cold =
        cold_share(guest, sample->working_pages * KMR_CTL_COST_PAGE_BYTES);
    /* A fresh page may be any page, or one that comes back now and then. */
    double fresh_cold =
        fmax(cold, cold_share(guest, sample->resident_bytes) / 2);
    double cold_pages = cold * value_at(&guest->pages, epoch_s) +
                        fresh_cold * sample->fresh_pages_per_s * epoch_s;

    return (1 - cold) * value_at(&guest->bytes, epoch_s) +
           (1 - fresh_cold) * sample->fresh_bytes_per_s * epoch_s +
           cold_pages * KMR_CTL_COST_PAGE_BYTES;
}

/* Returns all of a checkpoint: devices, memory, disk writes and packets. */
static double stream_bytes(const struct guest *guest, double epoch_s)
{
    const struct kmr_ctl_cost_sample *sample = guest->sample;
    double memory = memory_bytes(guest, epoch_s);
    double written =
        guest->setup->replicated ? sample->written_bytes_per_s * epoch_s : 0;
    bool bulk =
        sample->sent_bytes_per_s > sample->packets_per_s * SMALL_PACKET_BYTES;
    double packets = bulk ? fmin(sample->sent_bytes_per_s, BULK_BYTES_PER_S)
                          : sample->sent_bytes_per_s;

    /* The data of a write is sent only if its buffer has changed since. */
    return DEVICE_BYTES + fmax(memory + written / 2, written) +
           packets * epoch_s;
}

/*
 * Returns how much of the changed memory the standby's dictionary has. The
 * samples cannot show that, so it follows from the guest's input.
 */
static double known_bytes(const struct guest *guest, double epoch_s)
{
    const struct kmr_ctl_cost_sample *sample = guest->sample;
    bool mirrored =
        guest->setup->replicated &&
        sample->read_bytes_per_s >= sample->reads_per_s * MIRRORED_MIN_BYTES;
    double read = mirrored ? sample->read_bytes_per_s * epoch_s : 0;
    double received = sample->received_bytes_per_s * epoch_s;
    double changed = fmin(memory_bytes(guest, epoch_s),
                          received * RECEIVED_CHANGED + read * READ_CHANGED);

    return fmax(changed - received * RECEIVED_SENT - read * READ_SENT, 0);
}

/* Returns how long the standby flushes, if its disk is like this host's. */
static double flush_wait_s(const struct guest *guest, double epoch_s)
{
    const struct kmr_ctl_cost_sample *sample = guest->sample;
    double flushes = sample->flushes_per_s * epoch_s;
    double each_s = ratio(sample->flush_load, sample->flushes_per_s) +
                    ratio(sample->write_load, sample->writes_per_s);

    return guest->setup->replicated ? fmin(flushes, sqrt(flushes)) * each_s : 0;
}

static struct checkpoint checkpoint_of(const struct guest *guest,
                                       double epoch_s)
{
    const struct kmr_ctl_cost_setup *setup = guest->setup;
    const struct kmr_ctl_cost_sample *sample = guest->sample;
    double hot_s = HOT_EPOCHS * epoch_s;
    double dirty =
        value_at(&guest->pages, hot_s) + sample->fresh_pages_per_s * hot_s;
    double factor = guest->factor, stretch = fmax(sample->stretch, 1);
    double staged = factor * stream_bytes(guest, epoch_s);
    double bytes = staged - factor * known_bytes(guest, epoch_s);
    /* The vCPUs' threads compare the pages, once they have got a core. */
    double compare_s =
        stretch * (factor * dirty * EXAMINE_S + staged / CAPTURE_BYTES_PER_S) /
        setup->vcpus;
    double encrypt_s = stretch * bytes / STREAM_BYTES_PER_S;
    struct checkpoint checkpoint = {
        .staged_bytes = staged,
        .bytes = bytes,
        /* A host without an idle core takes the stream's time from the VM. */
        .taken_s = factor * stretch * dirty / HOT_EPOCHS * FAULT_S +
                   encrypt_s * (1 - 1 / stretch),
        .freeze_s =
            compare_s + factor * ((setup->kvm ? KVM_FREEZE_S : TCG_FREEZE_S) +
                                  sample->busy * sample->wakeup_s),
        .send_s = fmax(bytes / setup->link_bytes_per_s, encrypt_s),
    };

    checkpoint.trip_s = setup->round_trip_s + checkpoint.send_s +
                        factor * (ACKNOWLEDGE_S + WAKEUPS * sample->wakeup_s +
                                  flush_wait_s(guest, epoch_s));
    return checkpoint;
}

/* ---- The cycle ---- */

struct cycle {
    double epoch_s, speed;
    double bytes_per_s, latency_s;
    enum kmr_ctl_cost_cause limit;
};

/* Returns the least time between the end of a freeze and the next one. */
static double spacing_s(const struct guest *guest,
                        const struct checkpoint *checkpoint)
{
    const struct kmr_ctl_cost_sample *sample = guest->sample;
    double trip_s = checkpoint->trip_s, freeze_s = checkpoint->freeze_s;
    /* If checkpoints overlap, the next one need not wait for a whole trip. */
    bool overlaps = trip_s >= fmax(2 * freeze_s, OVERLAP_MIN_S);
    double turn_s = overlaps ? trip_s / guest->setup->in_flight : trip_s;
    /*
     * Group commit waits for more replies, but only until the vCPUs idle, which
     * they do when they have answered all clients.
     */
    double group_s = sample->dialogs < CONCURRENT_DIALOGS
                         ? LONE_FACTOR * freeze_s
                         : fmin(CONCURRENT_FACTOR * freeze_s,
                                ratio(sample->dialogs, sample->turns_per_s));

    return fmax(fmax(turn_s, checkpoint->send_s),
                fmax(sample->busy * fmin(group_s, GROUP_WAIT_MAX_S),
                     guest->setup->period_s - freeze_s));
}

/* Returns how often a client, or a writer to a shared disk, waits. */
static double waits_per_s(const struct guest *guest)
{
    const struct kmr_ctl_cost_sample *sample = guest->sample;

    return sample->turns_per_s / fmax(sample->dialogs, 1) +
           (guest->setup->replicated
                ? 0
                : sample->writes_per_s / fmax(sample->write_load, 1));
}

static void limit_speed(struct cycle *cycle, double speed,
                        enum kmr_ctl_cost_cause cause)
{
    if (speed < cycle->speed) {
        cycle->speed = speed;
        cycle->limit = cause;
    }
}

/*
 * Returns the cycle that follows from the epoch and the speed of `last`. A
 * cycle is the time from one checkpoint to the next, and its epoch is the work
 * that the guest does in it: the cycle's length times the speed.
 */
static struct cycle next_cycle(const struct guest *guest, struct cycle last)
{
    const struct kmr_ctl_cost_setup *setup = guest->setup;
    const struct kmr_ctl_cost_sample *sample = guest->sample;
    struct checkpoint each = checkpoint_of(guest, last.epoch_s);
    double space_s = spacing_s(guest, &each), least_s = each.freeze_s + space_s;
    /* So many packets and writes per second ask for a checkpoint. */
    double outputs =
        last.speed *
        (sample->bursts_per_s + (setup->replicated ? 0 : sample->writes_per_s));
    /* Without output, the buffer (`full_s`) or the timer asks for one. */
    double full_s = last.epoch_s * setup->staging_bytes / STAGING_TRIGGER /
                    each.staged_bytes;
    double quiet_s = fmin(full_s / last.speed, setup->interval_s + each.trip_s);
    /* The outputs are taken to be a Poisson process. */
    double output_s = least_s + exp(-outputs * least_s) / fmax(outputs, TINY);
    double cycle_s = fmax(least_s, fmin(quiet_s, output_s));
    /*
     * An output is `queued` if another one has just caused a checkpoint. A
     * client that waits for its reply does not get in its own way.
     */
    double others =
        fmax(outputs - last.speed * waits_per_s(guest), 1 / quiet_s);
    double queued = setup->period_s > 0 ? 1 : 1 - exp(-others * least_s);
    double queue_s = space_s * queued * (1 + queued) / 2;
    /* While a reply is queued, the guest serves the other clients. */
    double lost_s =
        each.freeze_s + each.trip_s + queue_s / fmax(sample->dialogs, 1);
    /* This is the busiest vCPU's load, with its share of the write faults. */
    double load = sample->busy + each.taken_s / last.epoch_s *
                                     ratio(sample->busy, sample->cpus);
    struct cycle next = {
        .speed = 1,
        .bytes_per_s = each.bytes / cycle_s,
        .latency_s = queue_s + each.freeze_s + each.trip_s,
    };

    /* The lowest of four limits is the speed. First, each wait loses time. */
    limit_speed(&next, 1 / (1 + lost_s * waits_per_s(guest)),
                each.send_s > lost_s / 2 ? KMR_CTL_COST_LINK
                                         : KMR_CTL_COST_DIALOG);
    /* A bulk transfer waits for its acknowledgments once in each window. */
    limit_speed(&next,
                1 / (1 + next.latency_s / TCP_WINDOW_BYTES *
                             (sample->sent_bytes_per_s +
                              sample->received_bytes_per_s)),
                KMR_CTL_COST_LINK);
    /* The vCPUs run only between the freezes. */
    limit_speed(&next, (1 - each.freeze_s / cycle_s) / fmax(load, TINY),
                KMR_CTL_COST_MEMORY);
    /* The engine throttles a guest that outruns the staging buffer. */
    limit_speed(&next, full_s / cycle_s, KMR_CTL_COST_LINK);
    next.epoch_s = cycle_s * next.speed;
    return next;
}

/* Returns the steady state, with the unmeasured costs times `factor`. */
static struct cycle settle(const struct kmr_ctl_cost_setup *setup,
                           const struct kmr_ctl_cost_sample *sample,
                           double factor)
{
    const struct guest guest = { setup, sample, curve_of(sample, IN_PAGES),
                                 curve_of(sample, IN_BYTES), factor };
    struct cycle cycle = { .epoch_s = 1e-3, .speed = 1 };

    for (int i = 0; i < ROUNDS; i++) {
        struct cycle next = next_cycle(&guest, cycle);

        /* Half steps prevent an oscillation. */
        next.epoch_s = sqrt(next.epoch_s * cycle.epoch_s);
        next.speed = sqrt(next.speed * cycle.speed);
        cycle = next;
    }
    return cycle;
}

/* ---- The prediction ---- */

struct kmr_ctl_cost_sample kmr_ctl_cost_model_mean(
    const struct kmr_ctl_cost_sample *samples, size_t count)
{
    struct kmr_ctl_cost_sample mean = { 0 };

    for (size_t i = 0; i < count; i++) {
#define X(name) mean.name += samples[i].name / (double)count;
        KMR_CTL_COST_MEASURES(X)
#undef X
        for (size_t k = 0; k < KMR_CTL_COST_POINTS; k++) {
            const struct kmr_ctl_cost_point *point = &samples[i].points[k];

            mean.points[k].probes += point->probes;
            mean.points[k].interval_s += point->interval_s;
            mean.points[k].pages += point->pages;
            mean.points[k].bytes += point->bytes;
        }
    }
    return mean;
}

static int compare(const void *left, const void *right)
{
    double a = *(const double *)left, b = *(const double *)right;

    return (a > b) - (a < b);
}

/* Widens `range` to the `values` of the samples, and sorts them. */
static void cover(struct kmr_ctl_cost_range *range, double *values,
                  size_t count)
{
    qsort(values, count, sizeof(*values), compare);
    range->low = fmin(range->low, values[count / OUTLIERS]);
    range->high = fmax(range->high, values[count - 1 - count / OUTLIERS]);
}

static struct kmr_ctl_cost_range around(double likely)
{
    return (struct kmr_ctl_cost_range){ likely / UNCERTAINTY, likely,
                                        likely * UNCERTAINTY };
}

static struct kmr_ctl_cost_range first_copy_s(
    const struct kmr_ctl_cost_setup *setup,
    const struct kmr_ctl_cost_sample *mean)
{
    double rate = fmin(setup->link_bytes_per_s, setup->sync_bytes_per_s);
    double disk_bytes = setup->replicated ? setup->disk_bytes : 0;
    /* Pre-copy sends whole pages, and repeats those that change meanwhile. */
    double memory_bytes = mean->resident_bytes +
                          2 * mean->working_pages * KMR_CTL_COST_PAGE_BYTES;
    struct kmr_ctl_cost_range range = around(
        SYNC_START_S + memory_bytes / fmin(rate, SYNC_MEMORY_BYTES_PER_S) +
        disk_bytes / fmin(rate, SYNC_DISK_BYTES_PER_S));

    /* The disks' speed is a guess, and a host may be faster than the guess. */
    range.low = fmin(range.low, 1 + (mean->resident_bytes + disk_bytes) / rate);
    return range;
}

static void add_memory(const struct kmr_ctl_cost_setup *setup,
                       const struct kmr_ctl_cost_sample *mean,
                       struct kmr_ctl_cost *cost)
{
    double buffers = setup->staging_bytes + setup->dictionary_bytes;
    double engine = buffers + setup->shadow_bytes;
    double most = setup->memory_bytes + engine;

    cost->primary_bytes =
        (struct kmr_ctl_cost_range){ mean->resident_bytes,
                                     mean->resident_bytes + engine, most };
    /* A standby needs the shadows only after a takeover. */
    cost->standby_bytes =
        (struct kmr_ctl_cost_range){ mean->resident_bytes,
                                     setup->memory_bytes + buffers, most };
}

/* If a guest is fast enough at worst, only doubts about the link remain. */
static void set_verdict(const struct kmr_ctl_cost_setup *setup,
                        struct cycle likely, struct cycle slowest,
                        struct kmr_ctl_cost *cost)
{
    if (likely.speed < SPEED_MIN) {
        cost->cause = likely.limit;
        cost->verdict = KMR_CTL_COST_UNSUITABLE;
        return;
    }
    if (cost->speed.low < SPEED_MIN) {
        cost->cause = slowest.limit;
    } else if (cost->bytes_per_s.high > setup->link_bytes_per_s) {
        cost->cause = KMR_CTL_COST_LINK;
    } else {
        cost->cause =
            setup->link_measured ? KMR_CTL_COST_NONE : KMR_CTL_COST_UNMEASURED;
    }
    cost->verdict = cost->cause == KMR_CTL_COST_NONE ? KMR_CTL_COST_SUITABLE
                                                     : KMR_CTL_COST_DOUBTFUL;
}

struct kmr_ctl_cost kmr_ctl_cost_model_predict(
    const struct kmr_ctl_cost_setup *setup,
    const struct kmr_ctl_cost_sample *samples, size_t count)
{
    struct kmr_ctl_cost_sample mean = kmr_ctl_cost_model_mean(samples, count);
    struct cycle likely = settle(setup, &mean, 1);
    struct cycle worst = settle(setup, &mean, UNCERTAINTY);
    struct cycle slowest = worst;
    g_autofree double *rates = g_new(double, count);
    g_autofree double *latencies = g_new(double, count);
    g_autofree double *speeds = g_new(double, count);
    struct kmr_ctl_cost cost = {
        .bytes_per_s = around(likely.bytes_per_s),
        .latency_s = around(likely.latency_s),
        .speed = { fmin(worst.speed, likely.speed), likely.speed,
                   fmax(settle(setup, &mean, 1.0 / UNCERTAINTY).speed,
                        likely.speed) },
        .first_copy_s = first_copy_s(setup, &mean),
    };

    for (size_t i = 0; i < count; i++) {
        struct cycle usual = settle(setup, &samples[i], 1);
        struct cycle bad = settle(setup, &samples[i], UNCERTAINTY);

        rates[i] = usual.bytes_per_s;
        latencies[i] = usual.latency_s;
        speeds[i] = bad.speed;
        slowest = bad.speed < slowest.speed ? bad : slowest;
    }
    cover(&cost.bytes_per_s, rates, count);
    cover(&cost.latency_s, latencies, count);
    cover(&cost.speed, speeds, count);
    cost.latency_s.low = fmax(cost.latency_s.low, setup->round_trip_s);
    if (setup->compressed) {
        cost.bytes_per_s.low /= COMPRESSION_BEST;
    }
    add_memory(setup, &mean, &cost);
    set_verdict(setup, likely, slowest, &cost);
    return cost;
}
