/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_RELEASE_H
#define KMR_KEMARICTL_ADOPT_RELEASE_H

/* `kemarictl release`, which gives a VM back to plain libvirt. */

#include "kemarictl/vm/transfer.h"


/*
 * Ends a transfer at any stage, with the VM in plain libvirt and unknown to
 * Pacemaker. It fails while kemarid runs the guest. Prints its progress, and
 * returns 0, or -errno and a message to g_free(). It may be repeated.
 */
int kmr_ctl_release_finish(struct kmr_ctl_transfer *transfer, char **ret_error);

#endif
