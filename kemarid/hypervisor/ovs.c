/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Caches what Open vSwitch has about the bridges and ports of the guests. */
#include "hypervisor/ovs.h"

#include <glib.h>
#include <jansson.h>

#include "common/child.h"
#include "common/clock.h"

#define REFRESH_MS 10000u

struct bridge {
    GStrv interfaces;
    uint64_t refresh_ms;
};

static GData *bridges;    /* by name */
static json_t *port_data; /* by the interface's name */
static uint64_t port_data_refresh_ms;

static void on_listed(const struct kmr_child_result *result, void *user)
{
    struct bridge *bridge = user;
    g_autofree char *text = g_strchomp(g_strdup(result->out));

    if (result->end == KMR_CHILD_EXITED && result->code == 0) {
        g_strfreev(bridge->interfaces);
        bridge->interfaces = g_strsplit(text, "\n", -1);
    }
}

char *const *kmr_ovs_interfaces(const char *name)
{
    const char *argv[] = { "ovs-vsctl", "list-ifaces", name, NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = REFRESH_MS,
                                   .out_max = KMR_CHILD_OUTPUT_MAX };
    struct bridge *bridge = g_datalist_get_data(&bridges, name);

    if (!bridge) {
        bridge = g_new0(struct bridge, 1);
        g_datalist_set_data(&bridges, name, bridge);
    }
    if (kmr_now_ms() >= bridge->refresh_ms) {
        bridge->refresh_ms = kmr_now_ms() + REFRESH_MS;
        kmr_child_start(&spec, on_listed, bridge, NULL);
    }
    return bridge->interfaces;
}

/* Each row has the form [NAME, ["map", [[KEY, VALUE], ...]]]. */
static void on_port_data(const struct kmr_child_result *result, void *unused)
{
    json_auto_t *table = json_loads(result->out, 0, NULL);
    json_t *row, *pairs, *pair;
    const char *name, *key, *kind;
    size_t i, k;

    (void)unused;
    if (!table) {
        return;
    }
    json_object_clear(port_data);
    json_array_foreach(json_object_get(table, "data"), i, row) {
        if (json_unpack(row, "[s[so]]", &name, &kind, &pairs) != 0) {
            continue;
        }
        json_array_foreach(pairs, k, pair) {
            if (json_unpack(pair, "[s]", &key) == 0 &&
                g_str_equal(key, "PortData")) {
                json_object_set(port_data, name, json_array_get(pair, 1));
            }
        }
    }
}

const char *kmr_ovs_port_data(const char *interface)
{
    const char *argv[] = {
        "ovs-vsctl", "--format=json", "--columns=name,external_ids",
        "find",      "Interface",     "external_ids:PortData!=\"\"",
        NULL
    };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = REFRESH_MS,
                                   .out_max = KMR_CHILD_OUTPUT_MAX };

    if (!port_data) {
        port_data = json_object();
    }
    if (kmr_now_ms() >= port_data_refresh_ms) {
        port_data_refresh_ms = kmr_now_ms() + REFRESH_MS;
        kmr_child_start(&spec, on_port_data, NULL, NULL);
    }
    return json_string_value(json_object_get(port_data, interface));
}

/* The next refresh shows a failure, because the data is then missing again. */
static void on_set(const struct kmr_child_result *result, void *unused)
{
    (void)result;
    (void)unused;
}

void kmr_ovs_offer_port_data(const char *interface, const char *data)
{
    json_auto_t *value = json_string(data);
    g_autofree char *quoted = json_dumps(value, JSON_ENCODE_ANY);
    g_autofree char *setting = g_strconcat("PortData=", quoted, NULL);
    /* Unlike "set", "add" keeps what this node's controller has written. */
    const char *argv[] = { "ovs-vsctl",    "add",   "Interface", interface,
                           "external_ids", setting, NULL };
    struct kmr_child_spec spec = { .argv = argv, .timeout_ms = REFRESH_MS };

    if (quoted && !kmr_ovs_port_data(interface) &&
        kmr_child_start(&spec, on_set, NULL, NULL) == 0) {
        json_object_set(port_data, interface, value);
    }
}
