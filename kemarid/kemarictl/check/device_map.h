/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_DEVICE_MAP_H
#define KMR_KEMARICTL_CHECK_DEVICE_MAP_H

/*
 * Which of QEMU's devices an element of a domain leads to, as far as the XML
 * says so: libvirt has the last word, and kemarid looks at the machine itself
 * before it is protected.
 */

#include <stdbool.h>

#include "hypervisor/xmltree.h"

#define KMR_DEVICE_MAP_MAX 64
#define KMR_DEVICE_MAP_INSTEAD_MAX 128

struct kmr_device_map {
    const char *attr;               /* the attribute that names the model */
    char value[KMR_DEVICE_MAP_MAX]; /* "": it is absent */
    /* QEMU's type; "" no device of its own, or one that every board has */
    char type[KMR_DEVICE_MAP_MAX];
    /* What to write if that type is refused; "": nothing fits in its place */
    char instead[KMR_DEVICE_MAP_INSTEAD_MAX];
};

/* false: nothing is known of such an element. An unknown model of a known
 * element is told as a type that no table has. */
bool kmr_device_map_find(const xmlNode *node,
                         struct kmr_device_map *ret_device);

/* Of a disk: `bus` as in <target bus=>, `device` as in <disk device=>, "" is
 * a disk. Never NULL. */
const char *kmr_device_map_disk(const char *bus, const char *device);

#endif
