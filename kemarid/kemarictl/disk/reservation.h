/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_RESERVATION_H
#define KMR_KEMARICTL_DISK_RESERVATION_H

/*
 * Runs the `action` "show" or "release" of kemari-reserve(8) on each writable
 * disk of the domain `xml`. Both fail for a disk that cannot be reserved. The
 * call blocks, and follows error.h.
 */
int kmr_ctl_reservation_run(const char *action, const char *xml,
                            char **ret_error);

#endif
