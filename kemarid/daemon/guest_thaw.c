/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Thaws file systems that a backup program left frozen; see guest_thaw.h. */
#include "daemon/guest_thaw.h"

#include <errno.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/clock.h"

#define FROZEN_MAX_MS 60000u
#define QUERY_INTERVAL_MS 4000u
#define TIMEOUT_MS 60000u

static void submit(struct kmr_guest_thaw *thaw, enum kmr_virt_op op,
                   kmr_virt_cb cb)
{
    struct kmr_virt_request request = { .op = op, .timeout_ms = TIMEOUT_MS };

    thaw->busy = kmr_virt_submit(thaw->worker, &request, cb, thaw) == 0;
}

static void on_thawed(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_guest_thaw *thaw = user;

    thaw->busy = false;
    if (reply->err) {
        qb_log(LOG_ERR, "pair %s: cannot thaw the guest's file systems: %s",
               thaw->vm, reply->error);
        return;
    }
    qb_log(LOG_WARNING,
           "pair %s: thawed the guest's file systems, which were frozen %s",
           thaw->vm, thaw->inherited ? "before the takeover" : "for a minute");
    thaw->inherited = false;
    thaw->frozen_ms = 0;
}

static void on_status(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_guest_thaw *thaw = user;
    uint64_t now_ms = kmr_now_ms();

    thaw->busy = false;
    if (reply->err == -ENOTSUP) {
        thaw->no_agent = true;
        g_clear_pointer(&thaw->worker, kmr_virt_worker_free);
    }
    if (reply->err) {
        return;
    }
    if (!strstr(reply->text, "\"frozen\"")) {
        thaw->inherited = false;
        thaw->frozen_ms = 0;
        return;
    }
    if (thaw->frozen_ms == 0) {
        thaw->frozen_ms = now_ms;
    }
    if (thaw->inherited || now_ms >= thaw->frozen_ms + FROZEN_MAX_MS) {
        submit(thaw, KMR_VIRT_OP_THAW, on_thawed);
    }
}

void kmr_guest_thaw_poll(struct kmr_guest_thaw *thaw, const char *vm)
{
    uint64_t now_ms = kmr_now_ms();

    if (thaw->busy || thaw->no_agent ||
        (now_ms < thaw->next_ms && !thaw->inherited)) {
        return;
    }
    if (!thaw->worker) {
        thaw->vm = vm;
        thaw->worker = kmr_virt_worker_new(vm);
    }
    thaw->next_ms = now_ms + QUERY_INTERVAL_MS;
    submit(thaw, KMR_VIRT_OP_FREEZE_STATUS, on_status);
}

void kmr_guest_thaw_reset(struct kmr_guest_thaw *thaw)
{
    kmr_virt_worker_free(thaw->worker);
    *thaw = (struct kmr_guest_thaw){ 0 };
}
