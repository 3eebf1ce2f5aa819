/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sums up each VM's periods (availability.h) and incidents. */
#include "kemarictl/monitor/availability_report.h"

#include <stdio.h>
#include <string.h>

#include "kemarictl/monitor/availability.h"
#include "kemarictl/monitor/incident.h"
#include "kemarictl/util/output.h"
#include "kemarictl/util/timestamp.h"

struct sums {
    uint64_t us[KMR_PERIOD_STATES]; /* the VM's time in each state */
    unsigned takeovers, outages;
};

static int compare_names(const void *a, const void *b, void *)
{
    return strverscmp(a, b);
}

/* `vms` maps the name of each VM to its struct sums. */
static void add_periods(GTree *vms, const GArray *events, uint64_t since_us,
                        uint64_t until_us)
{
    g_autoptr(GPtrArray) periods = kmr_ctl_availability_periods(events);

    for (unsigned i = 0; i < periods->len; i++) {
        const struct kmr_period *period = periods->pdata[i];
        uint64_t start_us = MAX(period->start_us, since_us);
        uint64_t end_us = MIN(period->end_us, until_us);
        struct sums *sums = g_tree_lookup(vms, period->vm);

        if (end_us <= start_us) {
            continue;
        }
        if (!sums) {
            sums = g_new0(struct sums, 1);
            g_tree_insert(vms, g_strdup(period->vm), sums);
        }
        sums->us[period->state] += end_us - start_us;
    }
}

static void add_incidents(GTree *vms, const GArray *events, uint64_t since_us,
                          uint64_t until_us)
{
    g_autoptr(GPtrArray) incidents = kmr_ctl_incident_group(events, until_us);

    for (unsigned i = 0; i < incidents->len; i++) {
        const struct kmr_incident *incident = incidents->pdata[i];
        struct sums *sums = g_tree_lookup(vms, incident->vm);

        /* `running` is the event with which the guest was back, or NULL. */
        if (!sums ||
            (incident->running && incident->running->time_us < since_us)) {
            continue;
        }
        if (incident->kind == KMR_INCIDENT_FAILOVER && incident->running) {
            sums->takeovers++;
        } else if (incident->kind == KMR_INCIDENT_OUTAGE) {
            sums->outages++;
        }
    }
}

static double seconds(const struct sums *sums, enum kmr_period_state state)
{
    return (double)sums->us[state] / 1e6;
}

static const char *duration(const struct sums *sums,
                            enum kmr_period_state state)
{
    return sums->us[state] ? kmr_ctl_incident_duration(seconds(sums, state))
                           : "-";
}

/* Returns a negative number for a VM that was stopped all the time. */
static double availability(const struct sums *sums)
{
    double up_s = seconds(sums, KMR_PERIOD_PROTECTED) +
                  seconds(sums, KMR_PERIOD_UNPROTECTED);
    double all_s =
        up_s + seconds(sums, KMR_PERIOD_HELD) + seconds(sums, KMR_PERIOD_DOWN);

    return all_s > 0 ? up_s / all_s : -1;
}

static gboolean add_json(void *name, void *data, void *list)
{
    const struct sums *sums = data;

    json_array_append_new(
        list,
        json_pack("{s:s, s:o?, s:f, s:f, s:f, s:f, s:f, s:i, s:i}", "name",
                  name, "availability",
                  availability(sums) < 0 ? NULL : json_real(availability(sums)),
                  "protected_s", seconds(sums, KMR_PERIOD_PROTECTED),
                  "unprotected_s", seconds(sums, KMR_PERIOD_UNPROTECTED),
                  "held_s", seconds(sums, KMR_PERIOD_HELD), "down_s",
                  seconds(sums, KMR_PERIOD_DOWN), "stopped_s",
                  seconds(sums, KMR_PERIOD_STOPPED), "takeovers",
                  sums->takeovers, "outages", sums->outages));
    return false;
}

static gboolean print_row(void *name, void *data, void *width)
{
    const struct sums *sums = data;

    printf("%-*s  ", *(int *)width, (char *)name);
    if (availability(sums) < 0) {
        printf("%9s", "-");
    } else {
        /* Rounding must not make 100% of a VM that was down. */
        printf("%8.4f%%", (double)(int)(availability(sums) * 1e6) / 1e4);
    }
    printf("  %9s  %9s  %11s  %9u  %7u\n", duration(sums, KMR_PERIOD_DOWN),
           duration(sums, KMR_PERIOD_HELD),
           duration(sums, KMR_PERIOD_UNPROTECTED), sums->takeovers,
           sums->outages);
    return false;
}

void kmr_ctl_availability_report(const GArray *events, uint64_t since_us,
                                 uint64_t until_us, enum kmr_ctl_format format)
{
    g_autoptr(GTree) vms = g_tree_new_full(compare_names, NULL, g_free, g_free);
    const char *since = kmr_ctl_timestamp_rfc3339((double)since_us / 1e6);
    const char *until = kmr_ctl_timestamp_rfc3339((double)until_us / 1e6);
    json_auto_t *root =
        json_pack("{s:s, s:s, s:[]}", "since", since, "until", until, "vms");
    int width = (int)strlen("VM");

    add_periods(vms, events, since_us, until_us);
    add_incidents(vms, events, since_us, until_us);
    if (format != KMR_CTL_TEXT) {
        g_tree_foreach(vms, add_json, json_object_get(root, "vms"));
        kmr_ctl_output_print(root, format);
        return;
    }
    for (GTreeNode *vm = g_tree_node_first(vms); vm;
         vm = g_tree_node_next(vm)) {
        width = MAX(width, (int)strlen(g_tree_node_key(vm)));
    }
    printf("Since %s, or the VM's first event:\n",
           kmr_ctl_timestamp_format((double)since_us / 1e6));
    printf("%-*s  AVAILABLE       DOWN       HELD  UNPROTECTED  TAKEOVERS  "
           "OUTAGES\n",
           width, "VM");
    g_tree_foreach(vms, print_row, &width);
}
