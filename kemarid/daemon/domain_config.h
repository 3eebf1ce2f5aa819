/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_DOMAIN_CONFIG_H
#define KMR_DAEMON_DOMAIN_CONFIG_H

/*
 * This module reads the operator's domain XML, from the VM's definition or the
 * resource's `config` parameter, and derives the XML of each QEMU instance.
 * Every `ret_error` and `ret_reason` buffer has KMR_REASON_MAX bytes.
 */

#include <stdint.h>

#include "common/child.h"
#include "core/wire.h"
#include "daemon/vm.h"

/*
 * Starts reading the XML of `vm` from the file `path`. If that file is a cache,
 * which may be outdated, the CIB is read instead. See kmr_child_start() for the
 * other arguments. Returns 0, -EINVAL if the path is relative or too long, or
 * another -errno.
 */
int kmr_domain_config_read(const char *vm, const char *path,
                           uint32_t timeout_ms, kmr_child_cb cb, void *user,
                           struct kmr_child **ret_child);

/*
 * Checks that the `result` of kmr_domain_config_read() defines the domain named
 * `vm`. Returns 0, or an OCF exit code with a message in `ret_reason`.
 */
int kmr_domain_config_check(const char *vm, const char *path,
                            const struct kmr_child_result *result,
                            char *ret_reason);

/*
 * Keeps the XML from an invitation, the primary's request to start a standby,
 * unless the VM already has a QEMU here.
 */
void kmr_domain_config_on_invite(struct kmr_vm *vm, const struct kmr_msg *msg);

/*
 * Returns the allocated sizes of the primary's disks as ",vda=BYTES,vdb=BYTES",
 * or NULL if no standby is starting. Free the result with g_free().
 */
char *kmr_domain_config_allocations(const struct kmr_vm *vm);

/*
 * Builds the XML for the QEMU that is starting. `config` is the operator's XML,
 * or NULL for a standby with shared disks. Returns 0 and a text that the caller
 * frees, or -errno and a message in `ret_error`.
 */
int kmr_domain_config_derive(struct kmr_vm *vm,
                             const struct kmr_child_result *config,
                             char **ret_text, char *ret_error);

/* Frees the XML from the last invitation when kemarid forgets the VM. */
void kmr_domain_config_detach(struct kmr_vm *vm);

#endif
