/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_IMAGE_USERS_H
#define KMR_KEMARICTL_DEFINE_IMAGE_USERS_H

/* Finds out who on this node would miss an image that is deleted. */

#include <jansson.h>
#include <libxml/tree.h>

#include "hypervisor/domxml.h"

/*
 * Returns a scratch list with a line for each use of the keys of `files` by a
 * process, a backup, an overlay, a libvirt domain, or another VM than `dom`. A
 * search that fails gets a line, too. Files are compared by identity, and not
 * by name. The call blocks, and is only for a process that changes nothing.
 */
const char **kmr_ctl_image_users_find(const xmlNode *config,
                                      const struct kmr_domxml *dom,
                                      json_t *files);

#endif
