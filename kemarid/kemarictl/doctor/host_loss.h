/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_HOST_LOSS_H
#define KMR_KEMARICTL_DOCTOR_HOST_LOSS_H

/* Predicts what would happen to the VMs if one node lost its power now. */

#include <jansson.h>

#include "kemarictl/vm/cluster.h"

enum kmr_ctl_quorum {
    KMR_CTL_QUORUM_UNKNOWN,
    KMR_CTL_QUORUM_KEPT,
    KMR_CTL_QUORUM_LOST,  /* Nothing can be fenced or booted. */
    KMR_CTL_QUORUM_FATAL, /* It is lost, and that ends all guests. */
};

struct kmr_ctl_host_loss {
    const char *node;
    enum kmr_ctl_quorum quorum;            /* without that node */
    const struct kmr_ctl_cluster *cluster; /* with kemarid's status */
    const json_t *hosts;                   /* those of the overview */
};

/* Returns the `loss` of a host in the overview, as a new object. */
json_t *kmr_ctl_host_loss_predict(const struct kmr_ctl_host_loss *loss);

/* Returns true if `pair` is protected, and its guest would still stop. */
bool kmr_ctl_host_loss_defeats(const struct kmr_ctl_host_loss *loss,
                               const struct kmr_info_pair *pair);

#endif
