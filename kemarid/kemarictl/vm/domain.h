/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_DOMAIN_H
#define KMR_KEMARICTL_VM_DOMAIN_H

/*
 * Names the libvirt domain of a VM's ID (vm_id.h) for people, on any node. For
 * an unusual name, that may need the VM's definition. The results last until
 * the exit.
 */

#include <jansson.h>

/* Returns the domain's name, or else `vm`. */
const char *kmr_ctl_domain_name(const char *vm);

/* Adds "domain" to each of a status's "pairs" whose name is not its ID. */
void kmr_ctl_domain_add_names(json_t *reply);

/* Returns the domain as a shell's word in a printed virsh command. */
const char *kmr_ctl_domain_word(const char *vm);

#endif
