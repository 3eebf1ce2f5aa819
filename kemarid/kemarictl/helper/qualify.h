/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_HELPER_QUALIFY_H
#define KMR_KEMARICTL_HELPER_QUALIFY_H

/*
 * Connects kemari-qualify(8) to kemarid, and through it to the other nodes. A
 * node task returns a new object, which has the member `error` after a failure.
 */

#include <jansson.h>

/* Runs a step of kemari-qualify, if `node` is a key of request["nodes"]. */
json_t *kmr_ctl_qualify_node(const char *node, const json_t *request);

/*
 * Makes kemarid forget the throwaway VM request["vm"]. This is not such a step,
 * because a vote-only node lacks kemari-qualify.
 */
json_t *kmr_ctl_qualify_forget(const char *node, const json_t *request);

#endif
