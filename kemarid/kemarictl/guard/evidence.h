/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_GUARD_EVIDENCE_H
#define KMR_KEMARICTL_GUARD_EVIDENCE_H

/*
 * All that the guard's rules may know. Gathering it asks the nodes and the
 * scheduler, but changes and prints nothing. It consists of scratch values, and
 * points into the snapshot and the plan.
 */

#include "kemarictl/disk/domain.h"
#include "kemarictl/guard/plan.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/schedule.h"
#include "kemarictl/vm/vm_resource.h"

/* A node that may host a VM. */
struct kmr_ctl_boot_host {
    const char *node;
    const char *obstacle; /* why it cannot boot the VM, or NULL */
    bool fails_late;      /* kemarid finds that out only by trying. */
};

/* What is known for a BOOT or a RESTART, unless the guest just runs on. */
struct kmr_ctl_boot {
    const struct kmr_ctl_effect *effect;
    const struct kmr_ctl_domain *domain; /* the stored one, if it was read */
    const char *obstacle;                /* one that all hosts have, or NULL */
    struct kmr_ctl_boot_host **hosts;
    bool needs_choice; /* Without a record, the replicas contradict. */
    bool is_allowed;   /* A host's kemarid has said that its data would boot. */
    bool is_in_doubt;  /* One refuses a replica that the status calls good. */
    const struct kmr_ctl_fate *fate; /* NULL if the scheduler was not asked */
    const char *constraint;          /* ID of one against the boot, or NULL */
    /* What that constraint waits for, with advice, or NULL. */
    const char *awaited;
    /*
     * A host that lacks a file, but that Pacemaker would try first, and for
     * which it would stop or move other resources. This may be NULL.
     */
    const struct kmr_ctl_boot_host *decoy;
};

/* A running resource that stops or moves, and would not without the plan. */
struct kmr_ctl_upset {
    const struct kmr_ctl_fate *fate;
    const struct kmr_info_pair *pair; /* NULL unless it is a VM of Kemari */
    const char *constraint;           /* ID of one that stops it, or NULL */
    /* With its standby on this node, the guest would survive. May be NULL. */
    const char *standby_node;
};

/* The definition of a VM, which claims a name, a UUID, images and MACs. */
struct kmr_ctl_claim {
    const char *vm;
    const struct kmr_ctl_domain *domain; /* NULL if `file` cannot be read */
    const char *file;                    /* its parameter `config`, or "" */
};

struct kmr_ctl_evidence {
    const struct kmr_ctl_cluster *cluster;
    const struct kmr_ctl_plan *plan;
    /* The caller sets this to ask no node, and to seek no better standby. */
    bool hasty;
    /* The caller sets this to get also the upsets that would happen anyway. */
    bool counts_all;

    struct kmr_ctl_boot **boots;
    struct kmr_ctl_upset **upsets;
    const char *unscheduled; /* why the scheduler has no answer, or NULL */
    struct kmr_ctl_claim **claims; /* only if the plan defines a VM */
    const char **rivals; /* the conflicts that the nodes find (rivals.h) */
    const char **doubts; /* why that list may be incomplete */
};

/*
 * Fills in all that the caller does not set. This fails if an effect's `edit`
 * does, or if a DEFINE cannot be checked.
 */
kmr_err kmr_ctl_evidence_gather(struct kmr_ctl_evidence *evidence);

/* Returns the status of `vm`, which is empty if kemarid does not know it. */
static inline const struct kmr_info_pair *kmr_ctl_evidence_pair(
    const struct kmr_ctl_evidence *evidence, const char *vm)
{
    const struct kmr_info_pair *pair =
        KMR_INFO_FIND(evidence->cluster->status->pairs, name, vm);

    return pair ? pair : kmr_ctl_pair_status_none();
}

#endif
