/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_LIBVIRT_H
#define KMR_KEMARICTL_CHECK_LIBVIRT_H

/* The part of the domain checker that has libvirt validate the domain. */

#include "hypervisor/domxml.h"
#include "kemarictl/check/context.h"

/*
 * Has libvirt generate the QEMU command line for the domain and `emulator`.
 * Reports libvirt's error, or the unsupported devices on the command line that
 * are not reported yet. Must be called last. Each call here blocks for up to
 * 20 s.
 */
void kmr_check_libvirt(struct kmr_check *check, const char *emulator);

/* Returns the local path of a storage volume as a scratch value, or NULL. */
const char *kmr_check_libvirt_volume_path(const struct kmr_check *check,
                                          const char *pool, const char *volume);

/* Returns the XML of a libvirt network, to xmlFreeDoc(), or NULL. */
xmlDoc *kmr_check_libvirt_network(const struct kmr_check *check,
                                  const char *name);

/*
 * Returns the path of the raw UEFI image that the libvirt at `uri` selects for
 * `dom`, to g_free(), or NULL. `ret_secure` tells whether it requires SMM.
 */
char *kmr_check_libvirt_loader(const struct kmr_domxml *dom,
                               const char *emulator, const char *uri,
                               bool *ret_secure);

#endif
