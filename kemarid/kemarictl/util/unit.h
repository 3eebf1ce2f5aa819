/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_UNIT_H
#define KMR_KEMARICTL_UTIL_UNIT_H

#include <unistd.h>

#include <glib.h>

/*
 * kemarid's unit forbids its children to write to devices, /etc and /home, and
 * gives them its CPU weight. This returns the command line `argv`, which below
 * a unit runs as a transient service. Free it with g_strfreev().
 */
static inline GStrv kmr_ctl_unit_leave(GStrvBuilder *argv)
{
    g_autoptr(GStrvBuilder) outside = g_strv_builder_new();
    g_auto(GStrv) words = g_strv_builder_end(argv);

    if (!g_getenv("INVOCATION_ID") ||
        access("/run/systemd/system", F_OK) != 0) {
        return g_steal_pointer(&words);
    }
    g_strv_builder_add_many(outside, "systemd-run", "--quiet", "--pipe",
                            "--wait", "--collect", "--", NULL);
    for (char **word = words; *word; word++) {
        g_autoptr(GString) literal = g_string_new(*word);

        /* systemd would expand a variable, also in a label. */
        g_string_replace(literal, "$", "$$", 0);
        g_strv_builder_add(outside, literal->str);
    }
    return g_strv_builder_end(outside);
}

#endif
