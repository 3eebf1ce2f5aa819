/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tells whether a node is leaving its service. See drained.h. */
#include "kemarictl/vm/drained.h"

#include <errno.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/pacemaker.h"

#define LOCK_NAME "node/%s" /* No VM has such a name. */
#define PACEMAKER_TIMEOUT_S 20

int kmr_ctl_drained_announce(const char *node, struct kmr_ctl_lock **ret_lock,
                             char **ret_error)
{
    g_autofree char *name = g_strdup_printf(LOCK_NAME, node);

    return kmr_ctl_lock_acquire(name, "drain", NULL, ret_lock, ret_error);
}

int kmr_ctl_drained_check(const char *vm, const char *node, char **ret_error)
{
    g_autofree char *name = g_strdup_printf(LOCK_NAME, node);

    if (kmr_ctl_lock_is_held(name, "")) {
        return kmr_ctl_error_set(
            ret_error, -EBUSY,
            "%s could not run on %s, which is being drained; use another node, "
            "or interrupt `kemarictl drain %s`",
            vm, node, node);
    }
    /* A drain that has just ended has left the node in standby mode. */
    kmr_ctl_pacemaker_refresh(0, PACEMAKER_TIMEOUT_S);
    if (kmr_xml_findf(kmr_ctl_pacemaker_section("nodes"),
                      "node[@name='%s'][@standby='true']", node)) {
        return kmr_ctl_error_set(
            ret_error, -EBUSY,
            "%s could not run on %s, which is drained; use another node, or "
            "run: kemarictl drain %s --cancel",
            vm, node, node);
    }
    return 0;
}
