/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Examines this node's networks for `kemarictl doctor`. */
#include "kemarictl/ctl.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/bridge.h"
#include "common/clock.h"
#include "common/ipc.h"
#include "cluster/mtu.h"

#define PATHS_MAX 128
#define ANSWER_MS 3000

/* Takes ownership of `text`. */
static void add_finding(json_t *findings, const char *severity,
                        const char *what, char *text)
{
    json_array_append_new(findings,
                          json_pack("{s:s,s:s,s:s}", "severity", severity,
                                    "what", what, "text", text));
    g_free(text);
}

/* ---- the MTU between the nodes ---- */

struct path {
    char host[256];
    GThread *thread;
    enum kmr_mtu_result result;
    unsigned bytes;
};

struct paths {
    unsigned count;
    struct path list[PATHS_MAX];
};

static void *test_path(void *data)
{
    struct path *path = data;

    path->result = kmr_mtu_test(path->host, &path->bytes);
    return NULL;
}

/* The tests run in parallel, because each node that is off costs seconds. */
static void start_test(struct paths *paths, const char *host)
{
    for (unsigned i = 0; i < paths->count; i++) {
        if (strcmp(paths->list[i].host, host) == 0) {
            return;
        }
    }
    if (*host && paths->count < PATHS_MAX) {
        struct path *path = &paths->list[paths->count++];

        g_strlcpy(path->host, host, sizeof(path->host));
        path->thread = g_thread_new("mtu", test_path, path);
    }
}

/* A wrong MTU can stall corosync, so its addresses come from its file. */
static void start_corosync_tests(struct paths *paths)
{
    FILE *file = fopen("/etc/corosync/corosync.conf", "re");
    char line[512], host[256];

    if (!file) {
        return;
    }
    while (fgets(line, sizeof(line), file)) {
        if (sscanf(line, " ring%*u_addr : %255s", host) == 1) {
            start_test(paths, host);
        }
    }
    fclose(file);
}

static void examine_mtu(json_t *findings, const json_t *nodes)
{
    g_autofree struct paths *paths = g_new0(struct paths, 1);
    size_t before = json_array_size(findings), i;
    bool tested = false;
    const json_t *node;

    start_corosync_tests(paths);
    json_array_foreach(nodes, i, node) {
        start_test(paths, kmr_ctl_text(node, "replication_address"));
    }
    for (i = 0; i < paths->count; i++) {
        const struct path *path = &paths->list[i];

        g_thread_join(path->thread);
        tested |= path->result == KMR_MTU_PASSES;
        if (path->result == KMR_MTU_DROPPED) {
            add_finding(findings, "error", "MTU",
                        g_strdup_printf(
                            "packets of %u bytes do not reach %s, but small "
                            "ones do: set the same MTU on both nodes and on "
                            "the switch ports between them",
                            path->bytes, path->host));
        } else if (path->result == KMR_MTU_UNTESTED) {
            add_finding(findings, "warning", "MTU",
                        g_strdup_printf("not tested, since %s answers no ping: "
                                        "is it up, and is ICMP allowed?",
                                        path->host));
        }
    }
    if (tested && json_array_size(findings) == before) {
        add_finding(findings, "ok", "MTU",
                    g_strdup("full-sized packets reach the other nodes"));
    }
}

/* ---- the guests' networks ---- */

static json_t *ask_status(void)
{
    const char *question = "status";
    g_autofree char *out = NULL, *err = NULL;

    return kmr_ipc_call(1, &question, ANSWER_MS, &out, &err) == 0 && out
               ? json_loads(out, 0, NULL)
               : NULL;
}

static void examine_guest(json_t *findings, const json_t *pair)
{
    const char *name = kmr_ctl_text(pair, "name");
    const char *fault = kmr_ctl_network_fault(pair);

    if (*fault) {
        add_finding(findings, "error", "network",
                    g_strdup_printf("%s: %s", name, fault));
    } else if (kmr_ctl_network_is(pair, "ok")) {
        add_finding(findings, "ok", "network",
                    g_strdup_printf("%s: both nodes are on its network", name));
    } else if (kmr_ctl_network_is(pair, "unchecked") &&
               strcmp(kmr_ctl_text(pair, "state"), "protected") == 0) {
        add_finding(findings, "warning", "network",
                    g_strdup_printf("%s: is not probed: kemarictl drill %s, "
                                    "and test it from a client",
                                    name, name));
    }
}

static void examine_bridge(json_t *findings, const char *bridge)
{
    unsigned delay_s = kmr_bridge_stp_delay_s(bridge);
    g_autofree char *path = g_build_filename(KMR_SYS_NET, bridge, NULL);

    if (access(path, F_OK) != 0) {
        add_finding(findings, "warning", "network",
                    g_strdup_printf("has no bridge %s, which a VM uses: "
                                    "create it, unless this node only votes",
                                    bridge));
    } else if (delay_s > 0) {
        add_finding(findings, "warning", "network",
                    g_strdup_printf(
                        "%s runs STP, so a new standby has no network for %u "
                        "s; if it has one uplink: ip link set %s type bridge "
                        "stp_state 0",
                        bridge, delay_s, bridge));
    }
}

static void examine_guests(json_t *findings, const json_t *status)
{
    json_auto_t *seen = json_object();
    const json_t *pair, *item;
    size_t i, k;

    json_array_foreach(json_object_get(status, "pairs"), i, pair) {
        const json_t *network = json_object_get(pair, "network");
        const json_t *primary = json_object_get(pair, "primary");

        if (strcmp(kmr_ctl_text(primary, "node"),
                   kmr_ctl_text(status, "node")) == 0) {
            examine_guest(findings, pair);
        }
        json_array_foreach(json_object_get(network, "bridges"), k, item) {
            const char *bridge = json_string_value(item);

            if (bridge && !json_object_get(seen, bridge)) {
                json_object_set_new(seen, bridge, json_true());
                examine_bridge(findings, bridge);
            }
        }
    }
}

static bool has_bridges(const json_t *status)
{
    const json_t *pair;
    size_t i;

    json_array_foreach(json_object_get(status, "pairs"), i, pair) {
        const json_t *network = json_object_get(pair, "network");

        if (json_array_size(json_object_get(network, "bridges")) > 0) {
            return true;
        }
    }
    return false;
}

void kmr_ctl_examine_network(json_t *findings, const json_t *health,
                             uint64_t begun_ms)
{
    json_t *status;
    uint64_t spent_ms;

    if (geteuid() == 0) {
        examine_mtu(findings, json_object_get(health, "nodes"));
    }
    status = health ? ask_status() : NULL;
    spent_ms = kmr_now_ms() - begun_ms;
    /* The probes must have had time to notice a change just before doctor. */
    if (has_bridges(status) && spent_ms < KMR_NET_DETECT_MS) {
        poll(NULL, 0, (int)(KMR_NET_DETECT_MS - spent_ms));
        json_decref(status);
        status = ask_status();
    }
    examine_guests(findings, status);
    json_decref(status);
}
