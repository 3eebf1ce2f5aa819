/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_RELEASE_H
#define KMR_CORE_RELEASE_H

/*
 * A node may have several releases of QEMU, such as 10.0 and 10.2. A guest can
 * move to a newer release, but never back. These functions choose among the
 * releases so that each guest can still get a standby.
 *
 * A release is a number that sorts by age, and 0 means none or unknown.
 */

#include <stdbool.h>
#include <stdint.h>

#define KMR_RELEASE(major, minor) ((uint16_t)((major) << 8 | (minor)))
#define KMR_RELEASES_MAX 8 /* on one node */

/* These are the format and the arguments that print a release. */
#define KMR_RELEASE_FORMAT "%d.%d"
#define KMR_RELEASE_ARGS(release) (release) / 256, (release) % 256

/* The releases that a node can start. A node that only votes has none. */
struct kmr_releases {
    bool known; /* This is false if kemari.conf names the node's emulator. */
    uint8_t count;
    uint16_t list[KMR_RELEASES_MAX];
};

/* The binary that a QEMU process runs. */
struct kmr_binary {
    uint16_t release;
    uint8_t micro; /* the third number of its version */
    bool replaced; /* Its node would now start another build in its place. */
};

/*
 * Returns the release of a text like "10.2" or "10.2.1", or 0. Unless it is
 * NULL, `*ret_rest` then points behind the second number.
 */
uint16_t kmr_release_parse(const char *text, const char **ret_rest);

/* Returns the oldest of `releases` that is not older than `wanted`, or 0. */
uint16_t kmr_release_at_least(const struct kmr_releases *releases,
                              uint16_t wanted);

/*
 * Returns the newest release that each of `count` nodes has, except for the
 * nodes that have none. Returns 0 if there is no such release, or if the
 * releases of a node are unknown.
 */
uint16_t kmr_release_newest_common(const struct kmr_releases *nodes,
                                   unsigned count);

/*
 * Returns true if the next standby of `primary` should run the build from
 * before its node's last package upgrade. `failures` counts the standbys that
 * have failed in a row.
 */
bool kmr_release_falls_back(const struct kmr_binary *primary,
                            unsigned failures);

#endif
