/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asks QEMU for its replication state, and acts on it. See qemu_stop.h. */
#include "kemarictl/helper/qemu_stop.h"

#include "common/loop.h"
#include "hypervisor/qmp.h"
#include "hypervisor/qmp_client.h"

#define QUERY_INTERVAL_MS 100
#define QUERY_TIMEOUT_MS 5000
#define POWERDOWN_INTERVAL_MS 5000

/* The state of a shutdown in progress. */
struct shutdown {
    struct kmr_qmp_client *qmp;
    const struct kmr_proc *proc;
    struct kmr_timer query_timer, powerdown_timer, kill_timer, timeout_timer;
    bool may_end; /* The stop has a reason to end the guest. */
    bool powerdown_sent, killed, dead, spared;
};

static void kill_qemu(void *data)
{
    struct shutdown *shutdown = data;

    shutdown->killed = true;
    kmr_proc_kill(shutdown->proc);
}

static void spare_qemu(void *data)
{
    struct shutdown *shutdown = data;

    shutdown->spared = true;
    kmr_loop_stop();
}

static void on_dead(const struct kmr_proc *, void *user)
{
    struct shutdown *shutdown = user;

    shutdown->dead = true;
    kmr_loop_stop();
}

static void on_timeout(void *)
{
    kmr_loop_stop();
}

/* Presses the ACPI power button repeatedly, as a booting guest ignores it. */
static void send_powerdown(void *data)
{
    struct shutdown *shutdown = data;

    kmr_qmp_client_send(shutdown->qmp, KMR_QMP("system_powerdown"),
                        POWERDOWN_INTERVAL_MS, NULL, NULL);
    kmr_timer_start(&shutdown->powerdown_timer, POWERDOWN_INTERVAL_MS,
                    send_powerdown, shutdown);
}

static void send_query(void *data);

/* Returns true if the primary and the standby have the same checkpoint. */
static bool is_in_sync(const struct kmr_qmp_status *status)
{
    return status->state == KMR_ENGINE_PROTECTED ||
           status->state == KMR_ENGINE_SYNCHRONIZED;
}

/* Returns true for a primary that has no synchronized standby yet. */
static bool runs_alone(const struct kmr_qmp_status *status)
{
    return status->role != KMR_ENGINE_ROLE_STANDBY &&
           (status->state == KMR_ENGINE_NONE ||
            status->state == KMR_ENGINE_PREPARING ||
            status->state == KMR_ENGINE_SYNCING);
}

/*
 * Handles QEMU's replication state, KMR_ENGINE_*. Only a guest without a
 * synchronized standby is shut down. Any other QEMU is killed, because the
 * guest then continues on the peer without loss, whereas a shutdown would be
 * replicated. Without a reason to end the guest, the peer must be known to have
 * it.
 */
static void on_status(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct shutdown *shutdown = user;
    struct kmr_qmp_status status;
    bool known =
        reply->err == 0 && kmr_qmp_parse_query(reply->text, &status) == 0;

    if (known && status.state == KMR_ENGINE_HANDED_OVER &&
        kmr_postcopy_is_incomplete(status.postcopy)) {
        /* The guest runs elsewhere, and still needs this QEMU's pages. */
        kmr_timer_start(&shutdown->query_timer, QUERY_INTERVAL_MS, send_query,
                        shutdown);
    } else if (!shutdown->may_end && !(known && is_in_sync(&status))) {
        spare_qemu(shutdown);
    } else if (known && runs_alone(&status)) {
        shutdown->powerdown_sent = true;
        send_powerdown(shutdown);
    } else {
        kill_qemu(shutdown);
    }
}

static void send_query(void *data)
{
    struct shutdown *shutdown = data;

    kmr_qmp_client_send(shutdown->qmp, KMR_QMP("query-kemari"),
                        QUERY_TIMEOUT_MS, on_status, shutdown);
}

static enum kmr_ctl_qemu_fate fate_of(const struct shutdown *shutdown)
{
    if (shutdown->spared) {
        return KMR_CTL_QEMU_SPARED;
    }
    if (!shutdown->dead) {
        return KMR_CTL_QEMU_SURVIVED;
    }
    if (!shutdown->killed) {
        return KMR_CTL_QEMU_POWERED_OFF;
    }
    return shutdown->powerdown_sent ? KMR_CTL_QEMU_FORCED_OFF
                                    : KMR_CTL_QEMU_KILLED;
}

enum kmr_ctl_qemu_fate kmr_ctl_qemu_stop(const struct kmr_proc *proc,
                                         const char *instance, bool may_end,
                                         int timeout_ms)
{
    struct shutdown shutdown = { .proc = proc, .may_end = may_end };
    struct kmr_proc_watch *watch;

    if (kmr_proc_watch_start(proc, on_dead, &shutdown, &watch) != 0) {
        return KMR_CTL_QEMU_SURVIVED;
    }
    shutdown.qmp = kmr_qmp_client_new(instance, proc->pid, NULL, NULL);
    send_query(&shutdown);
    kmr_timer_start(&shutdown.kill_timer, (uint64_t)timeout_ms / 4 * 3,
                    may_end ? kill_qemu : spare_qemu, &shutdown);
    kmr_timer_start(&shutdown.timeout_timer, (uint64_t)timeout_ms, on_timeout,
                    NULL);
    kmr_loop_run();
    kmr_qmp_client_free(shutdown.qmp);
    return fate_of(&shutdown);
}
