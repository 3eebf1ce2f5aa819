/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_STANDBY_PLACES_H
#define KMR_KEMARICTL_OPERATE_STANDBY_PLACES_H

/*
 * Pacemaker can move a guest only to its standby. So guests that are colocated
 * survive a move only if their standbys are in the right places.
 */

#include "kemarictl/util/error.h"

struct kmr_ctl_standby_move {
    const char *vm, *from, *to;
};

/* Both lists are scratch values. */
struct kmr_ctl_standby_places {
    const char **bound; /* the VMs whose guests are colocated with something */
    struct kmr_ctl_standby_move **moves; /* the standbys that are misplaced */
};

/* Loads the cluster, and asks the scheduler. It changes nothing. */
kmr_err kmr_ctl_standby_places_find(struct kmr_ctl_standby_places *ret_places);

#endif
