/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_GUARD_UNIQUE_H
#define KMR_KEMARICTL_GUARD_UNIQUE_H

#include "kemarictl/disk/domain.h"

/*
 * Returns the name, the UUID or the image that `one` needs for itself although
 * `other` uses it, as in "the image PATH", or NULL. That is a scratch value.
 * Images are compared by name.
 */
const char *kmr_ctl_unique_find(const struct kmr_ctl_domain *one,
                                const struct kmr_ctl_domain *other);

#endif
