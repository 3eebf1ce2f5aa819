/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_DOCTOR_QUORUM_H
#define KMR_KEMARICTL_DOCTOR_DOCTOR_QUORUM_H

/*
 * The part of `kemarictl doctor` for small sites. The results are
 * appended to `findings` (diagnosis.h).
 */

#include <stdbool.h>

#include <jansson.h>

/* Checks that Pacemaker keeps all resources off the vote-only `node`. */
void kmr_ctl_doctor_quorum_vote_only(json_t *findings, const char *node);

/* Checks that a cluster of two nodes keeps its quorum if one of them fails. */
void kmr_ctl_doctor_quorum_two_nodes(json_t *findings);

/* Checks what a failure does while one of three or four nodes is off. */
void kmr_ctl_doctor_quorum_maintenance(json_t *findings);

/*
 * Returns why a loss of Corosync's quorum would end the guests, as a static
 * string, or NULL if it would not. It may wait for Pacemaker.
 */
const char *kmr_ctl_doctor_quorum_loss_fault(void);

/*
 * Returns whether Pacemaker relies on SBD's watchdog for fencing. If so, checks
 * that this node resets itself before Pacemaker assumes that it has.
 */
bool kmr_ctl_doctor_quorum_watchdog(json_t *findings);

/* Returns the error that this check would report, to g_free(), or NULL. */
char *kmr_ctl_doctor_quorum_watchdog_fault(void);

#endif
