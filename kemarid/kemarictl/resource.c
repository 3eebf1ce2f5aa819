/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Does the agent's `stop` and `monitor` when kemarid does not answer. */
#include "kemarictl/ctl.h"

#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/ocf.h"
#include "core/text.h"
#include "hypervisor/qmp_client.h"
#include "common/proc.h"
#include "hypervisor/qmp.h"
#include "state/statefile.h"
#include "common/loop.h"

#define ASK_MS 5000
#define PRESS_MS 5000

struct found {
    struct kmr_proc proc;
    char instance[KMR_UUID_MAX];
    char want[16]; /* Pacemaker's last word on its role, or "" */
    bool alone;    /* it never has a standby */
};

/* 1: its QEMU lives; 0: certainly none of ours; -errno: not certain. In the
 * first two cases `ret_found` has what Pacemaker wants. */
static int find_qemu(const char *vm, struct found *ret_found)
{
    char name[KMR_VM_MAX + 8], value[64], path[KMR_QMP_CLIENT_PATH_MAX], *text;
    struct found found = { 0 };
    int err;

    if (!kmr_text_is_name(vm) || strlen(vm) >= KMR_VM_MAX) {
        return -EINVAL;
    }
    snprintf(name, sizeof(name), "%s.pid", vm);
    err = kmr_statefile_read(KMR_CTL_RUN_DIR, name, &text);
    if (err == 0) {
        kmr_statefile_get(text, "want", found.want, sizeof(found.want));
        kmr_statefile_get(text, "instance", found.instance,
                          sizeof(found.instance));
        found.alone = kmr_statefile_get(text, "alone", value, sizeof(value)) &&
                      strcmp(value, "1") == 0;
        if (kmr_statefile_get(text, "pid", value, sizeof(value))) {
            found.proc.pid = (pid_t)strtol(value, NULL, 10);
        }
        if (kmr_statefile_get(text, "start", value, sizeof(value))) {
            found.proc.start = strtoull(value, NULL, 10);
        }
        free(text);
    } else if (err != -ENOENT) {
        return err;
    }
    if (found.proc.pid <= 1 || kmr_proc_alive(&found.proc) != 1) {
        /* being started when kemarid ended; a colleague's is not ours, nor one
         * that `virsh migrate` brought, with the arguments of ours */
        kmr_qmp_client_path(found.instance, path, sizeof(path));
        err = found.instance[0] != '\0'
                  ? kmr_proc_of_domain(NULL, vm, path, &found.proc)
                  : -ENOENT;
        if (err < 0 && err != -ENOENT && err != -ESRCH) {
            return err;
        }
    }
    *ret_found = found;
    return err >= 0;
}

/* A guest that is ended without a kemarid. */
struct ending {
    struct kmr_qmp_client *monitor;
    const struct kmr_proc *proc;
    struct kmr_timer press, kill, give_up;
    bool pressed, killed, dead;
};

static void kill_it(void *data)
{
    struct ending *ending = data;

    ending->killed = true;
    kmr_proc_kill(ending->proc);
}

static void on_dead(const struct kmr_proc *proc, void *user)
{
    struct ending *ending = user;

    (void)proc;
    ending->dead = true;
    kmr_loop_stop();
}

static void give_up(void *data)
{
    (void)data;
    kmr_loop_stop();
}

/* A guest that boots does not hear it. */
static void press(void *data)
{
    struct ending *ending = data;

    kmr_qmp_client_send(ending->monitor, KMR_QMP("system_powerdown"), PRESS_MS,
                        NULL, NULL);
    kmr_timer_start(&ending->press, PRESS_MS, press, ending);
}

/* Who has a standby is continued there, with nothing lost; a power-off would
 * end it on both. */
static void on_status(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct ending *ending = user;
    struct kmr_qmp_status status;

    if (reply->err == 0 && kmr_qmp_parse_query(reply->text, &status) == 0 &&
        status.role != KMR_ENGINE_ROLE_STANDBY &&
        (status.state == KMR_ENGINE_NONE ||
         status.state == KMR_ENGINE_PREPARING ||
         status.state == KMR_ENGINE_SYNCING)) {
        ending->pressed = true;
        press(ending);
    } else {
        kill_it(ending);
    }
}

/* Within the time-out, of which the guest gets three quarters. */
static void end(struct ending *ending, const char *instance, int timeout_ms)
{
    struct kmr_proc_watch *watch;

    if (kmr_proc_watch_start(ending->proc, on_dead, ending, &watch) != 0) {
        return;
    }
    ending->monitor =
        kmr_qmp_client_new(instance, ending->proc->pid, NULL, NULL);
    kmr_qmp_client_send(ending->monitor, KMR_QMP("query-kemari"), ASK_MS,
                        on_status, ending);
    kmr_timer_start(&ending->kill, (uint64_t)timeout_ms / 4 * 3, kill_it,
                    ending);
    kmr_timer_start(&ending->give_up, (uint64_t)timeout_ms, give_up, NULL);
    kmr_loop_run();
    kmr_qmp_client_free(ending->monitor);
}

/* Pacemaker wants nothing here any more, and a monitor is to know. */
static void forget(const char *vm)
{
    char path[sizeof(KMR_CTL_RUN_DIR) + KMR_VM_MAX + 8];

    snprintf(path, sizeof(path), KMR_CTL_RUN_DIR "/%s.pid", vm);
    unlink(path);
}

static int stop(const char *vm, int timeout_ms, const char *why)
{
    struct ending ending = { 0 };
    struct found found;
    int found_one = find_qemu(vm, &found);

    if (found_one == 0) {
        forget(vm);
        return KMR_OCF_SUCCESS;
    }
    if (found_one < 0) {
        fprintf(stderr, "%s, and whether %s runs can't be told: %s\n", why, vm,
                strerror(-found_one));
        return KMR_OCF_ERR_GENERIC;
    }
    ending.proc = &found.proc;
    end(&ending, found.instance, timeout_ms);
    if (!ending.dead) {
        fprintf(stderr, "%s, and the QEMU of %s (pid %d) does not die\n", why,
                vm, (int)found.proc.pid);
        return KMR_OCF_ERR_GENERIC;
    }
    fprintf(stderr, "%s: %s (pid %d) %s\n", why, vm, (int)found.proc.pid,
            !ending.killed   ? "has powered off"
            : ending.pressed ? "did not power off and was killed"
                             : "was killed");
    forget(vm);
    return KMR_OCF_SUCCESS;
}

int kmr_ctl_resource(const char *action, const char *vm, int timeout_ms,
                     int err, const char *why)
{
    struct found found;
    int alive;

    /* a kemarid that is there but slow knows better than a file */
    if (err == -ENOTCONN && strcmp(action, "stop") == 0) {
        return stop(vm, timeout_ms, why);
    }
    if (err == -ENOTCONN && strcmp(action, "monitor") == 0) {
        alive = find_qemu(vm, &found);
        if (alive == 0 && !found.alone &&
            strcmp(found.want, "unpromoted") == 0) {
            /* kemarid would give it another one. A failure would stay in
             * Pacemaker's history, and could end the guest later. */
            fprintf(stderr, "%s; %s has no standby here now\n", why, vm);
            return KMR_OCF_SUCCESS;
        }
        if (alive == 0) {
            fprintf(stderr, "%s; %s does not run\n", why, vm);
            return KMR_OCF_NOT_RUNNING;
        }
        if (alive > 0) {
            fprintf(stderr, "%s; the QEMU of %s (pid %d) runs\n", why, vm,
                    (int)found.proc.pid);
            /* The pair goes on without a kemarid; a failure would end it. */
            if (strcmp(found.want, "promoted") == 0) {
                return found.alone ? KMR_OCF_SUCCESS : KMR_OCF_RUNNING_PROMOTED;
            }
            return strcmp(found.want, "unpromoted") == 0 ? KMR_OCF_SUCCESS
                                                         : KMR_OCF_ERR_GENERIC;
        }
    }
    fprintf(stderr, "%s\n", why);
    return KMR_OCF_ERR_GENERIC;
}
