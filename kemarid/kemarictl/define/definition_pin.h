/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_DEFINITION_PIN_H
#define KMR_KEMARICTL_DEFINE_DEFINITION_PIN_H

/*
 * Kemari's domains are transient, so libvirt would choose again at each boot
 * what a domain XML leaves open. This module makes those choices once, as
 * `virsh define` does.
 */

#include "kemarictl/util/error.h"
#include "kemarictl/vm/definition.h"

/*
 * Adds a missing UUID, MAC address or TPM state image to `definition->xml`.
 * They are those of `previous`, which may be NULL. Replaces an alias such as
 * "q35" by the versioned machine type, and firmware='efi' by this node's
 * choice. Sets `definition->domain` to the result.
 */
kmr_err kmr_ctl_definition_pin(struct kmr_ctl_definition *definition,
                               const struct kmr_ctl_definition *previous);

/* Refuses a new definition's domain if its TPM state image has a state. */
kmr_err kmr_ctl_definition_pin_check_tpm(const struct kmr_ctl_domain *domain);

#endif
