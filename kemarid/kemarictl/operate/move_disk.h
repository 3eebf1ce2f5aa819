/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_MOVE_DISK_H
#define KMR_KEMARICTL_OPERATE_MOVE_DISK_H

#include <jansson.h>

/*
 * Runs one host's "step" of `kemarictl move-disk`, for the "vm" whose image
 * moves from "old" to "new". Follows error.h, and may get a text to g_free().
 */
int kmr_ctl_move_disk_node(const json_t *request, char **ret_out,
                           char **ret_error);

#endif
