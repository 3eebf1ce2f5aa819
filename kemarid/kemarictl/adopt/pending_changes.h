/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_PENDING_CHANGES_H
#define KMR_KEMARICTL_ADOPT_PENDING_CHANGES_H

/*
 * A live adoption takes the domain as it runs. This prints what libvirt would
 * have changed at the next boot of `vm`. It blocks, and follows error.h.
 */
int kmr_ctl_pending_changes_print(const char *vm, char **ret_error);

#endif
