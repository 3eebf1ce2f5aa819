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

#include "kemarictl/monitor/hosts.h"
#include "kemarictl/monitor/summary.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/last_backup.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/site_record.h"
#include "kemarictl/vm/unfinished.h"
#include "storage/filepoll.h"

#define USAGE_TIMEOUT_MS 2000u

/* core/vm_state.h explains these states. */
static const char *const states[] = { "protected", "syncing",     "degraded",
                                      "holding",   "unprotected", "stopped",
                                      "failed",    "migrating" };
static const char *const quantile_keys[] = { "p50", "p95", "p99" };
static const char *const quantile_labels[] = { "0.5", "0.95", "0.99" };

static void print_family(const char *name, const char *type, const char *help)
{
    printf("# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

static void print_label(const char *name, const char *value)
{
    printf("%s=\"", name);
    for (; *value; value++) {
        if (*value == '\n') {
            fputs("\\n", stdout);
            continue;
        }
        if (*value == '"' || *value == '\\') {
            putchar('\\');
        }
        putchar(*value);
    }
    putchar('"');
}

/* Prints a sample with the label "vm", and `extra_label` unless it is NULL. */
static void print_sample(const char *name, const json_t *pair,
                         const char *extra_label, const char *value,
                         double number)
{
    printf("%s{", name);
    print_label("vm", kmr_ctl_json_str(pair, "name"));
    if (extra_label) {
        putchar(',');
        print_label(extra_label, value);
    }
    printf("} %.12g\n", number);
}

/* Prints the quantiles under `key`, which are in microseconds, in seconds. */
static void print_summary(const json_t *pairs, const char *name,
                          const char *key, const char *help)
{
    const json_t *pair;
    size_t i;

    print_family(name, "summary", help);
    json_array_foreach(pairs, i, pair) {
        const json_t *times = json_object_get(pair, key);

        /* A maximum of 0 means that there are no measurements. */
        for (int k = 0; k < 3 && kmr_ctl_json_int(times, "max") > 0; k++) {
            print_sample(name, pair, "quantile", quantile_labels[k],
                         (double)kmr_ctl_json_int(times, quantile_keys[k]) /
                             1e6);
        }
    }
}

static void print_verify_gauge(const json_t *pairs, const char *name,
                               const char *key, const char *help)
{
    const json_t *pair;
    size_t i;

    print_family(name, "gauge", help);
    json_array_foreach(pairs, i, pair) {
        const json_t *verify = json_object_get(pair, "verify");

        if (json_is_object(verify)) {
            print_sample(name, pair, NULL, NULL,
                         (double)kmr_ctl_json_int(verify, key));
        }
    }
}

static void print_emulators(const json_t *pairs)
{
    const json_t *pair;
    size_t i;

    print_family("kemari_vm_emulator_info", "gauge",
                 "Version of the QEMU that runs the guest; always 1.");
    json_array_foreach(pairs, i, pair) {
        const char *version =
            kmr_ctl_json_str(json_object_get(pair, "primary"), "qemu");

        if (*version) {
            print_sample("kemari_vm_emulator_info", pair, "version", version,
                         1);
        }
    }
    print_family("kemari_vm_emulator_outdated", "gauge",
                 "Whether a newer QEMU is installed than the VM uses.");
    json_array_foreach(pairs, i, pair) {
        print_sample("kemari_vm_emulator_outdated", pair, NULL, NULL,
                     kmr_ctl_pair_status_is_outdated(pair));
    }
}

static void print_spares(const json_t *pairs)
{
    const json_t *pair;
    size_t i;

    print_family("kemari_vm_spare_missing", "gauge",
                 "Whether the VM should have a spare, and none follows it.");
    json_array_foreach(pairs, i, pair) {
        print_sample("kemari_vm_spare_missing", pair, NULL, NULL,
                     kmr_ctl_pair_status_lacks_spare(pair));
    }
    print_family("kemari_vm_spare_lag_seconds", "gauge",
                 "Age of the oldest change that the spare may lack.");
    json_array_foreach(pairs, i, pair) {
        const json_t *spare = json_object_get(pair, "spare");

        if (kmr_ctl_json_is(spare, "state", "following")) {
            print_sample("kemari_vm_spare_lag_seconds", pair, "node",
                         kmr_ctl_json_str(spare, "node"),
                         (double)kmr_ctl_json_int(spare, "lag_ms") / 1e3);
        }
    }
}

static void print_vms(const json_t *pairs)
{
    const json_t *pair;
    size_t i;

    print_family("kemari_vm_state", "gauge",
                 "Whether the VM is in this state.");
    json_array_foreach(pairs, i, pair) {
        for (size_t k = 0; k < sizeof(states) / sizeof(states[0]); k++) {
            print_sample("kemari_vm_state", pair, "state", states[k],
                         kmr_ctl_pair_status_is_fresh(pair, states[k]));
        }
        print_sample("kemari_vm_state", pair, "state", "unknown",
                     kmr_ctl_json_bool(pair, "stale"));
    }
    print_family("kemari_vm_verdict", "gauge",
                 "Monitoring verdict: 0 OK, 1 no usable standby, 2 down, "
                 "3 unknown.");
    json_array_foreach(pairs, i, pair) {
        print_sample("kemari_vm_verdict", pair, NULL, NULL,
                     kmr_ctl_pair_status_verdict(pair));
    }
    print_family(
        "kemari_vm_critical_nodes", "gauge",
        "Number of nodes whose failure would stop the protected guest.");
    json_array_foreach(pairs, i, pair) {
        print_sample("kemari_vm_critical_nodes", pair, NULL, NULL,
                     (double)kmr_ctl_summary_critical_nodes(pair));
    }
    print_family("kemari_vm_unmet_preconditions", "gauge",
                 "Number of preconditions of protection that do not hold.");
    json_array_foreach(pairs, i, pair) {
        print_sample("kemari_vm_unmet_preconditions", pair, NULL, NULL,
                     (double)json_array_size(json_object_get(pair, "unmet")));
    }
    print_family("kemari_vm_unprotected_seconds_total", "counter",
                 "Time for which the guest has run without a standby.");
    json_array_foreach(pairs, i, pair) {
        print_sample("kemari_vm_unprotected_seconds_total", pair, NULL, NULL,
                     (double)kmr_ctl_json_int(pair, "unprotected_ms") / 1e3);
    }
    print_family("kemari_vm_network_fault", "gauge",
                 "Whether the primary or the standby is disconnected from the "
                 "guest's network.");
    json_array_foreach(pairs, i, pair) {
        print_sample("kemari_vm_network_fault", pair, NULL, NULL,
                     *kmr_ctl_pair_status_network_fault(pair) != '\0');
    }
    print_family("kemari_vm_node", "gauge", "Node that runs the VM; always 1.");
    json_array_foreach(pairs, i, pair) {
        const json_t *primary = json_object_get(pair, "primary");

        if (json_is_object(primary)) {
            print_sample("kemari_vm_node", pair, "node",
                         kmr_ctl_json_str(primary, "node"), 1);
        }
    }
    print_emulators(pairs);
    print_spares(pairs);
    print_family("kemari_vm_checkpoints_total", "counter",
                 "Number of checkpoints since protection started.");
    json_array_foreach(pairs, i, pair) {
        print_sample("kemari_vm_checkpoints_total", pair, NULL, NULL,
                     (double)kmr_ctl_json_int(pair, "checkpoints"));
    }
    print_family("kemari_vm_lag_seconds", "gauge",
                 "Age of the standby's latest checkpoint.");
    json_array_foreach(pairs, i, pair) {
        if (kmr_ctl_pair_status_is_fresh(pair, "protected")) {
            print_sample("kemari_vm_lag_seconds", pair, NULL, NULL,
                         (double)kmr_ctl_json_int(pair, "lag_ms") / 1e3);
        }
    }
    print_family("kemari_vm_throttled_ratio", "gauge",
                 "Fraction of the last second for which the guest was paused "
                 "because it dirties memory too fast.");
    json_array_foreach(pairs, i, pair) {
        print_sample("kemari_vm_throttled_ratio", pair, NULL, NULL,
                     (double)kmr_ctl_json_int(pair, "throttle") / 100);
    }
    print_family(
        "kemari_vm_kept_replicas", "gauge",
        "Number of diverged replicas that await an administrator's decision.");
    json_array_foreach(pairs, i, pair) {
        print_sample("kemari_vm_kept_replicas", pair, NULL, NULL,
                     (double)kmr_ctl_json_int(kmr_ctl_pair_status_disks(pair),
                                              "kept"));
    }
    print_family("kemari_vm_filesystem_used_ratio", "gauge",
                 "Usage of the fullest file system of this node's replica.");
    json_array_foreach(pairs, i, pair) {
        print_sample("kemari_vm_filesystem_used_ratio", pair, NULL, NULL,
                     (double)kmr_ctl_json_int(pair, "used_percent") / 100);
    }
    print_family("kemari_vm_unreadable_bytes", "gauge",
                 "Size of the sectors that no replica can supply.");
    json_array_foreach(pairs, i, pair) {
        print_sample("kemari_vm_unreadable_bytes", pair, NULL, NULL,
                     (double)kmr_ctl_pair_status_unreadable_bytes(pair));
    }
    print_verify_gauge(
        pairs, "kemari_vm_mismatch_bytes", "mismatch_bytes",
        "Size of the blocks that are known to differ between the replicas.");
    print_verify_gauge(pairs, "kemari_vm_verified_timestamp_seconds",
                       "verified",
                       "Time when the last verification finished, or 0.");
    print_family("kemari_vm_backup_timestamp_seconds", "gauge",
                 "Time when the last successful backup began, or 0.");
    json_array_foreach(pairs, i, pair) {
        print_sample("kemari_vm_backup_timestamp_seconds", pair, NULL, NULL,
                     (double)kmr_ctl_last_backup_get(
                         kmr_ctl_json_str(pair, "name")));
    }
    print_summary(pairs, "kemari_vm_freeze_seconds", "freeze_us",
                  "Time for which a checkpoint pauses the guest, over the last "
                  "1024 checkpoints.");
    print_summary(pairs, "kemari_vm_ack_seconds", "ack_us",
                  "Time until the standby acknowledges a checkpoint, over the "
                  "last 1024 checkpoints.");
}

/* A VM that has never run at this site has a record, but no pair. */
static void print_sites(const json_t *records)
{
    const char *name = "kemari_vm_site_copy_timestamp_seconds";
    const json_t *record;
    size_t i;

    print_family(name, "gauge",
                 "Time up to which the secondary site has all writes, or 0.");
    json_array_foreach(records, i, record) {
        json_auto_t *pair =
            json_pack("{s:s}", "name", kmr_ctl_json_str(record, "vm"));

        print_sample(name, pair, "role", kmr_ctl_json_str(record, "role"),
                     (double)kmr_ctl_json_int(record, "copied"));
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
        printf("%s{", name);
        for (const char *const *key =
                 KMR_ARGV("vm", "operation", "node", "finish");
             *key; key++) {
            print_label(*key, kmr_ctl_json_str(operation, *key));
            putchar(key[1] ? ',' : '}');
        }
        printf(" %d\n", !kmr_ctl_json_bool(operation, "running"));
    }
}

static void print_nodes(const json_t *nodes)
{
    static const char *const colors[] = { "unknown", "green", "yellow", "red" };
    const json_t *node;
    size_t i;

    print_family("kemari_node_health", "gauge",
                 "Whether the node's hardware health has this color.");
    json_array_foreach(nodes, i, node) {
        for (int k = 0; k < 4; k++) {
            fputs("kemari_node_health{", stdout);
            print_label("node", kmr_ctl_json_str(node, "node"));
            printf(",color=\"%s\"} %d\n", colors[k],
                   kmr_ctl_json_is(node, "health", colors[k]));
        }
    }
}

static void print_flag(const char *name, const json_t *status, const char *key,
                       const char *help)
{
    print_family(name, "gauge", help);
    printf("%s %d\n", name, json_is_true(json_object_get(status, key)));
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

static int metrics_main(const struct kmr_ctl_args *args)
{
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    json_auto_t *health =
        kmr_ctl_client_query("health", KMR_CTL_CLIENT_WAIT_MS, NULL);

    (void)args;
    print_family("kemari_up", "gauge",
                 "Whether kemarid responds on this node.");
    printf("kemari_up %d\n", status != NULL);
    if (status) {
        json_t *pairs = json_object_get(status, "pairs");
        g_autofree char *votes = kmr_ctl_hosts_query_votes();

        for (size_t i = json_array_size(pairs); i > 0; i--) {
            if (kmr_ctl_pair_status_is_deleted(json_array_get(pairs, i - 1))) {
                json_array_remove(pairs, i - 1);
            }
        }
        print_flag("kemari_quorate", status, "quorate",
                   "Whether this node has quorum.");
        if (!json_is_true(json_object_get(status, "vote_only"))) {
            print_flag("kemari_libvirt_up", status, "libvirt",
                       "Whether libvirtd responds on this node.");
        }
        print_state_usage();
        kmr_ctl_hosts_mark_critical(status, votes);
        print_vms(pairs);
        print_sites(kmr_ctl_site_record_cached());
        print_operations(kmr_ctl_unfinished_cached());
    }
    if (health) {
        print_nodes(json_object_get(health, "nodes"));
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
