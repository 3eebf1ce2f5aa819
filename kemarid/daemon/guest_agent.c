/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Thaws a guest's file systems, and sets its clock; see guest_agent.h. */
#include "daemon/guest_agent.h"

#include <errno.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/clock.h"

#define FROZEN_MAX_MS 60000u
#define QUERY_INTERVAL_MS 4000u
#define TIMEOUT_MS 60000u

static void submit(struct kmr_guest_agent *agent, enum kmr_virt_op op,
                   kmr_virt_cb cb)
{
    struct kmr_virt_request request = { .op = op, .timeout_ms = TIMEOUT_MS };

    agent->busy = kmr_virt_submit(agent->worker, &request, cb, agent) == 0;
}

static void on_thawed(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_guest_agent *agent = user;

    agent->busy = false;
    if (reply->err) {
        qb_log(LOG_ERR, "pair %s: cannot thaw the guest's file systems: %s",
               agent->vm, reply->error);
        return;
    }
    qb_log(LOG_WARNING,
           "pair %s: thawed the guest's file systems, which were frozen %s",
           agent->vm,
           agent->inherited ? "before the takeover" : "for a minute");
    agent->inherited = false;
    agent->frozen_ms = 0;
}

static void on_clock(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_guest_agent *agent = user;

    agent->busy = false;
    if (reply->err && !agent->clock_failed) {
        qb_log(LOG_WARNING, "pair %s: cannot set the guest's clock: %s",
               agent->vm, reply->error);
    } else if (!reply->err && reply->text[0]) {
        qb_log(LOG_NOTICE,
               "pair %s: set the guest's clock, which was %s s behind",
               agent->vm, reply->text);
    }
    agent->clock_failed = reply->err;
}

static void on_status(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_guest_agent *agent = user;
    uint64_t now_ms = kmr_now_ms();

    agent->busy = false;
    if (reply->err == -ENOTSUP) {
        agent->no_agent = true;
        g_clear_pointer(&agent->worker, kmr_virt_worker_free);
    }
    if (reply->err) {
        return;
    }
    if (!strstr(reply->text, "\"frozen\"")) {
        agent->inherited = false;
        agent->frozen_ms = 0;
        if (agent->sets_clock) {
            submit(agent, KMR_VIRT_OP_SET_CLOCK, on_clock);
        }
        return;
    }
    if (agent->frozen_ms == 0) {
        agent->frozen_ms = now_ms;
    }
    if (agent->inherited || now_ms >= agent->frozen_ms + FROZEN_MAX_MS) {
        submit(agent, KMR_VIRT_OP_THAW, on_thawed);
    }
}

void kmr_guest_agent_poll(struct kmr_guest_agent *agent, const char *vm)
{
    uint64_t now_ms = kmr_now_ms();

    if (agent->busy || agent->no_agent ||
        (now_ms < agent->next_ms && !agent->inherited)) {
        return;
    }
    if (!agent->worker) {
        agent->vm = vm;
        agent->worker = kmr_virt_worker_new(vm);
    }
    agent->next_ms = now_ms + QUERY_INTERVAL_MS;
    submit(agent, KMR_VIRT_OP_FREEZE_STATUS, on_status);
}

void kmr_guest_agent_reset(struct kmr_guest_agent *agent)
{
    kmr_virt_worker_free(agent->worker);
    *agent = (struct kmr_guest_agent){ 0 };
}
