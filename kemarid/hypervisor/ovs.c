/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Caches the interfaces of each Open vSwitch bridge that a guest has used. */
#include "hypervisor/ovs.h"

#include <glib.h>

#include "common/child.h"
#include "common/clock.h"

#define REFRESH_MS 10000u

struct bridge {
    GStrv interfaces;
    uint64_t refresh_ms;
};

static GData *bridges; /* by name */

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
