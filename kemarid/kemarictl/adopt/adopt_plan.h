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
    char *backends; /* as planned, if the guest runs; the caller frees it */
    enum kmr_ctl_adopt_method method;
    unsigned pause_s; /* an estimate, unless the guest boots */
};

/*
 * Checks the domain on this node and all hosts, prints the plan, and asks for
 * consent if the guest has to be saved or to reboot. Fills in `transfer` and
 * `plan`, and changes nothing else. Returns 0, or -errno and a message to
 * g_free().
 */
kmr_err kmr_ctl_adopt_plan(const struct kmr_ctl_operation *op,
                           struct kmr_ctl_transfer *transfer,
                           struct kmr_ctl_adopt_plan *plan);

/* Fails if another program has changed the domain since it was planned. */
kmr_err kmr_ctl_adopt_plan_check(const struct kmr_ctl_adopt_plan *plan,
                                 const struct kmr_ctl_transfer *transfer);

#endif
