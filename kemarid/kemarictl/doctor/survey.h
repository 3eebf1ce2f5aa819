/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_SURVEY_H
#define KMR_KEMARICTL_DOCTOR_SURVEY_H

/*
 * Finds the facts about this node that the preconditions need. kemarid adds its
 * own, and distributes them (daemon/host_survey.h).
 */

#include <jansson.h>

/* Returns a new object with the facts that take no time to find. */
json_t *kmr_ctl_survey_settings(void);

/*
 * Returns all facts about this `node`. This blocks while a VM's storage hangs.
 * It is a task of node_task.c. The optional `request` has this node's addresses
 * in Corosync as "links".
 */
json_t *kmr_ctl_survey_node(const char *node, const json_t *request);

#endif
