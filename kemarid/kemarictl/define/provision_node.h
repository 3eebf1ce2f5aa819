/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_PROVISION_NODE_H
#define KMR_KEMARICTL_DEFINE_PROVISION_NODE_H

/* One node's part of kmr_ctl_provision(). */

#include "kemarictl/guard/plan.h"
#include "kemarictl/vm/task.h"

/* The size of a disk that grows, or that is new and replicated. */
#define KMR_CTL_DISK_SIZE(X, OPTIONAL)                                 \
    X(bytes, INT)                                                      \
    X(room, INT)          /* the free bytes that it needs */           \
    OPTIONAL(group, TEXT) /* Only a logical volume has these names. */ \
    OPTIONAL(name, TEXT)                                               \
    OPTIONAL(pool, TEXT)
KMR_INFO_TYPE(disk_size, KMR_CTL_DISK_SIZE);

#define KMR_CTL_PROVISION_REQUEST(X, OPTIONAL)                              \
    X(xml, TEXT)                                                            \
    X(source_, TEXT)      /* the node that has the data */                  \
    X(hosts, KEYS)        /* Release 0.3 also asks the other nodes. */      \
    X(sizes, JSON)        /* This maps a disk's target to its size. */      \
    X(replicated, BOOL)   /* Each node has its own images. */               \
    X(new, BOOL)          /* The cluster does not manage the VM yet. */     \
    X(grow, BOOL)         /* The disks in `sizes` exist, and will grow. */  \
    X(apply, BOOL)        /* Create the missing images. */                  \
    X(copies, BOOL)       /* The command copies missing read-only files. */ \
    X(keep_data, BOOL)    /* An image may have data. */                     \
    X(defines, BOOL)      /* No running guest says which data is newest. */ \
    X(adopts, BOOL)       /* The source's image will replace the others. */ \
    X(only_missing, BOOL) /* An existing image is accepted as it is. */
#define KMR_CTL_PROVISION_REPLY(X, OPTIONAL) \
    X(errors, TEXTS)  /* See obstacles.h. */ \
    X(actions, TEXTS) /* lines to print */   \
    X(missing, KEYS)  /* the files to be copied */
KMR_CTL_TASK_DECLARE(provision, KMR_CTL_PROVISION_REQUEST,
                     KMR_CTL_PROVISION_REPLY);

/* Adds a line about `node` to `plan`, or prints it for NULL. */
void kmr_ctl_provision_say(struct kmr_ctl_plan *plan, const char *node,
                           const char *text);

/*
 * Creates the images in `sizes` on the local `node`, as on any other
 * host. With a `plan`, it only checks, and notes them there.
 */
kmr_err kmr_ctl_provision_here(const char *node, const char *xml, json_t *sizes,
                               struct kmr_ctl_plan *plan);

#endif
