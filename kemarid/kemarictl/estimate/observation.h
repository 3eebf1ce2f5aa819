/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ESTIMATE_OBSERVATION_H
#define KMR_KEMARICTL_ESTIMATE_OBSERVATION_H

/*
 * Watches a running domain of this node's libvirt, and changes nothing. The
 * functions block, and follow error.h.
 */

#include "common/proc.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/estimate/cost_model.h"
#include "kemarictl/util/error.h"

struct kmr_ctl_observation {
    const char *vm;
    struct kmr_ctl_domain *domain;
    struct kmr_proc qemu;
    double vcpus;
    double disk_bytes; /* the data of the writable disks */
    bool kvm;
};

/* Fills in `observation`, whose `vm` is set. */
kmr_err kmr_ctl_observation_begin(struct kmr_ctl_observation *observation);

/* Takes a sample that looks at up to `pages` of the guest's memory. */
kmr_err kmr_ctl_observation_sample(
    const struct kmr_ctl_observation *observation, size_t pages,
    struct kmr_ctl_cost_sample *ret_sample);

#endif
