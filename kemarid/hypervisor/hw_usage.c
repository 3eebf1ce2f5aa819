/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds out whether a QEMU uses a block device or a network interface. */
#include "hypervisor/hw_usage.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/file.h"

#define DEPTH_MAX 8 /* levels of stacked devices */

/* Returns true if `device` is `wanted`, or is stacked on it. Both have the form
 * "MAJOR:MINOR". */
static bool block_depends_on(const char *device, const char *wanted,
                             const char *sys, unsigned depth)
{
    g_autofree char *directory = g_strconcat(sys, "/dev/block/", device, NULL);
    g_auto(GStrv) parts = kmr_file_list("%s/slaves", directory);
    char below[32];

    if (strcmp(device, wanted) == 0) {
        return true;
    }
    if (depth == DEPTH_MAX) {
        return false;
    }
    /* In sysfs, a partition is a subdirectory of its disk. */
    if (kmr_file_read(below, sizeof(below), "%s/partition", directory) >= 0) {
        return kmr_file_line(below, sizeof(below), "%s/../dev", directory) &&
               block_depends_on(below, wanted, sys, depth + 1);
    }
    for (char **part = parts; *part; part++) {
        if (kmr_file_line(below, sizeof(below), "%s/slaves/%s/dev", directory,
                          *part) &&
            block_depends_on(below, wanted, sys, depth + 1)) {
            return true;
        }
    }
    return false;
}

bool kmr_hw_usage_has_block(pid_t pid, unsigned major, unsigned minor,
                            const char *sys)
{
    g_autofree char *wanted = g_strdup_printf("%u:%u", major, minor);
    g_auto(GStrv) fds = kmr_file_list("/proc/%d/fd", (int)pid);

    for (char **fd = fds; *fd; fd++) {
        g_autofree char *path = g_strdup_printf("/proc/%d/fd/%s", pid, *fd);
        g_autofree char *device = NULL;
        struct statx status;

        /* Use cached attributes, because a file server may be unreachable. */
        if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_TYPE, &status)) {
            continue;
        }
        if (S_ISBLK(status.stx_mode)) {
            device = g_strdup_printf("%u:%u", status.stx_rdev_major,
                                     status.stx_rdev_minor);
        } else if (S_ISREG(status.stx_mode)) {
            device = g_strdup_printf("%u:%u", status.stx_dev_major,
                                     status.stx_dev_minor);
        }
        if (device && block_depends_on(device, wanted, sys ? sys : "/sys", 0)) {
            return true;
        }
    }
    return false;
}

/* Returns true if the interface `upper` is `name`, or is a bridge, bond or VLAN
 * on top of it. */
static bool link_depends_on(const char *upper, const char *name,
                            const char *sys, unsigned depth)
{
    g_auto(GStrv) files = kmr_file_list("%s/class/net/%s", sys, upper);

    for (char **file = files; *file && depth < DEPTH_MAX; file++) {
        if (g_str_has_prefix(*file, "lower_") &&
            link_depends_on(*file + strlen("lower_"), name, sys, depth + 1)) {
            return true;
        }
    }
    return strcmp(upper, name) == 0;
}

static bool tap_uses(const char *tap, const char *name, const char *sys)
{
    g_autofree char *path = g_strdup_printf("%s/class/net/%s/master", sys, tap);
    g_autofree char *master = g_file_read_link(path, NULL);

    return strcmp(tap, name) == 0 ||
           (master && link_depends_on(basename(master), name, sys, 0));
}

bool kmr_hw_usage_has_link(pid_t pid, const char *name, const char *sys)
{
    g_auto(GStrv) fds = kmr_file_list("/proc/%d/fdinfo", (int)pid);
    char text[1024], tap[64];

    for (char **fd = fds; *fd; fd++) {
        const char *line;

        kmr_file_read(text, sizeof(text), "/proc/%d/fdinfo/%s", (int)pid, *fd);
        /* The fdinfo of a TAP descriptor names its interface after "iff:". */
        line = strstr(text, "\niff:");
        if (line && sscanf(line, " iff: %63s", tap) == 1 &&
            tap_uses(tap, name, sys ? sys : "/sys")) {
            return true;
        }
    }
    return false;
}
