/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_DOMAIN_PREPARE_H
#define KMR_DAEMON_DOMAIN_PREPARE_H

/*
 * This module does the asynchronous work that precedes the start of a domain.
 */

#include "daemon/vm.h"

/*
 * On success `error` is NULL and `xml` is the domain to create. Both strings
 * are valid only during the call.
 */
typedef void (*kmr_domain_prepare_cb)(struct kmr_vm *vm, const char *xml,
                                      const char *error);

/* These create and destroy `vm->prepare`; see struct kmr_vm. */
void kmr_domain_prepare_attach(struct kmr_vm *vm);
void kmr_domain_prepare_detach(struct kmr_vm *vm);

/*
 * Prepares the domain for the QEMU that `vm->lifecycle` is starting. `cb` is
 * called once; after an early error, before this function returns.
 */
void kmr_domain_prepare_start(struct kmr_vm *vm, kmr_domain_prepare_cb cb);

/*
 * Returns true if the prepared domain continues a guest that `kemarictl adopt`
 * has saved (hypervisor/saved_state.h), and does not boot.
 */
bool kmr_domain_prepare_restores(const struct kmr_vm *vm);

/* Cancels the preparation, if one is running. There is no callback. */
void kmr_domain_prepare_cancel(struct kmr_vm *vm);

#endif
