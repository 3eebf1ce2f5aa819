/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_PROVISION_H
#define KMR_KEMARICTL_DEFINE_PROVISION_H

/*
 * Checks that every host can run a new or changed VM, and creates the empty
 * images that its replicas need. It also copies the read-only files that a host
 * lacks. No existing image is ever written.
 */

#include <stdint.h>

#include <jansson.h>

#include "kemarictl/guard/plan.h"

struct kmr_ctl_provision {
    const char *xml;    /* the domain as it will be */
    const char **hosts; /* from nodes.h */
    const char *source; /* the node that has the data */
    bool replicated;    /* false for shared storage */
    /*
     * This is the target of the disk that is added or grown, such as "vdb". It
     * is "" for a change of another kind, and NULL if the whole VM is new.
     */
    const char *disk;
    uint64_t grow_bytes; /* the size to which `disk` will grow, or 0 */
    uint64_t old_bytes;  /* its size before that */
    bool keep_data;      /* An image with data is no error. */
    bool defines;        /* A host may have a newer replica than `source`. */
    bool adopts;         /* Likewise, but `source` has a libvirt domain. */
    bool only_missing;   /* Existing images are skipped. */
    bool only_online;    /* Offline hosts are skipped. */
    json_t *sizes;       /* of the new images; NULL to measure this node's */
    bool apply;          /* Create the missing images. */
    struct kmr_ctl_plan *plan; /* Without `apply`, this gets the lines. */
};

/*
 * Checks all hosts, and prints the images that are or would be created. Call it
 * first without `apply`, and for a new disk only on `source`. It may be
 * repeated. The error (error.h) has a line for each obstacle, with its node.
 */
kmr_err kmr_ctl_provision(const struct kmr_ctl_provision *provision);

/*
 * Sets `sizes` to a scratch value with those of the images on `source`, from
 * any node.
 */
kmr_err kmr_ctl_provision_ask_sizes(struct kmr_ctl_provision *provision);

/* Adds a disk to `sizes`. Its data takes `room` bytes on a file system. */
void kmr_ctl_provision_add_size(json_t *sizes, const char *target,
                                uint64_t bytes, uint64_t room);

/* Adds the sizes of this node's images of the domain `xml` to `sizes`. */
kmr_err kmr_ctl_provision_measure(const char *xml, json_t *sizes);

#endif
