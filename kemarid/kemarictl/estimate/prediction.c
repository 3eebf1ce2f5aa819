/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Prints an estimate as text, or converts it to JSON. */
#include "kemarictl/estimate/prediction.h"

#include <math.h>
#include <stdio.h>

#include "kemarictl/util/json.h"
#include "kemarictl/util/scratch.h"

/* These are the units for printing, in those of the model. */
#define MBIT (1e6 / 8)
#define MS 1e-3
#define PERCENT 1e-2
#define GIB 1073741824.0

#define MINUTES_FROM_S 300 /* A longer time is printed in minutes. */
#define BUSY_STRETCH 1.5   /* real time for each CPU time, on a busy host */
/* A guest below both of these is idle. */
#define IDLE_CPUS 0.05
#define IDLE_PACKETS_PER_S 10

static const char *const verdicts[] = {
    [KMR_CTL_COST_SUITABLE] = "suitable",
    [KMR_CTL_COST_DOUBTFUL] = "doubtful",
    [KMR_CTL_COST_UNSUITABLE] = "unsuitable",
};

static const struct {
    const char *name, *text;
} causes[] = {
    [KMR_CTL_COST_NONE] = { NULL, "at this load, it keeps at least half of its "
                                  "speed" },
    [KMR_CTL_COST_DIALOG] = { "dialog",
                              "its work has many short steps, each "
                              "of which would wait for a checkpoint" },
    [KMR_CTL_COST_MEMORY] = { "memory", "it changes so much memory that "
                                        "checkpoints would take its CPU time" },
    [KMR_CTL_COST_LINK] = { "link", "it changes too much memory for the "
                                    "replication link" },
    [KMR_CTL_COST_UNMEASURED] = { "unmeasured",
                                  "no replication link could be measured" },
};

/*
 * Returns `value` with two significant digits, and at most two decimals. More
 * would claim a precision that the model lacks.
 */
static const char *digits(double value)
{
    if (value >= 100) {
        double step = pow(10, floor(log10(value)) - 1);

        return kmr_ctl_text("%.0f", round(value / step) * step);
    }
    if (value >= 9.95 || value < 0.005) {
        return kmr_ctl_text("%.0f", value);
    }
    return kmr_ctl_text("%.*f", value >= 0.995 ? 1 : 2, value);
}

static struct kmr_ctl_cost_range slowdown(const struct kmr_ctl_cost *cost)
{
    return (struct kmr_ctl_cost_range){ 1 - cost->speed.high,
                                        1 - cost->speed.likely,
                                        1 - cost->speed.low };
}

static void print_range(const char *title, struct kmr_ctl_cost_range range,
                        double unit, const char *name, const char *remark)
{
    printf("  %-15s %s to %s %s, likely %s%s\n", title,
           digits(range.low / unit), digits(range.high / unit), name,
           digits(range.likely / unit), remark);
}

static void print_link(const json_t *link)
{
    double used = (double)kmr_ctl_json_int(link, "used_bytes_per_s");

    printf("  %-15s to %s: ", "link", kmr_ctl_json_str(link, "node"));
    if (json_object_get(link, "error")) {
        printf("not measured: %s\n", kmr_ctl_json_str(link, "error"));
        return;
    }
    printf("%s Mbit/s",
           digits((double)kmr_ctl_json_int(link, "bytes_per_s") / MBIT));
    if (used > 0) {
        printf(" (%s in use)", digits(used / MBIT));
    }
    printf(", round trip %s ms\n",
           digits((double)kmr_ctl_json_int(link, "round_trip_us") / 1000));
}

static void print_observed(const struct kmr_ctl_prediction *prediction)
{
    const struct kmr_ctl_cost_sample *mean = &prediction->mean;
    const struct kmr_ctl_cost_setup *setup = &prediction->setup;

    printf("Observed in %zu sample%s:\n", prediction->samples,
           prediction->samples == 1 ? "" : "s");
    printf("  %-15s %.2f of %.0f busy\n", "vCPUs", mean->cpus, setup->vcpus);
    printf("  %-15s %s packets, %s disk writes and %s flushes per second\n",
           "output", digits(mean->packets_per_s), digits(mean->writes_per_s),
           digits(mean->flushes_per_s));
    for (size_t i = 0; i < json_array_size(prediction->links); i++) {
        print_link(json_array_get(prediction->links, i));
    }
    if (!setup->link_measured) {
        printf("  %-15s assumed: %s Mbit/s, round trip %s ms\n", "link",
               digits(setup->link_bytes_per_s / MBIT),
               digits(setup->round_trip_s / MS));
    }
}

void kmr_ctl_prediction_print(const struct kmr_ctl_prediction *prediction)
{
    const struct kmr_ctl_cost *cost = &prediction->cost;
    bool minutes = cost->first_copy_s.likely >= MINUTES_FROM_S;

    print_observed(prediction);
    printf("With protection and %s disks:\n",
           prediction->setup.replicated ? "replicated" : "shared");
    print_range("traffic", cost->bytes_per_s, MBIT, "Mbit/s",
                prediction->setup.compressed ? " before compression" : "");
    print_range("added latency", cost->latency_s, MS, "ms", "");
    print_range("slowdown", slowdown(cost), PERCENT, "%", "");
    print_range("primary memory", cost->primary_bytes, GIB, "GiB", "");
    print_range("standby memory", cost->standby_bytes, GIB, "GiB", "");
    print_range("first copy", cost->first_copy_s, minutes ? 60 : 1,
                minutes ? "min" : "s", "");
    if (prediction->mean.stretch > BUSY_STRETCH) {
        puts("This host has no idle core, which raises the costs.");
    }
    if (prediction->mean.cpus < IDLE_CPUS &&
        prediction->mean.packets_per_s < IDLE_PACKETS_PER_S) {
        puts("The guest was idle. Repeat this at its busiest time.");
    }
    printf("Verdict: %s: %s.\n", verdicts[cost->verdict],
           causes[cost->cause].text);
}

void kmr_ctl_prediction_print_briefly(
    const struct kmr_ctl_prediction *prediction)
{
    const struct kmr_ctl_cost *cost = &prediction->cost;

    printf("Estimate: %s at the present load: about %s Mbit/s, replies %s ms "
           "later, %.0f%% slower, %s GiB on the standby, and %s s for the "
           "first copy. For more, run: kemarictl estimate %s\n",
           verdicts[cost->verdict], digits(cost->bytes_per_s.likely / MBIT),
           digits(cost->latency_s.likely / MS), slowdown(cost).likely / PERCENT,
           digits(cost->standby_bytes.likely / GIB),
           digits(cost->first_copy_s.likely), prediction->vm);
    if (cost->verdict == KMR_CTL_COST_UNSUITABLE) {
        printf("warning: the guest may lose more than half of its speed: %s\n",
               causes[cost->cause].text);
    }
}

static void add_range(json_t *root, const char *name,
                      struct kmr_ctl_cost_range range, double unit)
{
    json_t *json = json_pack("{s:I, s:I, s:I}", "low",
                             (json_int_t)llround(range.low / unit), "likely",
                             (json_int_t)llround(range.likely / unit), "high",
                             (json_int_t)llround(range.high / unit));

    json_object_set_new(root, name, json);
}

static json_t *observed_json(const struct kmr_ctl_cost_sample *mean)
{
    json_t *changes = json_array();
    json_t *object = json_pack("{s:o}", "changes", changes);

#define X(name) json_object_set_new(object, #name, json_real(mean->name));
    KMR_CTL_COST_MEASURES(X)
#undef X
    for (size_t i = 0; i < KMR_CTL_COST_POINTS; i++) {
        const struct kmr_ctl_cost_point *point = &mean->points[i];

        if (point->probes > 0) {
            json_array_append_new(
                changes, json_pack("{s:f, s:f, s:f}", "interval_s",
                                   point->interval_s / point->probes, "pages",
                                   point->pages / point->probes, "bytes",
                                   point->bytes / point->probes));
        }
    }
    return object;
}

json_t *kmr_ctl_prediction_json(const struct kmr_ctl_prediction *prediction)
{
    const struct kmr_ctl_cost *cost = &prediction->cost;
    json_t *root =
        json_pack("{s:s, s:s, s:s?, s:s, s:b, s:b, s:I, s:O, s:o}", "name",
                  prediction->vm, "verdict", verdicts[cost->verdict], "cause",
                  causes[cost->cause].name, "reason", causes[cost->cause].text,
                  "replicated", prediction->setup.replicated, "compressed",
                  prediction->setup.compressed, "samples",
                  (json_int_t)prediction->samples, "links", prediction->links,
                  "observed", observed_json(&prediction->mean));

    add_range(root, "bytes_per_s", cost->bytes_per_s, 1);
    add_range(root, "latency_us", cost->latency_s, 1e-6);
    add_range(root, "slowdown_percent", slowdown(cost), PERCENT);
    add_range(root, "primary_bytes", cost->primary_bytes, 1);
    add_range(root, "standby_bytes", cost->standby_bytes, 1);
    add_range(root, "first_copy_s", cost->first_copy_s, 1);
    return root;
}
