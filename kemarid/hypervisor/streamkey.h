/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_STREAMKEY_H
#define KMR_HYPERVISOR_STREAMKEY_H

/*
 * The key of one stream between two QEMUs, where QEMU reads it (tls-creds-psk):
 * a file keys.psk in the folder that libvirt made for this domain alone. Its
 * QEMU may read it, also by its AppArmor profile; no other one may. libvirt
 * removes the folder with the domain.
 */

#include <stddef.h>
#include <stdint.h>

#define KMR_STREAMKEY_BYTES 32u

/*
 * Writes the key, and in `ret_dir` the folder. libvirt's own record of a
 * running domain, RUNDIR/NAME.xml, names it (`rundir` NULL: /run/libvirt/qemu).
 * 0, -ENOENT (no such domain), -EBADMSG (a record without the folder), or
 * another -errno.
 */
int kmr_streamkey_write(const char *rundir, const char *domain,
                        const uint8_t *key, char *ret_dir, size_t size);

#endif
