/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_STREAMKEY_H
#define KMR_HYPERVISOR_STREAMKEY_H

/*
 * Passes a replication stream's TLS pre-shared key to QEMU (tls-creds-psk).
 *
 * The key is written to keys.psk in libvirt's private directory for the domain.
 * AppArmor lets this QEMU read that directory, and no other QEMU. libvirt
 * removes the directory when the domain stops.
 *
 * The stream is the connection that carries a VM's checkpoints from the primary
 * QEMU to the standby. Both nodes derive the same key (cluster/hmac.h).
 */

#include <stddef.h>
#include <stdint.h>

#define KMR_STREAMKEY_BYTES 32u

/*
 * Finds the key's directory in libvirt's status file RUNDIR/NAME.xml; a NULL
 * `rundir` means /run/libvirt/qemu. Returns 0, -ENOENT if the domain is not
 * running, -EBADMSG if the status file names no directory, or another -errno.
 */
int kmr_streamkey_find_dir(const char *rundir, const char *vm, char *ret_dir,
                           size_t size);

/* Writes the key there, which may block. Returns 0 or -errno. */
int kmr_streamkey_write(const char *directory,
                        const uint8_t key[KMR_STREAMKEY_BYTES]);

#endif
