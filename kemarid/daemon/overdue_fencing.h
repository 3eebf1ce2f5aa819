/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_OVERDUE_FENCING_H
#define KMR_DAEMON_OVERDUE_FENCING_H

/*
 * Pacemaker schedules no fencing while any action is pending, such as another
 * VM's shutdown. While a guest waits for a lost node, this module therefore
 * runs `kemarictl request-fencing`. It does the same while a takeover waits for
 * a QEMU that cannot exit, because it hangs in the kernel. The result decides
 * nothing: only the fencer's notification confirms a fencing.
 */

#include "daemon/context.h"

/* Starts the periodic check. */
void kmr_overdue_fencing_start(struct kmr_daemon *daemon);

#endif
