/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_QEMU_PACKAGE_H
#define KMR_COMMON_QEMU_PACKAGE_H

/*
 * Finds the emulators that the packages kemari-qemu-RELEASE have installed.
 * Their paths begin with KMR_EMULATOR:
 *
 *   qemu-system-x86_64-10.2           the current build of a release
 *   qemu-system-x86_64-10.2.previous  the build that its last upgrade replaced
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/release.h"

/* Lists the installed releases. */
void kmr_qemu_package_list(struct kmr_releases *ret_releases);

/*
 * Returns the path of a release from that list. With `previous`, the previous
 * build is preferred. The string is never freed, and is "" if there is none.
 */
const char *kmr_qemu_package_path(uint16_t release, bool previous);

/* Returns the release in such a path, or 0. `path` may be NULL. */
uint16_t kmr_qemu_package_release(const char *path);

#endif
