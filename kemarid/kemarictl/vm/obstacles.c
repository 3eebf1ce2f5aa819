/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Collects the lines of a refusal; see obstacles.h. */
#include "kemarictl/vm/obstacles.h"

#include "kemarictl/vm/task.h"

void kmr_ctl_obstacles_add(const char ***lines, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    g_autofree char *text = g_strdup_vprintf(format, args);
    va_end(args);

    const char *line = kmr_ctl_keep(g_utf8_make_valid(text, -1), g_free);

    if (!kmr_info_contains(*lines, line)) {
        KMR_CTL_APPEND(*lines, line);
    }
}

void kmr_ctl_obstacles_collect(const char ***lines, const char *node,
                               const char *error, const char **found)
{
    if (*error) {
        kmr_ctl_obstacles_add(lines, "%s", kmr_ctl_task_blame(node, error));
    }
    KMR_INFO_EACH(line, found) {
        kmr_ctl_obstacles_add(lines, "%s: %s", node, line);
    }
}

kmr_err kmr_ctl_obstacles_refuse(const char **lines, int err, const char *title)
{
    if (!lines) {
        return 0;
    }

    g_autofree char *text = g_strjoinv("\n", (char **)lines);

    return kmr_ctl_fail(err, "%s:\n%s", title, text);
}
