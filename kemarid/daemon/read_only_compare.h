/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_READ_ONLY_COMPARE_H
#define KMR_DAEMON_READ_ONLY_COMPARE_H

/*
 * Compares a node's read-only images with those of the guest. A list of images
 * is a JSON object with the paths as keys. It lacks an image that has not been
 * examined yet. Each value can have these members:
 *
 *   stamp   hexadecimal; on two nodes, it is equal only for a shared file
 *   digest  of the whole content, once that is known
 *   error   why there will be no digest
 *   base    true for the backing image of a writable disk
 *   device  true for a block device
 *
 * A "reference" has the "images" that the guest uses or has last used, and the
 * "node" and the "instance" of that QEMU.
 */

#include <jansson.h>

#include "core/ownership_record.h"
#include "core/read_only.h"

struct kmr_read_only_verdict {
    enum kmr_read_only state;  /* never SLOW */
    char text[KMR_REASON_MAX]; /* names the image, unless it is EQUAL */
};

/* Decides whether `node`, with these `images`, may have a standby. */
struct kmr_read_only_verdict kmr_read_only_compare_for_standby(
    const json_t *reference, const char *node, const json_t *images);

/*
 * Decides whether `node` may boot the guest. `nodes` maps each online node to
 * its images, and includes that one.
 */
struct kmr_read_only_verdict kmr_read_only_compare_for_boot(
    const json_t *reference, const char *node, json_t *nodes);

#endif
