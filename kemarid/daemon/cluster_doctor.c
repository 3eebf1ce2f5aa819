/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>
#include <qb/qblog.h>

#include "common/child.h"

/*
 * `kemarictl doctor`: the kemarid that is asked has all of them look at their
 * nodes. Each does so by a kemarictl of its own, since that may hang.
 */

#define LOOK_MS 20000u /* libvirt's first answer takes long */
#define WAIT_MS (LOOK_MS + 2000u)

static struct {
    struct kmr_child *child;       /* looks at this node */
    struct kmr_ipc_client *client; /* waits for all nodes */
    json_t *found;                 /* of each that has answered */
    bool answered;                 /* at least one has */
    struct kmr_timer timer;
} doctor;

void kmr_cluster_doctor_stop(void)
{
    kmr_child_cancel(doctor.child);
    json_decref(doctor.found);
}

/* ---- who is asked ---- */

static void looked(const struct kmr_child_result *res, void *user)
{
    struct kmr_daemon *shell = user;
    struct kmr_msg msg = { .type = KMR_MSG_DOCTOR_REPLY };

    doctor.child = NULL;
    if (res->end == KMR_CHILD_TIMEOUT || res->truncated || res->out_len == 0) {
        qb_log(LOG_WARNING, "kemarictl doctor --here: %s", res->err);
        return; /* who asks says that nothing came */
    }
    msg.blob = res->out;
    msg.blob_len = (uint32_t)res->out_len;
    kmr_broadcast_message(shell, &msg);
}

static void look(struct kmr_daemon *shell)
{
    static const char *const argv[] = { "kemarictl", "--output-as=json",
                                        "doctor", "--here", NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = LOOK_MS,
                                   .out_max = KMR_WIRE_DOCTOR_MAX };
    int err;

    if (doctor.child) {
        return; /* its answer is for all who ask */
    }
    err = kmr_child_start(&spec, looked, shell, &doctor.child);
    if (err < 0) {
        qb_log(LOG_WARNING, "kemarictl: %s", strerror(-err));
    }
}

/* ---- who asks ---- */

static void finish(void *unused)
{
    json_t *top = json_pack("{s:O}", "nodes", doctor.found);
    char *text = json_dumps(top, JSON_COMPACT);

    (void)unused;
    if (doctor.answered) {
        kmr_ipc_reply(doctor.client, text ? 0 : 1, text ? text : "", "");
    } else {
        /* kemarictl then examines this node, and may find the cause. */
        kmr_ipc_reply(doctor.client, 1, "", "no node answers through corosync");
    }
    doctor.answered = false;
    free(text);
    json_decref(top);
    json_decref(doctor.found);
    doctor.found = NULL;
    doctor.client = NULL;
    kmr_timer_stop(&doctor.timer);
}

/* A silent kemarid is not waited for: the other nodes report it. */
static bool all_answered(const struct kmr_daemon *shell, const json_t *found)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *node = &shell->group.members[i];

        if (node->nodeid != 0 && node->present && node->reported &&
            !json_is_object(json_object_get(found, node->name))) {
            return false;
        }
    }
    return true;
}

void kmr_cluster_doctor_request(struct kmr_daemon *shell,
                                struct kmr_ipc_client *client)
{
    struct kmr_msg msg = { .type = KMR_MSG_DOCTOR_REQUEST };

    if (doctor.client || !shell->group.joined) {
        kmr_ipc_reply(client, 1, "",
                      !shell->group.joined
                          ? KMR_TEXT_NO_CLUSTER
                          : "another kemarictl doctor runs on this node: try "
                            "again soon");
        return;
    }
    doctor.client = client;
    doctor.found = json_object();
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *node = &shell->group.members[i];

        if (node->nodeid != 0 && node->present && node->reported) {
            json_object_set_new(doctor.found, node->name, json_null());
        }
    }
    kmr_timer_start(&doctor.timer, WAIT_MS, finish, NULL);
    kmr_broadcast_message(shell, &msg);
}

void kmr_cluster_doctor_on_message(struct kmr_daemon *shell,
                                   struct kmr_member *node,
                                   const struct kmr_msg *msg)
{
    json_t *found;

    if (msg->type == KMR_MSG_DOCTOR_REQUEST) {
        look(shell);
        return;
    }
    found =
        doctor.client ? json_loadb(msg->blob, msg->blob_len, 0, NULL) : NULL;
    if (!found) {
        return;
    }
    json_object_set_new(found, "heard_s",
                        json_integer((json_int_t)(kmr_wall_us() / 1000000)));
    json_object_set_new(doctor.found, node->name, found);
    doctor.answered = true;
    if (all_answered(shell, doctor.found)) {
        finish(NULL);
    }
}
