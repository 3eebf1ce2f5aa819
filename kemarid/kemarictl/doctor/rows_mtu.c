/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the doctor finds about the path MTU to the other nodes. */
#include <stdio.h>
#include <unistd.h>

#include "cluster/links.h"
#include "cluster/mtu.h"
#include "kemarictl/doctor/rows.h"

#define PATHS_MAX 128

struct path {
    const char *host;
    GThread *thread;
    enum kmr_mtu_result result;
    unsigned bytes; /* the path MTU that the kernel assumes */
};

static void *test_path(void *data)
{
    struct path *path = data;

    path->result = kmr_mtu_test(path->host, &path->bytes);
    return NULL;
}

/*
 * Lists the addresses of Corosync and of replication. A wrong MTU can stall
 * Corosync, so its addresses come from its file.
 */
static const char **list_hosts(const struct kmr_ctl_facts *facts)
{
    g_autofree char *config = NULL;
    const char **hosts = NULL;
    char host[256];

    g_file_get_contents("/etc/corosync/corosync.conf", &config, NULL, NULL);
    g_auto(GStrv) lines = g_strsplit(config ? config : "", "\n", -1);

    KMR_INFO_EACH(line, lines) {
        if (sscanf(line, " ring%*u_addr : %255s", host) == 1) {
            KMR_CTL_APPEND(hosts, kmr_ctl_text("%s", host));
        }
    }
    KMR_INFO_EACH(node, facts->health.nodes) {
        g_auto(GStrv) links = kmr_links_split(node->replication_address);

        KMR_INFO_EACH(link, links) {
            KMR_CTL_APPEND(hosts, kmr_ctl_text("%s", link));
        }
    }
    return hosts;
}

/* The tests run in parallel, because each offline node takes seconds. */
static void check_paths(struct kmr_ctl_facts *facts)
{
    struct path **paths = NULL;
    bool all_pass = true, any_passes = false;

    if (geteuid() != 0) {
        return;
    }
    KMR_INFO_EACH(host, list_hosts(facts)) {
        if (!KMR_INFO_FIND(paths, host, host) &&
            kmr_info_count(paths) < PATHS_MAX) {
            struct path *path = KMR_CTL_NEW(struct path);

            path->host = host;
            path->thread = g_thread_new("mtu", test_path, path);
            KMR_CTL_APPEND(paths, path);
        }
    }
    KMR_INFO_EACH(path, paths) {
        g_thread_join(path->thread);
        any_passes |= path->result == KMR_MTU_PASSES;
        if (path->result == KMR_MTU_DROPPED) {
            all_pass = false;
            KMR_CTL_UNMET(facts, .name = path->host,
                          .value = kmr_ctl_text("%u", path->bytes));
        } else if (path->result == KMR_MTU_UNTESTED) {
            all_pass = false;
            KMR_CTL_UNMET(facts, .row = "mtu-untested", .name = path->host);
        }
    }
    if (any_passes && all_pass) {
        kmr_ctl_condition_pass(facts,
                               "full-sized packets reach the other nodes");
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_mtu[] = {
    /* Full-sized packets do not reach another node. */
    {
        .id = "mtu-differs",
        .topic = "MTU",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .check = check_paths,
        .cause =
            "packets of {value} bytes do not reach {name}, but small ones do",
        .action = "set the same MTU on both nodes and on the switch ports "
                  "between them",
    },
    /* Another node does not answer pings. */
    {
        .id = "mtu-untested",
        .topic = "MTU",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .cause = "cannot test the MTU, because {name} does not answer pings",
        .action = "check that it is online and that ICMP is allowed",
    },
    {},
};
