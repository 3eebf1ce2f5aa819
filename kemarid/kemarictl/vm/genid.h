/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_GENID_H
#define KMR_KEMARICTL_VM_GENID_H

/*
 * A new VM generation ID tells a guest that its disks have gone back in time.
 * Without that, a domain controller would reuse its sequence numbers. libvirt
 * fills in an empty <genid/> at each boot, so only a fixed one needs a change.
 */

#include "kemarictl/vm/definition.h"

/* Replaces the domain's fixed ID, and returns false if it has none. */
bool kmr_ctl_genid_replace(struct kmr_ctl_domain *domain);

/*
 * Does so for the stored definition of `vm`, in a copy of the configuration.
 * Commit this before the guest can boot. It needs the effect CONFIGURE.
 */
kmr_err kmr_ctl_genid_renew(xmlNode *config, const char *vm);

/*
 * Returns the preview's line about that as a scratch value, or NULL. It warns
 * if the ID is in a file, which stays as it is. `definition` may be NULL.
 */
const char *kmr_ctl_genid_describe(const struct kmr_ctl_definition *definition);

#endif
