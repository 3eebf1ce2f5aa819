/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_HOST_MEMORY_H
#define KMR_KEMARICTL_DEFINE_HOST_MEMORY_H

#include "kemarictl/util/error.h"
#include "kemarictl/vm/vm.h"

/*
 * Refuses a `new` definition that gives the loaded `vm` more memory, if too few
 * hosts could then run its primary and any standby. A host that has not
 * reported its size counts as large enough. It blocks, and follows error.h.
 */
kmr_err kmr_ctl_host_memory_check(const struct kmr_ctl_vm *vm,
                                  const struct kmr_ctl_definition *new);

/*
 * Refuses a `new` definition whose guest would have so little memory that it is
 * probably a wrong unit, unless the optional `old` one has no more.
 */
kmr_err kmr_ctl_host_memory_check_typo(const struct kmr_ctl_definition *old,
                                       const struct kmr_ctl_definition *new);

#endif
