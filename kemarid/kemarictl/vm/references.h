/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_REFERENCES_H
#define KMR_KEMARICTL_VM_REFERENCES_H

/*
 * A domain refers to objects of its host, such as a bridge, a network filter or
 * a firmware. A host that lacks one fails only when it has to start a standby.
 * So each host is asked beforehand. Disks, and the files that are copied to the
 * hosts, are left to provision.h.
 */

#include "kemarictl/disk/domain.h"
#include "kemarictl/vm/definition.h"

/*
 * Adds a line to `errors` (obstacles.h) for each reference of `domain` that
 * this node lacks, unless the optional `old` domain has it, too.
 */
void kmr_ctl_references_check_here(const struct kmr_ctl_domain *domain,
                                   const struct kmr_ctl_domain *old,
                                   const char ***errors);

/*
 * Fails if one of `hosts` lacks what `definition` refers to, and the optional
 * `old` one does not. Only prints a warning for an offline host.
 */
kmr_err kmr_ctl_references_check(const char **hosts,
                                 const struct kmr_ctl_definition *definition,
                                 const struct kmr_ctl_definition *old);

#endif
