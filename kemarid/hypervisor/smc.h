/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_SMC_H
#define KMR_HYPERVISOR_SMC_H

/*
 * SMC-R (RFC 7609) carries a stream socket over RDMA. If the two hosts cannot
 * agree on it, the socket uses TCP, and only the kernel knows that.
 */

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "core/transport.h"

/*
 * Returns the "tcp:" migration URI `uri` with the option for `transport`. Each
 * node adds that itself, because it has checked only its own kernel. Free the
 * result with g_free().
 */
char *kmr_smc_uri(const char *uri, enum kmr_transport transport);

/*
 * Tests whether this kernel is fit for SMC, which makes it load its modules.
 * Returns 0, or -EPROTONOSUPPORT with a message for the user in `ret_error`.
 */
int kmr_smc_check_kernel(char *ret_error, size_t size);

/*
 * Returns the transport of the QEMU `pid`: TCP if it has no SMC socket, or if
 * any has fallen back. It is unknown while no SMC socket is connected.
 */
struct kmr_transport_status kmr_smc_transport(pid_t pid);

/* Explains the reason code of a fallback, as a static string. */
const char *kmr_smc_fallback_text(uint32_t code);

#endif
