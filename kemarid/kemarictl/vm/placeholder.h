/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_PLACEHOLDER_H
#define KMR_KEMARICTL_VM_PLACEHOLDER_H

/*
 * While a VM's resource is replaced, a Dummy resource on the guest's node has
 * its constraints. So Pacemaker does not stop the resources that depend on it.
 */

#include <stdbool.h>

#include "kemarictl/util/error.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cluster.h"

/* These formats take the VM's name. The second yields an XPath. */
#define KMR_CTL_PLACEHOLDER_ID "kemari-placeholder-%s"
#define KMR_CTL_PLACEHOLDER_NODE \
    "//expression[@id='" KMR_CTL_PLACEHOLDER_ID "-pin-node']/@value"

/* Adds the placeholder on `node`. It is started if the guest is `running`. */
void kmr_ctl_placeholder_add(xmlNode *config, const char *vm, const char *node,
                             bool running);

/* Also commits `config`, and waits for that start. */
kmr_err kmr_ctl_placeholder_start(struct kmr_ctl_cluster *cluster,
                                  xmlNode *config, const char *vm,
                                  const char *node, bool running);

/* Gives its constraints to the resource `heir`, and deletes it in `config`. */
void kmr_ctl_placeholder_end(xmlNode *config, const char *vm, const char *heir);

#endif
