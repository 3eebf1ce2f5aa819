/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_PROVISION_NODE_H
#define KMR_KEMARICTL_DEFINE_PROVISION_NODE_H

/*
 * One node's part of kmr_ctl_provision(). Its request has these members:
 *
 *   xml         the domain
 *   source      the node that has the data
 *   hosts       an object whose keys are the nodes that take part
 *   sizes       for a disk that grows, or is new and replicated, by its target:
 *               its size in `bytes`, and the free bytes that it needs in `room`
 *               (provision_lvm.h adds a logical volume's names)
 *   replicated  whether each node has its own images
 *   new         whether the cluster does not manage the VM yet
 *   grow        whether the disks in `sizes` exist, and will grow
 *   apply       whether to create the missing images
 *   copies      whether the command copies missing read-only files
 *   keep_data   whether an image may have data
 *   only_missing  whether an existing image is accepted as it is
 */

#include <jansson.h>

/*
 * Runs the task. The new result has two arrays of texts: errors and actions.
 * The keys of its object "missing" are the files to be copied.
 */
json_t *kmr_ctl_provision_node(const char *node, const json_t *request);

#endif
