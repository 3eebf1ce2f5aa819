/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file runs `kemarictl doctor` across the cluster. The kemarid that gets
 * the request broadcasts it, and collects the results. Each kemarid checks its
 * node by running `kemarictl doctor --here` as a child, because a check may
 * hang.
 */
#include "daemon/cluster_doctor.h"

#include <stdlib.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "common/clock.h"
#include "common/loop.h"
#include "daemon/broadcast.h"

#define CHECK_TIMEOUT_MS 20000u /* libvirt's first reply can be slow. */
#define COLLECT_TIMEOUT_MS (CHECK_TIMEOUT_MS + 2000u)

struct kmr_cluster_doctor {
    struct kmr_child *child;       /* the running check of this node */
    struct kmr_ipc_client *client; /* the waiting client, or NULL */
    json_t *results;               /* by node name */
    bool answered;                 /* At least one node has answered. */
    struct kmr_timer timer;
};

void kmr_cluster_doctor_start(struct kmr_daemon *daemon)
{
    daemon->doctor = g_new0(struct kmr_cluster_doctor, 1);
}

void kmr_cluster_doctor_stop(struct kmr_daemon *daemon)
{
    kmr_child_cancel(daemon->doctor->child);
    kmr_timer_stop(&daemon->doctor->timer);
    json_decref(daemon->doctor->results);
    g_clear_pointer(&daemon->doctor, g_free);
}

/* ---- checking this node ---- */

static void on_checked(const struct kmr_child_result *result, void *user)
{
    struct kmr_daemon *daemon = user;
    struct kmr_msg msg = { .type = KMR_MSG_DOCTOR_REPLY };

    daemon->doctor->child = NULL;
    if (result->end == KMR_CHILD_TIMEOUT || result->truncated ||
        result->out_len == 0) {
        qb_log(LOG_WARNING, "kemarictl doctor --here failed: %s", result->err);
        return; /* The requesting node reports the missing result. */
    }
    msg.blob = result->out;
    msg.blob_len = (uint32_t)result->out_len;
    kmr_broadcast_message(daemon, &msg);
}

static void check_local_node(struct kmr_daemon *daemon)
{
    static const char *const argv[] = { "kemarictl", "--output-as=json",
                                        "doctor", "--here", NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = CHECK_TIMEOUT_MS,
                                   .out_max = KMR_WIRE_DOCTOR_MAX };
    int err;

    if (daemon->doctor->child) {
        return; /* The running check's result goes to all nodes. */
    }
    err = kmr_child_start(&spec, on_checked, daemon, &daemon->doctor->child);
    if (err < 0) {
        qb_log(LOG_WARNING, "cannot run kemarictl: %s", strerror(-err));
    }
}

/* ---- collecting the results ---- */

/* Replies to the client, once all nodes have answered or at the timeout. */
static void finish(void *data)
{
    struct kmr_daemon *daemon = data;
    struct kmr_cluster_doctor *doctor = daemon->doctor;
    json_t *root = json_pack("{s:O}", "nodes", doctor->results);
    char *text = json_dumps(root, JSON_COMPACT);

    if (doctor->answered) {
        kmr_ipc_reply(doctor->client, text ? 0 : 1, text ? text : "", "");
    } else {
        /* kemarictl then examines this node, and may find the cause. */
        kmr_ipc_reply(doctor->client, 1, "",
                      "no node answers through corosync");
    }
    doctor->answered = false;
    free(text);
    json_decref(root);
    json_decref(doctor->results);
    doctor->results = NULL;
    doctor->client = NULL;
    kmr_timer_stop(&doctor->timer);
}

/* A kemarid that never sent a status is skipped. The other nodes report it. */
static bool all_answered(const struct kmr_daemon *daemon, const json_t *results)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *node = &daemon->group.members[i];

        if (node->nodeid != 0 && node->present && node->reported &&
            !json_is_object(json_object_get(results, node->name))) {
            return false;
        }
    }
    return true;
}

void kmr_cluster_doctor_request(struct kmr_daemon *daemon,
                                struct kmr_ipc_client *client)
{
    struct kmr_cluster_doctor *doctor = daemon->doctor;
    struct kmr_msg msg = { .type = KMR_MSG_DOCTOR_REQUEST };

    if (doctor->client || !daemon->group.joined) {
        kmr_ipc_reply(client, 1, "",
                      !daemon->group.joined
                          ? KMR_TEXT_NO_CLUSTER
                          : "another kemarictl doctor runs on this node: try "
                            "again soon");
        return;
    }
    doctor->client = client;
    doctor->results = json_object();
    /* A node that does not answer keeps null as its result. */
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *node = &daemon->group.members[i];

        if (node->nodeid != 0 && node->present && node->reported) {
            json_object_set_new(doctor->results, node->name, json_null());
        }
    }
    kmr_timer_start(&doctor->timer, COLLECT_TIMEOUT_MS, finish, daemon);
    kmr_broadcast_message(daemon, &msg);
}

void kmr_cluster_doctor_on_message(struct kmr_daemon *daemon,
                                   struct kmr_member *node,
                                   const struct kmr_msg *msg)
{
    struct kmr_cluster_doctor *doctor = daemon->doctor;
    json_t *results;

    if (msg->type == KMR_MSG_DOCTOR_REQUEST) {
        check_local_node(daemon);
        return;
    }
    results =
        doctor->client ? json_loadb(msg->blob, msg->blob_len, 0, NULL) : NULL;
    if (!results) {
        return;
    }
    /* kemarictl derives the sender's clock offset from the arrival time. */
    json_object_set_new(results, "received_s",
                        json_integer((json_int_t)(kmr_wall_us() / 1000000)));
    json_object_set_new(doctor->results, node->name, results);
    doctor->answered = true;
    if (all_answered(daemon, doctor->results)) {
        finish(daemon);
    }
}
