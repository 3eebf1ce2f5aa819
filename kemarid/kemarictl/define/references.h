/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_REFERENCES_H
#define KMR_KEMARICTL_DEFINE_REFERENCES_H

/*
 * A domain refers to objects of its host, such as a bridge, a network filter or
 * a firmware. A host that lacks one fails only when it has to start a standby.
 * So each host is asked beforehand. Disks, and the files that are copied to the
 * hosts, are left to provision.h.
 */

#include <jansson.h>
#include <libxml/tree.h>

#include "kemarictl/util/error.h"
#include "kemarictl/vm/definition.h"

/*
 * Appends a text to `errors` for each reference of the <domain> `root` that
 * this node lacks, unless the optional <domain> `old` has it, too.
 */
void kmr_ctl_references_check_here(const xmlNode *root, const xmlNode *old,
                                   json_t *errors);

/* Runs the task "references", whose result is such an array. */
json_t *kmr_ctl_references_node(const char *node, const json_t *request);

/*
 * Fails if an online host lacks what `definition` refers to, and the optional
 * `old` one does not. Prints a warning for an offline host. Follows error.h.
 */
kmr_err kmr_ctl_references_check(const struct kmr_ctl_definition *definition,
                                 const struct kmr_ctl_definition *old);

#endif
