/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tells whether a node is leaving its service. See drained.h. */
#include "kemarictl/vm/drained.h"

#include <errno.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/pacemaker.h"

/* These name locks. No VM has such a name, so they block no VM's command. */
#define LOCK_NAME "node/%s"
#define CANCEL_NAME "cancel/%s"
#define CANCEL_TIMEOUT_MS 60000u /* The drain may be asking Pacemaker. */

kmr_err kmr_ctl_drained_announce(const char *node,
                                 struct kmr_ctl_lock **ret_lock)
{
    return kmr_ctl_lock_acquire(kmr_ctl_text(LOCK_NAME, node), "drain", NULL,
                                ret_lock);
}

bool kmr_ctl_drained_is_announced(const char *node)
{
    return kmr_ctl_lock_is_held(kmr_ctl_text(LOCK_NAME, node), "");
}

/* The request is a lock, so that it cannot outlast this process. */
kmr_err kmr_ctl_drained_cancel(const char *node)
{
    struct kmr_ctl_wait wait = { .timeout_ms = CANCEL_TIMEOUT_MS };
    struct kmr_ctl_lock *request = NULL;
    int err = kmr_ctl_lock_acquire(kmr_ctl_text(CANCEL_NAME, node), "drain",
                                   NULL, &request);

    while (!err && kmr_ctl_drained_is_announced(node)) {
        if (!kmr_ctl_wait_next(&wait)) {
            err = kmr_ctl_fail(-ETIMEDOUT,
                               "`kemarictl drain %s` does not end; "
                               "interrupt it where it runs",
                               node);
        }
    }
    kmr_ctl_lock_release(request);
    return err;
}

bool kmr_ctl_drained_is_canceled(const char *node)
{
    return kmr_ctl_lock_is_held(kmr_ctl_text(CANCEL_NAME, node), "");
}

kmr_err kmr_ctl_drained_check(const char *vm, const char *node)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster now = {};

    if (kmr_ctl_settings()->vote_only) {
        return kmr_ctl_fail(-EREMOTE,
                            "%s could not run on %s, which only votes; run "
                            "this command on a host",
                            vm, node);
    }
    if (kmr_ctl_drained_is_announced(node)) {
        return kmr_ctl_fail(
            -EBUSY,
            "%s could not run on %s, which is being drained; use another node, "
            "or run: kemarictl drain %s --cancel",
            vm, node, node);
    }
    /* A drain that has just ended has left the node in standby mode. */
    QUIETLY(kmr_ctl_cluster_load(&now, KMR_CTL_CLUSTER_MON));
    if (kmr_xml_prop_is(kmr_ctl_pacemaker_node(&now, node), "standby",
                        "true")) {
        return kmr_ctl_fail(
            -EBUSY,
            "%s could not run on %s, which is drained; use another node, or "
            "run: kemarictl drain %s --cancel",
            vm, node, node);
    }
    return 0;
}
