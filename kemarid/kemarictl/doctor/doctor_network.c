/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks this node's networks for `kemarictl doctor`: the path MTU to the other
 * nodes, the guests' bridges, and the results of kemarid's probes of the
 * guests' networks (docs/design/failover.md).
 *
 * The probes are frames between the bridges of the node that runs a guest and
 * of its standby's node. They show whether clients would still reach the guest
 * after a failover. A `pair` is one VM's entry in kemarid's status
 * (pair_status.h).
 */
#include "kemarictl/doctor/doctor_network.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "cluster/links.h"
#include "cluster/mtu.h"
#include "common/clock.h"
#include "core/network.h"
#include "hypervisor/stp.h"
#include "kemarictl/doctor/diagnosis.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pair_status.h"

#define PATHS_MAX 128
#define STATUS_TIMEOUT_MS 3000

/* ---- The paths between the nodes ---- */

struct path {
    char host[256];
    GThread *thread;
    enum kmr_mtu_result result;
    unsigned bytes; /* the path MTU that the kernel assumes */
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

/* The tests run in parallel, because each offline node takes seconds. */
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

static void check_paths(json_t *findings, const json_t *nodes)
{
    g_autofree struct paths *paths = g_new0(struct paths, 1);
    size_t before = json_array_size(findings), i;
    bool tested = false; /* At least one path has passed. */
    const json_t *node;

    start_corosync_tests(paths);
    json_array_foreach(nodes, i, node) {
        g_auto(GStrv) links =
            kmr_links_split(kmr_ctl_json_str(node, "replication_address"));

        for (char **link = links; *link; link++) {
            start_test(paths, *link);
        }
    }
    for (i = 0; i < paths->count; i++) {
        const struct path *path = &paths->list[i];

        g_thread_join(path->thread);
        tested |= path->result == KMR_MTU_PASSES;
        if (path->result == KMR_MTU_DROPPED) {
            kmr_ctl_diagnosis_add(findings, KMR_DIAG_ERROR, "MTU",
                                  "packets of %u bytes do not reach %s, but "
                                  "small ones do; set the same MTU on both "
                                  "nodes and on the switch ports between them",
                                  path->bytes, path->host);
        } else if (path->result == KMR_MTU_UNTESTED) {
            kmr_ctl_diagnosis_add(
                findings, KMR_DIAG_WARNING, "MTU",
                "cannot test the MTU, because %s does not answer pings; check "
                "that it is online and that ICMP is allowed",
                path->host);
        }
    }
    if (tested && json_array_size(findings) == before) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "MTU",
                              "full-sized packets reach the other nodes");
    }
}

/* ---- The guests' networks ---- */

static void check_guest(json_t *findings, const struct kmr_info_pair *pair)
{
    const char *name = pair->name;

    if (kmr_ctl_pair_status_network_is(pair, "ok")) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "network",
                              "%s: both nodes are on its network", name);
    } else if (kmr_ctl_pair_status_network_is(pair, "unchecked") &&
               kmr_ctl_pair_status_is(pair, "protected") &&
               pair->network.nics > 0 && !*pair->network.reason) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "network",
                              "%s: with network_probes = no, a wrong VLAN goes "
                              "unnoticed; test each host's switch port after "
                              "a change",
                              name);
    }
}

static void check_bridge(json_t *findings, const char *bridge)
{
    unsigned delay_s = kmr_stp_delay_s(bridge);

    if (delay_s > 0) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "network",
                              "%s runs STP through /sbin/bridge-stp, so a new "
                              "standby has no network for up to %u s; if the "
                              "bridge has only one uplink, run: ip link set %s "
                              "type bridge stp_state 0",
                              bridge, delay_s, bridge);
    }
}

/* Checks the guests that run on this node, and the bridges of all guests. */
static void check_guests(json_t *findings, const struct kmr_info_status *status)
{
    json_auto_t *seen = json_object();

    KMR_INFO_EACH(pair, status->pairs) {
        if (strcmp(pair->primary.node, status->node) == 0) {
            check_guest(findings, pair);
        }
        KMR_INFO_EACH(bridge, pair->network.bridges) {
            if (!json_object_get(seen, bridge)) {
                json_object_set_new(seen, bridge, json_true());
                check_bridge(findings, bridge);
            }
        }
    }
}

static bool has_nics(const struct kmr_info_status *status)
{
    KMR_INFO_EACH(pair, status->pairs) {
        if (pair->network.nics > 0) {
            return true;
        }
    }
    return false;
}

void kmr_ctl_doctor_network_check(json_t *findings, const json_t *health,
                                  uint64_t start_ms)
{
    KMR_INFO_AUTO struct kmr_info_status *status = NULL;
    uint64_t elapsed_ms;

    if (geteuid() == 0) {
        check_paths(findings, json_object_get(health, "nodes"));
    }
    status = health ? kmr_ctl_client_status(STATUS_TIMEOUT_MS)
                    : kmr_info_status_new(NULL);
    elapsed_ms = kmr_now_ms() - start_ms;
    /* The probes need time to detect a change made just before this run. */
    if (has_nics(status) && elapsed_ms < KMR_NETWORK_DETECT_MS) {
        poll(NULL, 0, (int)(KMR_NETWORK_DETECT_MS - elapsed_ms));
        kmr_info_status_clear(&status);
        status = kmr_ctl_client_status(STATUS_TIMEOUT_MS);
    }
    if (!status->vote_only) {
        check_guests(findings, status);
    }
}
