/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Prints metrics in the Prometheus text exposition format. Every node reports
 * its view of the whole cluster, so queries have to aggregate over the nodes,
 * as those in cluster-configs/prometheus-rules.yml do.
 *
 * The values come from kemarid's replies to `status` and `health`. A `pair` is
 * the status of one VM, with its primary and its standby QEMU (pair_status.h).
 */
#include <stdio.h>

#include "kemarictl/doctor/critical_nodes.h"
#include "kemarictl/doctor/root_cause.h"
#include "kemarictl/monitor/hosts.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/cluster.h"
#include "kemarictl/vm/last_backup.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/site_record.h"
#include "storage/filepoll.h"

#define USAGE_TIMEOUT_MS 2000u

/* core/vm_state.h explains these states. */
static const char *const states[] = { "protected", "syncing",     "degraded",
                                      "holding",   "unprotected", "stopped",
                                      "failed",    "migrating" };

static void print_family(const char *name, const char *type, const char *help)
{
    printf("# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

/* `labels` has a name and a value for each label, and then NULL. */
static void print_series(const char *name, const char *const *labels,
                         double number)
{
    printf("%s{", name);
    for (; *labels; labels += 2) {
        g_autoptr(GString) value = g_string_new(labels[1]);

        g_string_replace(value, "\\", "\\\\", 0);
        g_string_replace(value, "\"", "\\\"", 0);
        g_string_replace(value, "\n", "\\n", 0);
        printf("%s=\"%s\"%s", labels[0], value->str, labels[2] ? "," : "");
    }
    printf("} %.12g\n", number);
}

/* Prints a sample with the label "vm", and `extra_label` unless it is NULL. */
static void print_sample(const char *name, const struct kmr_info_pair *pair,
                         const char *extra_label, const char *value,
                         double number)
{
    print_series(name, KMR_ARGV("vm", pair->name, extra_label, value), number);
}

/* Prints a family with a sample for each `pair` that meets `condition`. */
#define PRINT_SOME(pair, pairs, condition, name, type, help, value)    \
    do {                                                               \
        print_family(name, type, help);                                \
        KMR_INFO_EACH(pair, pairs) {                                   \
            if (condition) {                                           \
                print_sample(name, pair, NULL, NULL, (double)(value)); \
            }                                                          \
        }                                                              \
    } while (0)
#define PRINT_EACH(pair, pairs, ...) PRINT_SOME(pair, pairs, true, __VA_ARGS__)

/* Prints the quantiles, which are in microseconds, in seconds. */
static void print_quantiles(const char *name, const struct kmr_info_pair *pair,
                            const struct kmr_info_quantiles *us)
{
    /* A maximum of 0 means that there are no measurements. */
    if (us->max > 0) {
        print_sample(name, pair, "quantile", "0.5", (double)us->p50 / 1e6);
        print_sample(name, pair, "quantile", "0.95", (double)us->p95 / 1e6);
        print_sample(name, pair, "quantile", "0.99", (double)us->p99 / 1e6);
    }
}

static void print_emulators(struct kmr_info_pair **pairs)
{
    print_family("kemari_vm_emulator_info", "gauge",
                 "Version of the QEMU that runs the guest; always 1.");
    KMR_INFO_EACH(pair, pairs) {
        const char *version = pair->primary.qemu;

        if (*version) {
            print_sample("kemari_vm_emulator_info", pair, "version", version,
                         1);
        }
    }
    PRINT_EACH(pair, pairs, "kemari_vm_emulator_outdated", "gauge",
               "Whether a newer QEMU is installed than the VM uses.",
               kmr_ctl_pair_status_is_outdated(pair));
}

static void print_spares(struct kmr_info_pair **pairs)
{
    PRINT_EACH(pair, pairs, "kemari_vm_spare_missing", "gauge",
               "Whether the VM should have a spare, and none follows it.",
               kmr_ctl_pair_status_lacks_spare(pair));
    print_family("kemari_vm_spare_lag_seconds", "gauge",
                 "Age of the oldest change that the spare may lack.");
    KMR_INFO_EACH(pair, pairs) {
        const struct kmr_info_instance *spare = &pair->spare;

        if (g_str_equal(spare->state, "following")) {
            print_sample("kemari_vm_spare_lag_seconds", pair, "node",
                         spare->node, (double)spare->lag_ms / 1e3);
        }
    }
}

static void print_vms(const struct kmr_ctl_cluster *cluster,
                      struct kmr_info_pair **pairs)
{
    print_family("kemari_vm_state", "gauge",
                 "Whether the VM is in this state.");
    KMR_INFO_EACH(pair, pairs) {
        for (size_t k = 0; k < G_N_ELEMENTS(states); k++) {
            print_sample("kemari_vm_state", pair, "state", states[k],
                         kmr_ctl_pair_status_is_fresh(pair, states[k]));
        }
        print_sample("kemari_vm_state", pair, "state", "unknown", pair->stale);
    }
    PRINT_EACH(pair, pairs, "kemari_vm_verdict", "gauge",
               "Monitoring verdict: 0 OK, 1 no usable standby, 2 down, "
               "3 unknown.",
               kmr_ctl_root_cause_guest_verdict(pair));
    PRINT_EACH(pair, pairs, "kemari_vm_critical_nodes", "gauge",
               "Number of nodes whose failure would stop the protected guest.",
               kmr_info_count(pair->critical_nodes));
    PRINT_EACH(pair, pairs, "kemari_vm_unmet_preconditions", "gauge",
               "Number of preconditions of protection that do not hold.",
               kmr_info_count(pair->unmet));
    PRINT_EACH(pair, pairs, "kemari_vm_unprotected_seconds_total", "counter",
               "Time for which the guest has run without a standby.",
               (double)pair->unprotected_ms / 1e3);
    PRINT_EACH(pair, pairs, "kemari_vm_network_fault", "gauge",
               "Whether the primary or the standby is disconnected from the "
               "guest's network.",
               *pair->network.reason != '\0' &&
                   !kmr_ctl_pair_status_network_is(pair, "unchecked"));
    print_family("kemari_vm_node", "gauge", "Node that runs the VM; always 1.");
    KMR_INFO_EACH(pair, pairs) {
        if (pair->primary.present) {
            print_sample("kemari_vm_node", pair, "node", pair->primary.node, 1);
        }
    }
    print_emulators(pairs);
    print_spares(pairs);
    PRINT_EACH(pair, pairs, "kemari_vm_checkpoints_total", "counter",
               "Number of checkpoints since protection started.",
               pair->checkpoints);
    PRINT_SOME(pair, pairs, kmr_ctl_pair_status_is_fresh(pair, "protected"),
               "kemari_vm_lag_seconds", "gauge",
               "Age of the standby's latest checkpoint.",
               (double)pair->lag_ms / 1e3);
    PRINT_EACH(pair, pairs, "kemari_vm_throttled_ratio", "gauge",
               "Fraction of the last second for which the guest was paused "
               "because it dirties memory too fast.",
               (double)pair->throttle / 100);
    PRINT_EACH(
        pair, pairs, "kemari_vm_kept_replicas", "gauge",
        "Number of diverged replicas that await an administrator's decision.",
        pair->replicated_disks.kept);
    PRINT_EACH(pair, pairs, "kemari_vm_filesystem_used_ratio", "gauge",
               "Usage of the fullest file system of this node's replica.",
               (double)pair->used_percent / 100);
    PRINT_EACH(pair, pairs, "kemari_vm_unreadable_bytes", "gauge",
               "Size of the sectors that no replica can supply.",
               kmr_ctl_pair_status_unreadable_bytes(pair));
    PRINT_SOME(
        pair, pairs, pair->verify.present, "kemari_vm_mismatch_bytes", "gauge",
        "Size of the blocks that are known to differ between the replicas.",
        pair->verify.mismatch_bytes);
    PRINT_SOME(pair, pairs, pair->verify.present,
               "kemari_vm_verified_timestamp_seconds", "gauge",
               "Time when the last verification finished, or 0.",
               pair->verify.verified);
    PRINT_EACH(pair, pairs, "kemari_vm_backup_timestamp_seconds", "gauge",
               "Time when the last successful backup began, or 0.",
               kmr_ctl_last_backup_available(cluster, pair->name).began);
    print_family("kemari_vm_freeze_seconds", "summary",
                 "Time for which a checkpoint pauses the guest, over the last "
                 "1024 checkpoints.");
    KMR_INFO_EACH(pair, pairs) {
        print_quantiles("kemari_vm_freeze_seconds", pair, &pair->freeze_us);
    }
    print_family("kemari_vm_ack_seconds", "summary",
                 "Time until the standby acknowledges a checkpoint, over the "
                 "last 1024 checkpoints.");
    KMR_INFO_EACH(pair, pairs) {
        print_quantiles("kemari_vm_ack_seconds", pair, &pair->ack_us);
    }
}

/* A VM that has never run at this site has a record, but no pair. */
static void print_sites(const xmlNode *config)
{
    const char *name = "kemari_vm_site_copy_timestamp_seconds";

    print_family(name, "gauge",
                 "Time up to which the secondary site has all writes, or 0.");
    KMR_INFO_EACH(site, kmr_ctl_site_record_all(config)) {
        print_series(name,
                     KMR_ARGV("vm", site->vm, "role",
                              kmr_ctl_site_record_role(site)),
                     (double)site->copied);
    }
}

static void print_operations(const json_t *operations)
{
    const char *name = "kemari_vm_unfinished_operation";
    const json_t *operation;
    size_t i;

    print_family(name, "gauge",
                 "Whether this operation was interrupted; 0 while it runs.");
    json_array_foreach(operations, i, operation) {
        print_series(name,
                     KMR_ARGV("vm", kmr_ctl_json_str(operation, "vm"),
                              "operation",
                              kmr_ctl_json_str(operation, "operation"), "node",
                              kmr_ctl_json_str(operation, "node"), "finish",
                              kmr_ctl_json_str(operation, "finish")),
                     !kmr_ctl_json_bool(operation, "running"));
    }
}

/* A row can have several cases for one VM and node, but a series is unique. */
static void print_conditions(struct kmr_info_unmet **diagnosis)
{
    const char *name = "kemari_condition";
    g_autoptr(GHashTable) seen =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);

    print_family(name, "gauge",
                 "A condition that `kemarictl status` shows; always 1.");
    KMR_INFO_EACH(unmet, diagnosis) {
        if (g_hash_table_add(seen, g_strjoin("\n", unmet->id, unmet->vm,
                                             unmet->node, NULL))) {
            print_series(name,
                         KMR_ARGV("id", unmet->id, "verdict", unmet->verdict,
                                  "vm", unmet->vm, "node", unmet->node),
                         1);
        }
    }
}

static void print_nodes(struct kmr_info_hardware **nodes)
{
    static const char *const colors[] = { "unknown", "green", "yellow", "red" };

    print_family("kemari_node_health", "gauge",
                 "Whether the node's hardware health has this color.");
    KMR_INFO_EACH(node, nodes) {
        for (size_t k = 0; k < G_N_ELEMENTS(colors); k++) {
            print_series("kemari_node_health",
                         KMR_ARGV("node", node->node, "color", colors[k]),
                         g_str_equal(node->health, colors[k]));
        }
    }
}

static void print_flag(const char *name, bool value, const char *help)
{
    print_family(name, "gauge", help);
    printf("%s %d\n", name, value);
}

static void print_state_usage(void)
{
    const char *name = "kemari_state_filesystem_used_ratio";
    struct kmr_filepoll *poll =
        kmr_filepoll_new(KMR_LOCALSTATEDIR "/lib/kemari",
                         (struct kmr_imagestat){ 0 });
    uint64_t free_bytes;

    print_family(name, "gauge",
                 "Usage of the file system with kemarid's state.");
    kmr_filepoll_next(poll);
    if (kmr_filepoll_wait(poll, USAGE_TIMEOUT_MS) &&
        !kmr_filepoll_is_unreachable(poll)) {
        printf("%s %g\n", name,
               kmr_filepoll_used_percent(poll, &free_bytes) / 100.0);
    }
    kmr_filepoll_free(poll);
}

static void print_cluster(const struct kmr_ctl_cluster *cluster,
                          const struct kmr_info_health *health)
{
    struct kmr_ctl_facts *facts = kmr_ctl_facts_gather(cluster);
    const struct kmr_info_status *status = cluster->status;
    struct kmr_info_pair **pairs = NULL;

    KMR_INFO_EACH(vm, facts->vms) {
        if (vm->pair->present && !vm->deleted) {
            KMR_CTL_APPEND(pairs, vm->pair);
        }
    }
    print_flag("kemari_quorate", status->quorate,
               "Whether this node has quorum.");
    if (!status->vote_only) {
        print_flag("kemari_libvirt_up", status->libvirt,
                   "Whether libvirtd responds on this node.");
    }
    print_state_usage();
    facts->health = *health;
    kmr_ctl_hosts_diagnose(facts, kmr_ctl_critical_nodes_query_votes());
    print_vms(cluster, pairs);
    print_sites(cluster->config);
    print_operations(facts->operations);
    print_conditions(status->diagnosis);
}

static int metrics_main(const struct kmr_ctl_args *)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {
        .timeout_ms = KMR_CTL_CLIENT_WAIT_MS
    };

    QUIETLY(kmr_ctl_cluster_load(&cluster, KMR_CTL_FACTS_PARTS));

    int err =
        QUIETLY(kmr_ctl_cluster_require(&cluster, KMR_CTL_CLUSTER_STATUS));
    json_auto_t *reply =
        kmr_ctl_client_query("health", KMR_CTL_CLIENT_WAIT_MS, NULL);
    struct kmr_info_health health =
        kmr_info_health_read(kmr_ctl_list_pool(), reply);

    print_flag("kemari_up", !err, "Whether kemarid responds on this node.");
    if (err) {
        print_conditions((struct kmr_info_unmet *[]){
            kmr_ctl_order_describe_error(err), NULL });
    } else {
        print_cluster(&cluster, &health);
    }
    if (reply) {
        print_nodes(health.nodes);
    }
    return KMR_CTL_SUCCESS;
}

KMR_CTL_COMMAND(metrics) = {
    .name = "metrics",
    .group = KMR_CTL_GROUP_MONITORING,
    .summary = "Print metrics in the Prometheus text format",
    .unprivileged = true,
    .main = metrics_main,
};
