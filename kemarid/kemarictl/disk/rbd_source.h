/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_RBD_SOURCE_H
#define KMR_KEMARICTL_DISK_RBD_SOURCE_H

#include <libxml/tree.h>

#include "kemarictl/util/error.h"

/*
 * Gets a name with which QEMU's tools open the RBD <disk>, and a descriptor of
 * its key if it has one. Its libvirt secret must not be private. Free the
 * name with g_free().
 */
kmr_err kmr_ctl_rbd_source(const xmlNode *disk, char **ret_name, int *ret_key);

#endif
