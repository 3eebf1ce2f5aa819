/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file runs `kemarictl guard-dbus`. It polls, because kemarid learns
 * nothing about disabled resources, storage pools or libvirt's definitions.
 */
#include "daemon/dbus_policy.h"

#include <unistd.h>

#include <qb/qblog.h>

#include "common/child.h"
#include "common/loop.h"

#define SERVICE_FILE "/usr/share/dbus-1/system-services/org.libvirt.service"
#define REFRESH_MS 10000u
#define TIMEOUT_MS 60000u

static void refresh(void *data);

static void on_refreshed(const struct kmr_child_result *result, void *user)
{
    struct kmr_daemon *daemon = user;
    bool failed = result->end != KMR_CHILD_EXITED || result->code != 0;

    if (failed && !daemon->dbus_policy_failed) {
        qb_log(LOG_WARNING,
               "cannot update the D-Bus policy, so cockpit-machines may be "
               "able to delete a VM's disks: %s",
               result->end == KMR_CHILD_TIMEOUT ? "timed out" : result->err);
    }
    daemon->dbus_policy_failed = failed;
    kmr_timer_start(&daemon->dbus_policy_timer, REFRESH_MS, refresh, daemon);
}

static void refresh(void *data)
{
    struct kmr_daemon *daemon = data;
    const char *argv[] = { "kemarictl", "guard-dbus", NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = TIMEOUT_MS,
                                   .out_max = KMR_REASON_MAX };

    if (access(SERVICE_FILE, F_OK) != 0 ||
        kmr_child_start(&spec, on_refreshed, daemon, NULL) != 0) {
        kmr_timer_start(&daemon->dbus_policy_timer, REFRESH_MS, refresh,
                        daemon);
    }
}

void kmr_dbus_policy_start(struct kmr_daemon *daemon)
{
    if (!daemon->config.vote_only) {
        refresh(daemon);
    }
}
