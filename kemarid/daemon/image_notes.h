/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_IMAGE_NOTES_H
#define KMR_DAEMON_IMAGE_NOTES_H

/*
 * What only one node knows about a VM's images, such as their paths and their
 * identifiers, but the status of each node shows. These notes travel with the
 * survey (host_survey.h), and no decision of the core depends on them.
 */

#include <jansson.h>

#include "daemon/vm.h"

/* Returns a new object that has this node's notes by VM. */
json_t *kmr_image_notes_collect(const struct kmr_daemon *daemon);

#endif
