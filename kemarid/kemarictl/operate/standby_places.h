/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_STANDBY_PLACES_H
#define KMR_KEMARICTL_OPERATE_STANDBY_PLACES_H

/*
 * Pacemaker can move a guest only to its standby. So guests that are colocated
 * survive a move only if their standbys are in the right places.
 */

#include "common/info_type.h"
#include "kemarictl/vm/cluster.h"

/* A move of a rebalance, in the form in which kemarid proposes it. */
#define KMR_CTL_MOVE_FIELDS(X, OPTIONAL)             \
    X(vm, TEXT)                                      \
    X(role, TEXT) /* "primary" or "standby" */       \
    X(from, TEXT)                                    \
    X(to, TEXT)                                      \
    X(disk_mib, INT)   /* the most that is copied */ \
    X(must_wait, BOOL) /* Other VMs synchronize. */
KMR_INFO_TYPE(move, KMR_CTL_MOVE_FIELDS);

/* Both lists are scratch values. */
struct kmr_ctl_standby_places {
    const char **bound; /* the VMs whose guests are colocated with something */
    struct kmr_info_move **moves; /* the standbys that are misplaced */
};

/* Asks the scheduler about the CIB in `cluster`. It changes nothing. */
kmr_err kmr_ctl_standby_places_find(const struct kmr_ctl_cluster *cluster,
                                    struct kmr_ctl_standby_places *ret_places);

#endif
