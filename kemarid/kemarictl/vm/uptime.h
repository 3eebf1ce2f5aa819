/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_UPTIME_H
#define KMR_KEMARICTL_VM_UPTIME_H

/*
 * Tells whether guests have kept running. Pacemaker boots a lost guest again
 * within seconds, and its status then looks like that after a move. Only the
 * event log shows the difference. The functions block, and follow error.h.
 */

#include <jansson.h>

#include "kemarictl/util/error.h"

/*
 * Notes the last boot of the guest `vm` if it runs, or with NULL that of each
 * running guest. `*ret_guests` is for json_decref(), also after an error.
 */
kmr_err kmr_ctl_uptime_begin(const char *vm, json_t **ret_guests);

/*
 * Fails with -ESRCH if one of these guests has stopped since. Fails with
 * -ENODATA if one has a new QEMU, and the local event log may have missed its
 * boot. NULL means no guests.
 */
kmr_err kmr_ctl_uptime_check(json_t *guests);

#endif
