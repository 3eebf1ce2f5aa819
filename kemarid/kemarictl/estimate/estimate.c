/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The command `estimate`. It takes samples of a running guest (observation.h),
 * measures the links to the other hosts (link_probe.h), passes both to the
 * model (cost_model.h), and prints the result (prediction.h).
 */
#include "kemarictl/estimate/estimate.h"

#include <errno.h>
#include <stdio.h>

#include <glib.h>

#include "cluster/links.h"
#include "common/clock.h"
#include "kemarictl/define/storage_mode.h"
#include "kemarictl/estimate/link_probe.h"
#include "kemarictl/estimate/observation.h"
#include "kemarictl/estimate/prediction.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/output.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/local_domain.h"

#define DEFAULT_S 30
#define DURATION_MAX_S 86400
#define SAMPLES_MAX 300     /* In a longer time, they are spread out. */
#define SAMPLE_PAGES 131072 /* of the guest's memory, for each sample */
/* A brief estimate looks at fewer pages and links. */
#define BRIEF_PAGES 65536
#define BRIEF_LINKS 1

#define MIB 1048576.0
#define BYTES_PER_MBIT 125e3
/* These two apply if nothing is known about the link. */
#define ASSUMED_MBIT 1000
#define ASSUMED_TRIP_S 200e-6
#define FREE_SHARE_MIN 0.1 /* TCP gives a new stream a part of a full link. */

struct estimate {
    struct kmr_info_status *status;
    struct kmr_ctl_observation observation;
    struct kmr_links *nics; /* this node's, for replication */
    struct kmr_ctl_prediction prediction;
};

static void clear(struct estimate *estimate)
{
    kmr_info_status_clear(&estimate->status);
    g_clear_pointer(&estimate->nics, kmr_links_free);
}

#define ESTIMATE_AUTO __attribute__((cleanup(clear)))

static kmr_err begin(struct estimate *estimate, const char *vm)
{
    json_auto_t *health =
        kmr_ctl_client_query("health", KMR_CTL_CLIENT_WAIT_MS, NULL);

    estimate->observation.vm = estimate->prediction.vm = vm;
    estimate->prediction.links = kmr_ctl_keep_json(json_array());
    /* A thread reads the NIC's speed while the guest is watched. */
    estimate->nics =
        kmr_links_test(kmr_ctl_json_str(health, "replication_address"), "");
    return kmr_ctl_observation_begin(&estimate->observation);
}

/*
 * Returns how much of the link is in use: the traffic of the primaries here, or
 * that to the standbys on `peer`, whichever is more.
 */
static double used_bytes_per_s(const struct kmr_info_status *status,
                               const char *peer)
{
    double sent = 0, received = 0;

    KMR_INFO_EACH(pair, status->pairs) {
        double rate = (double)pair->cost.bytes_per_s;

        sent += strcmp(pair->primary.node, status->node) == 0 ? rate : 0;
        received += strcmp(pair->standby.node, peer) == 0 ? rate : 0;
    }
    return MAX(sent, received);
}

/* Any host can get the standby, so the worst link counts. */
static void add_link(struct estimate *estimate,
                     const struct kmr_info_member *peer, unsigned nic_mbit)
{
    struct kmr_ctl_cost_setup *setup = &estimate->prediction.setup;
    double used = used_bytes_per_s(estimate->status, peer->name), free_rate;
    struct kmr_ctl_link_probe probe;

    if (kmr_ctl_link_probe(estimate->status->node, peer, &probe) != 0) {
        json_array_append_new(estimate->prediction.links,
                              json_pack("{s:s, s:s}", "node", peer->name,
                                        "error", kmr_ctl_last_error()));
        return;
    }
    if (nic_mbit) {
        probe.bytes_per_s = MIN(probe.bytes_per_s, nic_mbit * BYTES_PER_MBIT);
    }
    json_array_append_new(estimate->prediction.links,
                          json_pack("{s:s, s:I, s:I, s:I}", "node", peer->name,
                                    "round_trip_us",
                                    (json_int_t)(probe.round_trip_s * 1e6),
                                    "bytes_per_s",
                                    (json_int_t)probe.bytes_per_s,
                                    "used_bytes_per_s", (json_int_t)used));
    free_rate =
        MAX(probe.bytes_per_s - used, probe.bytes_per_s * FREE_SHARE_MIN);
    if (!setup->link_measured || free_rate < setup->link_bytes_per_s) {
        setup->link_bytes_per_s = free_rate;
    }
    if (!setup->link_measured || probe.round_trip_s > setup->round_trip_s) {
        setup->round_trip_s = probe.round_trip_s;
    }
    setup->link_measured = true;
}

/* Measures up to `links_max` links, and runs the model. */
static void predict(struct estimate *estimate,
                    const struct kmr_ctl_cost_sample *samples, size_t count,
                    bool replicated, size_t links_max)
{
    const struct kmr_ctl_observation *guest = &estimate->observation;
    const struct kmr_config *config = kmr_ctl_settings();
    uint32_t memory_mib = (uint32_t)(guest->domain->memory_bytes >> 20);
    struct kmr_vm_config vm = kmr_config_for_vm(config, guest->vm, memory_mib);
    unsigned nic_mbit =
        kmr_links_mbit(estimate->nics, kmr_links_choose(estimate->nics, 0));
    struct kmr_ctl_prediction *prediction = &estimate->prediction;

    prediction->setup = (struct kmr_ctl_cost_setup){
        .kvm = guest->kvm,
        .replicated = replicated,
        .vcpus = guest->vcpus,
        .memory_bytes = (double)guest->domain->memory_bytes,
        .disk_bytes = guest->disk_bytes,
        .staging_bytes = vm.staging_mib * MIB,
        .shadow_bytes = kmr_config_shadows_mib(&vm, memory_mib) * MIB,
        .dictionary_bytes = KMR_CONFIG_DICTIONARY_MIB * MIB,
        .interval_s = vm.checkpoint_interval_ms / 1e3,
        .period_s = vm.checkpoint_period_ms / 1e3,
        .in_flight = vm.max_in_flight,
        .sync_bytes_per_s = config->sync_rate_mib_s * MIB,
        .compressed = kmr_config_compresses(&vm, nic_mbit),
        .round_trip_s = ASSUMED_TRIP_S,
        .link_bytes_per_s =
            (nic_mbit ? nic_mbit : ASSUMED_MBIT) * BYTES_PER_MBIT,
    };
    estimate->status = kmr_ctl_client_status(KMR_CTL_CLIENT_WAIT_MS);
    KMR_INFO_EACH(member, estimate->status->members) {
        if (member->corosync && !member->vote_only &&
            strcmp(member->name, estimate->status->node) != 0 &&
            json_array_size(prediction->links) < links_max) {
            add_link(estimate, member, nic_mbit);
        }
    }
    prediction->samples = count;
    prediction->mean = kmr_ctl_cost_model_mean(samples, count);
    prediction->cost =
        kmr_ctl_cost_model_predict(&prediction->setup, samples, count);
}

/* Appends samples for `seconds`, but at least one. */
static kmr_err watch(const struct kmr_ctl_observation *guest, unsigned seconds,
                     bool shows_progress, GArray *samples)
{
    uint64_t began_ms = kmr_now_ms(), total_ms = seconds * 1000ull;
    uint64_t passed_ms = 0;

    do {
        struct kmr_ctl_cost_sample sample;
        uint64_t next_ms = total_ms * (samples->len + 1) / SAMPLES_MAX;

        if (shows_progress) {
            kmr_ctl_progress_percent("Watching the guest",
                                     passed_ms * 100 / total_ms,
                                     (total_ms - passed_ms) / 1000);
        }
        TRY(kmr_ctl_observation_sample(guest, SAMPLE_PAGES, &sample));
        g_array_append_val(samples, sample);
        passed_ms = kmr_now_ms() - began_ms;
        if (passed_ms < next_ms) {
            g_usleep((next_ms - passed_ms) * 1000);
            passed_ms = next_ms;
        }
    } while (passed_ms < total_ms);
    return 0;
}

void kmr_ctl_estimate_briefly(const char *vm, bool replicated)
{
    ESTIMATE_AUTO struct estimate estimate = { 0 };
    struct kmr_ctl_cost_sample sample;

    if (begin(&estimate, vm) != 0 ||
        kmr_ctl_observation_sample(&estimate.observation, BRIEF_PAGES,
                                   &sample) != 0) {
        printf("Estimate: none, because %s\n", kmr_ctl_last_error());
        return;
    }
    predict(&estimate, &sample, 1, replicated, BRIEF_LINKS);
    kmr_ctl_prediction_print_briefly(&estimate.prediction);
}

/* A guest that has a standby already runs at its protected speed. */
static kmr_err check_domain(const char *vm)
{
    KMR_INFO_AUTO struct kmr_info_status *status =
        kmr_ctl_client_status(KMR_CTL_CLIENT_WAIT_MS);
    const struct kmr_info_pair *pair = KMR_INFO_FIND(status->pairs, name, vm);
    struct kmr_ctl_local_domain domain;

    if (pair && pair->standby.present) {
        return kmr_ctl_fail(-EALREADY,
                            "%s has a standby; `kemarictl status %s` "
                            "shows its measured cost",
                            vm, vm);
    }
    TRY(kmr_ctl_local_domain_get(vm, &domain));
    if (domain.state == KMR_CTL_RUN_OFF && !domain.persistent) {
        return kmr_ctl_fail(-ENOENT,
                            "this node's libvirt has no domain %s; run "
                            "this command on its node, with the name that "
                            "`virsh list` shows",
                            kmr_ctl_domain_name(vm));
    }
    return 0;
}

static int estimate_main(const struct kmr_ctl_args *args)
{
    const char *vm = args->operands[0];
    const char *duration = kmr_ctl_command_value(args, "--for");
    unsigned seconds =
        duration ? kmr_ctl_timestamp_duration_s(duration, DURATION_MAX_S)
                 : DEFAULT_S;
    ESTIMATE_AUTO struct estimate estimate = { 0 };
    g_autoptr(GArray) samples =
        g_array_new(false, false, sizeof(struct kmr_ctl_cost_sample));

    if (seconds == 0) {
        fputs("kemarictl: estimate needs a duration from 1s to 24h, such as "
              "--for=10m\n",
              stderr);
        return KMR_CTL_USAGE;
    }
    /* The domain is checked twice, because it may get a standby meanwhile. */
    if (check_domain(vm) != 0 || begin(&estimate, vm) != 0 ||
        watch(&estimate.observation, seconds, args->format == KMR_CTL_TEXT,
              samples) != 0 ||
        check_domain(vm) != 0) {
        return kmr_ctl_error_report(-EIO);
    }
    predict(&estimate, (const void *)samples->data, samples->len,
            kmr_ctl_storage_mode_choose(estimate.observation.domain) ==
                KMR_CTL_STORAGE_REPLICATED,
            SIZE_MAX);
    if (args->format == KMR_CTL_TEXT) {
        kmr_ctl_prediction_print(&estimate.prediction);
    } else {
        json_auto_t *root = kmr_ctl_prediction_json(&estimate.prediction);

        kmr_ctl_output_print(root, args->format);
    }
    return KMR_CTL_SUCCESS;
}

static const struct kmr_ctl_option options[] = {
    { "--for", "DURATION", "Watch from 1s to 24h, such as 10m (default: 30s)",
      false },
    { 0 },
};

KMR_CTL_COMMAND(estimate) = {
    .name = "estimate",
    .operands = "DOMAIN",
    .options = options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Predict what protection would cost a running domain",
    .main = estimate_main,
};
