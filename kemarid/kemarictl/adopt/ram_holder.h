/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_RAM_HOLDER_H
#define KMR_KEMARICTL_ADOPT_RAM_HOLDER_H

/*
 * Between two QEMUs, a guest's RAM is a file that a process of its own holds
 * open. So the RAM survives the death of kemarictl, kemarid or the new QEMU.
 * The holder sends the file to each client of its socket that knows a secret.
 */

#include "common/proc.h"

struct kmr_ctl_ram_holder {
    const char *path;   /* of the Unix socket; at most 107 bytes */
    const char *secret; /* at most 63 bytes */
};

/*
 * Starts a holder of `ram_fd`, which exits when the file `state` is gone. It
 * first terminates `qemu`, so that no guest can outdate RAM that is on offer.
 * Returns 0, or -errno if `qemu` is left alone.
 */
int kmr_ctl_ram_holder_start(const struct kmr_ctl_ram_holder *holder,
                             int ram_fd, const char *state,
                             const struct kmr_proc *qemu);

/* Returns a descriptor of the RAM, which the caller closes, or -errno. */
int kmr_ctl_ram_holder_fetch(const struct kmr_ctl_ram_holder *holder);

#endif
