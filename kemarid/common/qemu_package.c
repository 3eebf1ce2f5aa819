/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds the packaged emulators by their file names. See qemu_package.h. */
#include "common/qemu_package.h"

#include <glob.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#define PREFIX KMR_EMULATOR "-"

static void add(struct kmr_releases *releases, uint16_t release)
{
    if (releases->count < KMR_RELEASES_MAX &&
        kmr_release_at_least(releases, release) != release) {
        releases->list[releases->count++] = release;
    }
}

void kmr_qemu_package_list(struct kmr_releases *ret_releases)
{
    glob_t found = { 0 };

    *ret_releases = (struct kmr_releases){ .known = true };
    glob(PREFIX "*", 0, NULL, &found);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        const char *rest = "";
        uint16_t release =
            kmr_release_parse(found.gl_pathv[i] + strlen(PREFIX), &rest);

        /* A previous build and dpkg's temporary files have a suffix. */
        if (release != 0 && !*rest) {
            add(ret_releases, release);
        }
    }
    globfree(&found);
}

const char *kmr_qemu_package_path(uint16_t release, bool previous)
{
    g_autofree char *current =
        g_strdup_printf(PREFIX KMR_RELEASE_FORMAT, KMR_RELEASE_ARGS(release));
    g_autofree char *replaced = g_strconcat(current, ".previous", NULL);

    if (previous && access(replaced, F_OK) == 0) {
        return g_intern_string(replaced);
    }
    return access(current, F_OK) == 0 ? g_intern_string(current) : "";
}

uint16_t kmr_qemu_package_release(const char *path)
{
    return path && g_str_has_prefix(path, PREFIX)
               ? kmr_release_parse(path + strlen(PREFIX), NULL)
               : 0;
}
