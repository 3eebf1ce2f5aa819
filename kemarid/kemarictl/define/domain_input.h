/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_DOMAIN_INPUT_H
#define KMR_KEMARICTL_DEFINE_DOMAIN_INPUT_H

/*
 * Reads the domain XML that a user gives to `define`.
 *
 * For an installation, virt-install prints two domains. It would run the first
 * until the guest reboots, and the second from then on. A protected guest keeps
 * its QEMU across a reboot, so they are merged: the second one gets the medium,
 * and tries it after the disk, which does not boot until it has a system.
 */

#include "kemarictl/disk/domain.h"
#include "kemarictl/util/error.h"

struct kmr_ctl_domain_input {
    const char *source; /* the file's name, for messages */
    const char *text;   /* the user's own, unless it was merged */
    struct kmr_ctl_domain *domain;
    bool installs; /* The guest has yet to be installed. */
};

/*
 * Reads `path` once, so it may be a pipe, or "-" for the standard input. If the
 * caller `boots` the VM, virt-install's first domain alone also counts as an
 * installation. `input` must be zeroed, and gets scratch values.
 */
kmr_err kmr_ctl_domain_input_read(const char *path, bool boots,
                                  struct kmr_ctl_domain_input *input);

#endif
