/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Prints Kemari's state in Prometheus' text format. */
#include "kemarictl/ctl.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/*
 * Each node says what its kemarid knows of the whole cluster: a rule takes the
 * maximum or minimum over the nodes (cluster-configs/prometheus-rules.yml).
 */

static const char *const states[] = { "protected", "syncing",     "degraded",
                                      "holding",   "unprotected", "stopped",
                                      "failed" };
static const char *const quantiles[] = { "p50", "p95", "p99" };
static const char *const shares[] = { "0.5", "0.95", "0.99" };

static void family(const char *name, const char *type, const char *help)
{
    printf("# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

static void label(const char *name, const char *value)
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

/* NAME{vm="...",FURTHER="VALUE"} NUMBER; `further` may be NULL. */
static void sample(const char *name, const json_t *pair, const char *further,
                   const char *value, double number)
{
    printf("%s{", name);
    label("vm", kmr_ctl_text(pair, "name"));
    if (further) {
        putchar(',');
        label(further, value);
    }
    printf("} %.12g\n", number);
}

static void show_times(const json_t *pairs, const char *name, const char *key,
                       const char *help)
{
    const json_t *pair;
    size_t i;

    family(name, "summary", help);
    json_array_foreach(pairs, i, pair) {
        const json_t *times = json_object_get(pair, key);

        for (int k = 0; k < 3 && kmr_ctl_number(times, "max") > 0; k++) {
            sample(name, pair, "quantile", shares[k],
                   (double)kmr_ctl_number(times, quantiles[k]) / 1e6);
        }
    }
}

static void show_verify(const json_t *pairs, const char *name, const char *key,
                        const char *help)
{
    const json_t *pair;
    size_t i;

    family(name, "gauge", help);
    json_array_foreach(pairs, i, pair) {
        const json_t *verify = json_object_get(pair, "verify");

        if (json_is_object(verify)) {
            sample(name, pair, NULL, NULL, (double)kmr_ctl_number(verify, key));
        }
    }
}

static void show_pairs(const json_t *pairs)
{
    const json_t *pair;
    size_t i;

    family("kemari_vm_state", "gauge", "1 for the state in which the VM is");
    json_array_foreach(pairs, i, pair) {
        for (size_t k = 0; k < sizeof(states) / sizeof(states[0]); k++) {
            sample("kemari_vm_state", pair, "state", states[k],
                   strcmp(kmr_ctl_text(pair, "state"), states[k]) == 0);
        }
    }
    family("kemari_vm_verdict", "gauge",
           "0: as it should be; 1: without the standby that it should have; "
           "2: down");
    json_array_foreach(pairs, i, pair) {
        sample("kemari_vm_verdict", pair, NULL, NULL, kmr_ctl_judge(pair));
    }
    family("kemari_vm_network_fault", "gauge",
           "1: the guest or its standby lacks the guest's network");
    json_array_foreach(pairs, i, pair) {
        sample("kemari_vm_network_fault", pair, NULL, NULL,
               *kmr_ctl_network_fault(pair) != '\0');
    }
    family("kemari_vm_node", "gauge", "1 for the node on which the VM runs");
    json_array_foreach(pairs, i, pair) {
        const json_t *primary = json_object_get(pair, "primary");

        if (json_is_object(primary)) {
            sample("kemari_vm_node", pair, "node",
                   kmr_ctl_text(primary, "node"), 1);
        }
    }
    family("kemari_vm_checkpoints_total", "counter",
           "checkpoints since the protection began");
    json_array_foreach(pairs, i, pair) {
        sample("kemari_vm_checkpoints_total", pair, NULL, NULL,
               (double)kmr_ctl_number(pair, "checkpoints"));
    }
    family("kemari_vm_lag_seconds", "gauge",
           "since the last checkpoint that the standby has");
    json_array_foreach(pairs, i, pair) {
        if (strcmp(kmr_ctl_text(pair, "state"), "protected") == 0) {
            sample("kemari_vm_lag_seconds", pair, NULL, NULL,
                   (double)kmr_ctl_number(pair, "lag_ms") / 1e3);
        }
    }
    family("kemari_vm_held_back_ratio", "gauge",
           "share of the last second for which the guest was held, since it "
           "dirties memory too fast");
    json_array_foreach(pairs, i, pair) {
        sample("kemari_vm_held_back_ratio", pair, NULL, NULL,
               (double)kmr_ctl_number(pair, "throttle") / 100);
    }
    family("kemari_vm_kept_replicas", "gauge",
           "replicas that are not overwritten until an operator has chosen");
    json_array_foreach(pairs, i, pair) {
        sample("kemari_vm_kept_replicas", pair, NULL, NULL,
               (double)kmr_ctl_number(json_object_get(pair, "replicated_disks"),
                                      "kept"));
    }
    family("kemari_vm_unreadable_bytes", "gauge",
           "size of the sectors that the last copy could not read");
    json_array_foreach(pairs, i, pair) {
        sample("kemari_vm_unreadable_bytes", pair, NULL, NULL,
               (double)kmr_ctl_unreadable_bytes(pair));
    }
    show_verify(pairs, "kemari_vm_mismatch_bytes", "mismatch_bytes",
                "size of the blocks in which the replicas are known to differ");
    show_verify(pairs, "kemari_vm_verified_timestamp_seconds", "verified",
                "when the last verification ended; 0: never");
    show_times(pairs, "kemari_vm_freeze_seconds", "freeze_us",
               "how long the guest stands still for a checkpoint, of the last "
               "1024");
    show_times(pairs, "kemari_vm_ack_seconds", "ack_us",
               "how long the standby takes to confirm a checkpoint, of the "
               "last 1024");
}

static void show_nodes(const json_t *nodes)
{
    static const char *const colours[] = { "unknown", "green", "yellow",
                                           "red" };
    const json_t *node;
    size_t i;

    family("kemari_node_health", "gauge",
           "1 for the colour that the node's hardware has");
    json_array_foreach(nodes, i, node) {
        for (int k = 0; k < 4; k++) {
            fputs("kemari_node_health{", stdout);
            label("node", kmr_ctl_text(node, "node"));
            printf(",colour=\"%s\"} %d\n", colours[k],
                   strcmp(kmr_ctl_text(node, "health"), colours[k]) == 0);
        }
    }
}

static void show_flag(const char *name, const json_t *root, const char *key,
                      const char *help)
{
    family(name, "gauge", help);
    printf("%s %d\n", name, json_is_true(json_object_get(root, key)));
}

void kmr_ctl_metrics(const char *status, const char *health)
{
    json_t *root = status ? json_loads(status, 0, NULL) : NULL;
    json_t *nodes = health ? json_loads(health, 0, NULL) : NULL;

    family("kemari_up", "gauge", "1: the node's kemarid answers");
    printf("kemari_up %d\n", root != NULL);
    if (root) {
        json_t *pairs = json_object_get(root, "pairs");

        for (size_t i = json_array_size(pairs); i > 0; i--) {
            if (kmr_ctl_is_deleted(json_array_get(pairs, i - 1))) {
                json_array_remove(pairs, i - 1);
            }
        }
        show_flag("kemari_quorate", root, "quorate",
                  "1: the node belongs to the majority");
        show_flag("kemari_libvirt_up", root, "libvirt",
                  "1: the node's libvirt answers");
        show_pairs(pairs);
    }
    if (nodes) {
        show_nodes(json_object_get(nodes, "nodes"));
    }
    json_decref(root);
    json_decref(nodes);
}
