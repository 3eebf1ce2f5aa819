/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_HOST_LOSS_H
#define KMR_KEMARICTL_DOCTOR_HOST_LOSS_H

/* Predicts what would happen to the VMs if one node lost its power now. */

#include "common/info_type.h"
#include "kemarictl/vm/cluster.h"

/* These are the `hosts` of the overview (docs/interfaces.md). */
#define KMR_CTL_AFFECTED_VM(X, OPTIONAL) \
    X(name, TEXT)                        \
    X(effect, TEXT)
KMR_INFO_TYPE(affected_vm, KMR_CTL_AFFECTED_VM);
#define KMR_CTL_LOSS(X, OPTIONAL)                                  \
    X(verdict, TEXT)                                               \
    X(quorate, JSON) /* true, false, or NULL if that is unknown */ \
    X(text, TEXT)                                                  \
    X(vms, LIST(affected_vm))
KMR_INFO_TYPE(loss, KMR_CTL_LOSS);
KMR_INFO_LIST_FUNCTIONS(kmr_info_unmet)
#define KMR_CTL_HOST(X, OPTIONAL)                                   \
    X(name, TEXT)                                                   \
    X(state, TEXT)                                                  \
    X(vote_only, BOOL)                                              \
    X(hardware, JSON) /* its part of kemarid's reply to `health` */ \
    X(loss, OBJECT_OR_NULL(loss))                                   \
    X(draining, BOOL)                                               \
    X(diagnosis, LIST(unmet))
KMR_INFO_TYPE(host, KMR_CTL_HOST);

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
    struct kmr_info_host **hosts;
};

/* Returns the prediction, whose members are scratch values. */
struct kmr_info_loss kmr_ctl_host_loss_predict(
    const struct kmr_ctl_host_loss *loss);

/* Returns true if `pair` is protected, and its guest would still stop. */
bool kmr_ctl_host_loss_defeats(const struct kmr_ctl_host_loss *loss,
                               const struct kmr_info_pair *pair);

#endif
