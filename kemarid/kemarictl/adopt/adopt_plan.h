/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_ADOPT_PLAN_H
#define KMR_KEMARICTL_ADOPT_ADOPT_PLAN_H

/* Decides whether and how a libvirt domain can be adopted. */

#include "kemarictl/define/provision.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/transfer.h"

/* These are the ways into Kemari's QEMU. */
enum kmr_ctl_adopt_method {
    KMR_CTL_ADOPT_BOOT,
    KMR_CTL_ADOPT_SAVE, /* The guest pauses for a save and a restore. */
    KMR_CTL_ADOPT_MIGRATE,
};

struct kmr_ctl_adopt_plan {
    struct kmr_ctl_definition *definition; /* The caller frees it. */
    struct kmr_ctl_provision provision;
    const char *backends; /* as planned, if the guest runs */
    enum kmr_ctl_adopt_method method;
};

/*
 * Checks the domain on this node and all hosts, and adds the adoption to
 * `effects`. Fills in `transfer` and `plan`, and changes nothing else.
 */
kmr_err kmr_ctl_adopt_plan(struct kmr_ctl_operation *op,
                           struct kmr_ctl_transfer *transfer,
                           struct kmr_ctl_adopt_plan *plan,
                           struct kmr_ctl_plan *effects);

/* Fails if another program has changed the domain since it was planned. */
kmr_err kmr_ctl_adopt_plan_check(const struct kmr_ctl_adopt_plan *plan,
                                 const struct kmr_ctl_transfer *transfer);

#endif
