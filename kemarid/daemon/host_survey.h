/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_HOST_SURVEY_H
#define KMR_DAEMON_HOST_SURVEY_H

/*
 * This module gives each kemarid the facts that only another node can find out,
 * such as a missing image. kemarictl judges them by its table of preconditions,
 * so that the status need not wait for any node. kemarid itself takes only
 * its default timeouts from them, if a host depends on a bond.
 *
 * A survey travels as the reply to a task that nobody has requested.
 */

#include <jansson.h>

#include "core/wire.h"
#include "daemon/context.h"

void kmr_host_survey_start(struct kmr_daemon *daemon);
void kmr_host_survey_stop(struct kmr_daemon *daemon);

/* Repeats this node's survey soon, because the node may have changed. */
void kmr_host_survey_repeat(struct kmr_daemon *daemon);

/* Stores the TASK_REPLY `msg` and returns true if it is a survey. */
bool kmr_host_survey_on_message(struct kmr_daemon *daemon,
                                const struct kmr_member *node,
                                const struct kmr_msg *msg);

/* Returns the survey of `node`, or NULL. It is valid during this work item. */
json_t *kmr_host_survey_get(const struct kmr_daemon *daemon,
                            const struct kmr_member *node);

/* Returns the note of `node` about `vm` (image_notes.h) likewise, or NULL. */
json_t *kmr_host_survey_note(const struct kmr_daemon *daemon, const char *node,
                             const char *vm);

#endif
