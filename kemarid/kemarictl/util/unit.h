/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_UNIT_H
#define KMR_KEMARICTL_UTIL_UNIT_H

#include <unistd.h>

#include <glib.h>

/*
 * kemarid's unit forbids its children to write to devices, /etc and /home, and
 * gives them its CPU weight. Below a unit, this begins a command line so that
 * the rest runs as a transient service.
 */
static inline void kmr_ctl_unit_leave(GStrvBuilder *argv)
{
    if (g_getenv("INVOCATION_ID") && access("/run/systemd/system", F_OK) == 0) {
        g_strv_builder_add_many(argv, "systemd-run", "--quiet", "--pipe",
                                "--wait", "--collect", "--", NULL);
    }
}

#endif
