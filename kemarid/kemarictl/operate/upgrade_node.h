/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_UPGRADE_NODE_H
#define KMR_KEMARICTL_OPERATE_UPGRADE_NODE_H

/*
 * Each node's part of `kemarictl upgrade`. This task (node_task.c) returns a
 * new object, which has the member "error" after a failure.
 */

#include <jansson.h>

/*
 * Runs the node's emulator of the request's "release", or its newest one for
 * "". The result has its "version", such as "10.2.1", and whether its engine
 * has "shadows". It is empty if the node has no emulator. kemarid also
 * broadcasts a fresh status.
 *
 * A request with a "digest" only asks whether that build is "running" here.
 */
json_t *kmr_ctl_upgrade_node_probe(const char *node, const json_t *request);

#endif
