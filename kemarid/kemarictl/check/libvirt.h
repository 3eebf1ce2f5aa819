/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_LIBVIRT_H
#define KMR_KEMARICTL_CHECK_LIBVIRT_H

/* The part of the domain checker that has libvirt validate the domain. */

#include "hypervisor/domxml.h"
#include "kemarictl/check/context.h"

/*
 * Has the libvirt at `uri` generate the QEMU command line for `dom` and
 * `emulator`. Reports libvirt's error, or the unsupported devices on the
 * command line that are not reported yet. Must be called last, and blocks for
 * up to 20 s.
 */
void kmr_check_libvirt(struct kmr_check *check, const struct kmr_domxml *dom,
                       const char *emulator, const char *uri);

#endif
