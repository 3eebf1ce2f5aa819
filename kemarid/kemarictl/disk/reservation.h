/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_RESERVATION_H
#define KMR_KEMARICTL_DISK_RESERVATION_H

#include <glib.h>

#include "kemarictl/util/error.h"

#define KMR_CTL_RESERVATION_KEY_ADVICE                          \
    "remove its reservation_key from multipath.conf, and run: " \
    "multipathd reconfigure"

/* Gets the names of the domain's disks for kemari-reserve. Follows error.h. */
kmr_err kmr_ctl_reservation_disks(const char *xml, GStrv *ret_disks);

/*
 * Fails with -EBUSY if multipathd has a key for `disk`. It would register each
 * path that returns, and could so undo a preemption. This blocks, and fails
 * with -ETIMEDOUT if multipathd does not answer.
 */
kmr_err kmr_ctl_reservation_check_multipath(const char *disk);

/*
 * Runs the `action` "show" or "release" of kemari-reserve(8) on each writable
 * disk of the domain `xml`. Both fail for a disk that cannot be reserved. The
 * call blocks, and follows error.h.
 */
kmr_err kmr_ctl_reservation_run(const char *action, const char *xml);

#endif
