/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements a VM's command lock as a corosync process group (CPG).
 *
 * Corosync orders all joins, and removes the members that have died. So a
 * process has the lock if it finds itself alone when it joins the group
 * "kemari-lock/VM/". It first joins "kemari-lock/VM/COMMAND", from which a
 * refused process learns what the holder does. No message is ever sent.
 */
#include "kemarictl/vm/lock.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <corosync/cpg.h>
#include <corosync/quorum.h>
#include <glib.h>

#include "cluster/cmap.h"
#include "common/clock.h"
#include "core/ownership_record.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/wait.h"

#define TIMEOUT_MS 30000 /* Corosync stalls while a node is failing. */
#define RETRY_MS 50
#define TURN_MS 1000

/* This process's membership in one group. */
struct membership {
    cpg_handle_t cpg; /* 0 without a connection */
    struct cpg_name group;
    bool joined;
    struct cpg_address earlier; /* a member that was there first, or zeroes */
};

struct kmr_ctl_lock {
    struct membership label, mutex;
};

static bool is_self(cpg_handle_t cpg, const struct cpg_address *address)
{
    unsigned nodeid = 0;

    cpg_local_get(cpg, &nodeid);
    return address->nodeid == nodeid && address->pid == (uint32_t)getpid();
}

static void on_members(cpg_handle_t cpg, const struct cpg_name *,
                       const struct cpg_address *members, size_t count,
                       const struct cpg_address *, size_t,
                       const struct cpg_address *, size_t)
{
    struct membership *membership;

    cpg_context_get(cpg, (void **)&membership);
    membership->joined = false;
    membership->earlier = (struct cpg_address){ 0 };
    for (size_t i = 0; i < count; i++) {
        if (is_self(cpg, &members[i])) {
            membership->joined = true;
        } else {
            membership->earlier = members[i];
        }
    }
}

/* Joins or leaves the group, and waits until the cluster has ordered that. */
static cs_error_t set_joined(struct membership *membership, bool joined)
{
    uint64_t deadline_ms = kmr_now_ms() + TIMEOUT_MS;
    struct pollfd fd = { .events = POLLIN };
    bool requested = false;
    cs_error_t err = cpg_fd_get(membership->cpg, &fd.fd);

    while (err == CS_OK && membership->joined != joined) {
        if (requested) {
            /* A later event could list a process that came after this one. */
            err = cpg_dispatch(membership->cpg, CS_DISPATCH_ONE_NONBLOCKING);
        } else {
            err = joined ? cpg_join(membership->cpg, &membership->group)
                         : cpg_leave(membership->cpg, &membership->group);
            requested = err == CS_OK;
        }
        if (err == CS_ERR_TRY_AGAIN) {
            poll(&fd, requested, RETRY_MS);
            err = kmr_now_ms() < deadline_ms ? CS_OK : CS_ERR_TIMEOUT;
        }
    }
    return err;
}

static struct cpg_name name_group(const char *vm, const char *suffix)
{
    struct cpg_name group = { 0 };

    snprintf(group.value, sizeof(group.value), "kemari-lock/%s/%s", vm, suffix);
    group.length = (uint32_t)strlen(group.value);
    return group;
}

static cs_error_t join(struct membership *membership, const char *vm,
                       const char *suffix)
{
    cpg_model_v1_data_t model = { .cpg_confchg_fn = on_members };
    cpg_handle_t cpg;
    cs_error_t err =
        cpg_model_initialize(&cpg, CPG_MODEL_V1, (cpg_model_data_t *)&model,
                             membership);

    if (err != CS_OK) {
        return err;
    }
    membership->cpg = cpg;
    membership->group = name_group(vm, suffix);
    return set_joined(membership, true);
}

/* This waits, so that the next command finds the lock free on any node. */
static void leave(struct membership *membership)
{
    if (membership->cpg) {
        set_joined(membership, false);
        cpg_finalize(membership->cpg);
    }
}

/* Returns the holder's command for g_free(), or NULL if that has just ended. */
static char *find_command(const struct membership *mutex)
{
    struct cpg_iteration_description_t item;
    uint32_t prefix = mutex->group.length;
    cpg_iteration_handle_t iteration;
    char *command = NULL;

    if (cpg_iteration_initialize(mutex->cpg, CPG_ITERATION_ALL, NULL,
                                 &iteration) != CS_OK) {
        return NULL;
    }
    while (!command && cpg_iteration_next(iteration, &item) == CS_OK) {
        if (item.nodeid == mutex->earlier.nodeid &&
            item.pid == mutex->earlier.pid && item.group.length > prefix &&
            memcmp(item.group.value, mutex->group.value, prefix) == 0) {
            command = g_strndup(item.group.value + prefix,
                                item.group.length - prefix);
        }
    }
    cpg_iteration_finalize(iteration);
    return command;
}

static kmr_err report_holder(const struct membership *mutex, const char *vm)
{
    g_autofree char *command = find_command(mutex);
    char node[KMR_NODE_MAX];

    kmr_cmap_member_name(mutex->earlier.nodeid, node, sizeof(node));
    return kmr_ctl_fail(-EBUSY,
                        "%s is locked by kemarictl%s%s on %s (process %u); "
                        "try again when that has ended",
                        vm, command ? " " : "", command ? command : "", node,
                        mutex->earlier.pid);
}

bool kmr_ctl_lock_is_held(const char *vm, const char *command)
{
    struct cpg_name group = name_group(vm, command);
    struct cpg_iteration_description_t item;
    cpg_iteration_handle_t iteration;
    cpg_handle_t cpg;
    bool held = false;

    if (cpg_initialize(&cpg, NULL) != CS_OK) {
        return false;
    }
    if (cpg_iteration_initialize(cpg, CPG_ITERATION_ONE_GROUP, &group,
                                 &iteration) == CS_OK) {
        held = cpg_iteration_next(iteration, &item) == CS_OK;
        cpg_iteration_finalize(iteration);
    }
    cpg_finalize(cpg);
    return held;
}

/* Without quorum, the other partition could grant the same lock. */
static bool has_quorum(void)
{
    quorum_handle_t quorum;
    uint32_t type;
    int quorate = 0;

    if (quorum_initialize(&quorum, NULL, &type) == CS_OK) {
        quorum_getquorate(quorum, &quorate);
        quorum_finalize(quorum);
    }
    return quorate;
}

static const char *explain(cs_error_t err)
{
    switch (err) {
    case CS_ERR_ACCESS:
        return "permission denied; run this command as root";
    case CS_ERR_EXIST:
        return "this process has locked it already";
    case CS_ERR_TIMEOUT:
    case CS_ERR_TRY_AGAIN:
        return "corosync is busy; try again";
    default:
        return "this node is not in the cluster; run: pcs cluster start";
    }
}

/* A holder that has just ended is worth another attempt, too. */
static bool is_worth_waiting(const struct membership *mutex,
                             const char *awaited)
{
    if (!awaited || mutex->earlier.nodeid == 0) {
        return false;
    }
    g_autofree char *command = find_command(mutex);

    return !command || g_str_has_prefix(command, awaited);
}

/* A process waits outside the group, or others would take it for a holder. */
static cs_error_t join_in_turn(struct membership *mutex, const char *vm,
                               const char *awaited)
{
    struct kmr_ctl_wait wait = {};
    cs_error_t result = CS_OK;

    while (kmr_ctl_wait_next(&wait)) {
        result = join(mutex, vm, "");
        if (result != CS_OK || !is_worth_waiting(mutex, awaited)) {
            break;
        }
        leave(mutex);
        *mutex = (struct membership){};
        kmr_ctl_wait_progress(&wait, "%s: waiting for kemarictl %s", vm,
                              *awaited ? awaited : "to end another command");
        /* Processes that have collided must not do so again. */
        wait.interval_ms = (uint32_t)g_random_int_range(TURN_MS / 2, TURN_MS);
    }
    return result;
}

kmr_err kmr_ctl_lock_acquire(const char *vm, const char *command,
                             const char *awaited,
                             struct kmr_ctl_lock **ret_lock)
{
    struct kmr_ctl_lock *lock = g_new0(struct kmr_ctl_lock, 1);
    cs_error_t result = join(&lock->label, vm, command);
    int err;

    if (result == CS_OK) {
        result = join_in_turn(&lock->mutex, vm, awaited);
    }
    if (result != CS_OK) {
        err = kmr_ctl_fail(-EIO, "cannot lock %s: %s", vm, explain(result));
    } else if (lock->mutex.earlier.nodeid != 0) {
        err = report_holder(&lock->mutex, vm);
    } else if (!has_quorum()) {
        err = kmr_ctl_fail(-ENOLINK,
                           "cannot lock %s: the cluster has no quorum; run: "
                           "pcs cluster start --all",
                           vm);
    } else {
        *ret_lock = lock;
        return 0;
    }
    kmr_ctl_lock_release(lock);
    return err;
}

void kmr_ctl_lock_release(struct kmr_ctl_lock *lock)
{
    if (lock) {
        leave(&lock->mutex);
        leave(&lock->label);
        g_free(lock);
    }
}
