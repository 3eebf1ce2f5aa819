/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_CRITICAL_NODES_H
#define KMR_KEMARICTL_DOCTOR_CRITICAL_NODES_H

/*
 * Finds the nodes whose failure would stop a guest although it is protected.
 * `off` is a member that is supposed to be off already, or NULL.
 */

#include "kemarictl/doctor/facts.h"
#include "kemarictl/doctor/host_loss.h"

/* Returns Corosync's list of votes as a scratch value, or "". */
const char *kmr_ctl_critical_nodes_query_votes(void);

/*
 * Predicts the quorum after a failure of `member`, which is unknown for NULL.
 * `votes` is the result of the function above.
 */
enum kmr_ctl_quorum kmr_ctl_critical_nodes_quorum(
    const struct kmr_ctl_facts *facts, const char *votes,
    const struct kmr_info_member *member, const struct kmr_info_member *off);

/* Gives each pair of the status its `critical_nodes`. */
void kmr_ctl_critical_nodes_mark(const struct kmr_ctl_facts *facts,
                                 const char *votes,
                                 const struct kmr_info_member *off);

#endif
