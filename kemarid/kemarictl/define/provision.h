/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_PROVISION_H
#define KMR_KEMARICTL_DEFINE_PROVISION_H

/*
 * Checks that every host can run a new or changed VM, and creates the empty
 * images that its replicas need. No existing image is ever written.
 */

#include <stdbool.h>
#include <stdint.h>

struct kmr_ctl_provision {
    const char *xml; /* the domain as it will be */
    bool replicated; /* false for shared storage */
    /*
     * This is the target of the disk that is added or grown, such as "vdb". It
     * is "" for a change of another kind, and NULL if the whole VM is new.
     */
    const char *disk;
    uint64_t grow_bytes; /* the size to which `disk` will grow, or 0 */
    bool apply;          /* Create the missing images. */
};

/*
 * Checks all hosts, and prints the images that are or would be created. Call it
 * on the node that has the data, first without `apply`. It may be repeated.
 * Prints each obstacle with its node, and returns false if there is one.
 */
bool kmr_ctl_provision(const struct kmr_ctl_provision *provision);

#endif
