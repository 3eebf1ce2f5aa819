/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_EFFECT_H
#define KMR_KEMARICTL_UTIL_EFFECT_H

/*
 * The gate in front of each function that ends or moves a guest, writes the CIB
 * or destroys data. It opens only for an effect that the running operation has
 * declared (guard/plan.h), and that the guard has approved.
 */

#include <libxml/tree.h>

#include "kemarictl/util/error.h"

/* Each kind is a bit. guard/plan.h says what the kinds need. */
enum kmr_ctl_effect_kind {
    KMR_CTL_NOTE = 1 << 0,      /* Nothing happens; the preview gets a line. */
    KMR_CTL_RISK = 1 << 1,      /* The user must accept something. */
    KMR_CTL_NEED = 1 << 2,      /* A node must take part. */
    KMR_CTL_CONFIGURE = 1 << 3, /* Resources or constraints change. */
    KMR_CTL_DEFINE = 1 << 4,    /* A VM gets a definition. */
    KMR_CTL_BOOT = 1 << 5,      /* A VM's resource is enabled. */
    KMR_CTL_STOP = 1 << 6,      /* It is disabled, and the guest shuts down. */
    KMR_CTL_KILL = 1 << 7,      /* It is disabled, and the guest is killed. */
    KMR_CTL_RESET = 1 << 8,     /* The guest boots again in its QEMU. */
    KMR_CTL_RESTART = 1 << 9,   /* It shuts down, and boots in a new QEMU. */
    KMR_CTL_MOVE = 1 << 10,     /* It moves to its standby. */
    KMR_CTL_DRAIN = 1 << 11, /* A node's guests move, and it is in standby. */
    KMR_CTL_OVERWRITE = 1 << 12, /* An image gets other data. */
    KMR_CTL_DELETE = 1 << 13,    /* An image is deleted. */
    KMR_CTL_GIVE_UP = 1 << 14,   /* kemarid may drop or overwrite data. */

    KMR_CTL_STOPS = KMR_CTL_STOP | KMR_CTL_KILL,
    KMR_CTL_LOSES = KMR_CTL_OVERWRITE | KMR_CTL_DELETE | KMR_CTL_GIVE_UP,
    /* These may change the CIB in further ways, such as a timeout. */
    KMR_CTL_WRITES_CIB = KMR_CTL_CONFIGURE | KMR_CTL_DEFINE | KMR_CTL_BOOT |
                         KMR_CTL_STOPS | KMR_CTL_RESTART | KMR_CTL_DRAIN |
                         KMR_CTL_OVERWRITE | KMR_CTL_DELETE,
};

/*
 * Call this before a step. It fails unless an approved effect of one of `kinds`
 * has the `subject`, which is a VM, a node, a path, or NULL for any. The guard
 * may judge that effect again first. No view of the caller changes.
 */
kmr_err kmr_ctl_effect_begin(unsigned kinds, const char *subject);

/* Does the same for a step that only prepares for the effect, or renews it. */
kmr_err kmr_ctl_effect_prepare(unsigned kinds, const char *subject);

/*
 * Call this before a commit to the CIB. It does kmr_ctl_effect_begin() for each
 * effect that the difference between the two <configuration> elements implies.
 */
kmr_err kmr_ctl_effect_begin_commit(const xmlNode *old, const xmlNode *new);

/* Call this once that commit has succeeded. */
void kmr_ctl_effect_end_commit(void);

/* The runner's implementation of the four functions above. */
struct kmr_ctl_effect_gate {
    kmr_err (*begin)(unsigned kinds, const char *subject);
    kmr_err (*prepare)(unsigned kinds, const char *subject);
    kmr_err (*commit)(const xmlNode *old, const xmlNode *new);
    void (*committed)(void);
};

/* Lets `gate` decide from now on. With NULL, each step is refused. */
void kmr_ctl_effect_set_gate(const struct kmr_ctl_effect_gate *gate);

/*
 * Lets each step pass while no operation runs, or ends that. This is for what
 * acts for Pacemaker, for kemarid or for an approved operation on another node,
 * and must not wait for a guard.
 */
void kmr_ctl_effect_exempt(bool exempt);

#endif
