/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_DEVICE_MAP_H
#define KMR_KEMARICTL_CHECK_DEVICE_MAP_H

/*
 * Predicts which QEMU device libvirt creates for an element of a domain XML, so
 * that the checker can look it up in the device table and name the line. A
 * wrong prediction is not dangerous: kemarid inspects the running machine
 * before it starts protection.
 */

#include "hypervisor/xmltree.h"

/* The texts are scratch values. */
struct kmr_device_map {
    const char *attr;  /* attribute that selects the model */
    const char *value; /* its value, or "" if absent */
    const char *type;  /* QEMU type, or "" if none is added */
};

/*
 * Maps `node`, a child of <devices>. Returns false if the element is unknown.
 * An unknown model of a known element yields a type that the device table
 * lacks.
 */
bool kmr_device_map_find(const xmlNode *node,
                         struct kmr_device_map *ret_device);

/*
 * Returns the QEMU type for a disk with <target bus=...> and <disk device=...>.
 * `device` is "" for a hard disk. Returns `bus` itself if the bus is unknown.
 */
const char *kmr_device_map_disk(const char *bus, const char *device);

#endif
