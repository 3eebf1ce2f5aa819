/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_STORAGE_REMOVAL_H
#define KMR_KEMARICTL_DEFINE_STORAGE_REMOVAL_H

/*
 * One node's part of `kemarictl undefine --remove-all-storage`.
 *
 * The request for a survey has "vm", and "hosts" as from nodes.h. The result
 * has "files", which maps each path to be deleted to whether it exists now, and
 * "kept", whose keys are lines about the disks that stay.
 *
 * The request for the deletion has "surveys", those results by node.
 *
 * The keys of "errors" in either result are the obstacles.
 */

#include <jansson.h>

json_t *kmr_ctl_storage_removal_node(const char *node, const json_t *request);

#endif
