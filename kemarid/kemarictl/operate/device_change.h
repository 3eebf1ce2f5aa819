/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_DEVICE_CHANGE_H
#define KMR_KEMARICTL_OPERATE_DEVICE_CHANGE_H

/*
 * The common steps of the commands that change a running VM's devices.
 *
 * A primary and its standby must have the same devices. So a command checks all
 * hosts, suspends the protection, has libvirt change the primary, and updates
 * the definition for the next boot. The next standby then starts from the
 * primary's live XML. A command skips what is done already, so that running it
 * again completes it after an interruption.
 *
 * The functions block, and work on any node.
 */

#include "kemarictl/define/provision.h"
#include "kemarictl/run/operation.h"

/* The operation's state begins with this. It consists of scratch values. */
struct kmr_ctl_device_change {
    struct kmr_ctl_operation *op;
    const char *vm;
    const char *name;               /* the device's target or MAC address */
    struct kmr_ctl_domain *defined; /* a copy, whose tree the command edits */
    struct kmr_ctl_domain *live;    /* the primary's */
    /* The command sets its `disk` and the sizes. */
    struct kmr_ctl_provision provision;
    bool done;      /* The guest has the change already. */
    bool suspended; /* This command has suspended the protection. */
};

/* All these commands have this in their declaration. */
#define KMR_CTL_DEVICE_CHANGE(state)                         \
    .group = KMR_CTL_GROUP_DEVICES,                          \
    .needs = KMR_CTL_NEEDS_GUEST | KMR_CTL_NEEDS_DEFINITION, \
    .leaves = KMR_CTL_UNFINISHED_DEVICE,                     \
    .finishes = KMR_CTL_UNFINISHED_DEVICE, .state_size = sizeof(state)

/* Fills in the zeroed `change` for the operation's running VM. */
kmr_err kmr_ctl_device_change_load(struct kmr_ctl_operation *op,
                                   struct kmr_ctl_device_change *change);

/* Begins the phase `check`, and fills in the operation's state. */
kmr_err kmr_ctl_device_change_begin(struct kmr_ctl_operation *op);

/* Ends the phase `run`, whose result is `err`, and resumes the protection. */
kmr_err kmr_ctl_device_change_end(struct kmr_ctl_device_change *change,
                                  int err);

/* Sets `change->name`, unless that is the TPM state image. */
kmr_err kmr_ctl_device_change_select(struct kmr_ctl_device_change *change,
                                     const char *name);

/* Returns a <disk>'s target or an <interface>'s MAC address, or "". */
const char *kmr_ctl_device_change_name(const xmlNode *device);

/* Returns the device of `domain` that has this name, or NULL. */
xmlNode *kmr_ctl_device_change_find(const struct kmr_ctl_domain *domain,
                                    const char *name);

/* Reads `change->live` again. */
kmr_err kmr_ctl_device_change_reload(struct kmr_ctl_device_change *change);

/* Returns the VM's definition with `change->defined`. Do not free it. */
struct kmr_ctl_definition kmr_ctl_device_change_definition(
    const struct kmr_ctl_device_change *change);

/* These declare that definition in the plan, and store it. */
kmr_err kmr_ctl_device_change_plan(const struct kmr_ctl_device_change *change);
kmr_err kmr_ctl_device_change_store(const struct kmr_ctl_device_change *change);

/* Calls kmr_ctl_provision() with it. */
kmr_err kmr_ctl_device_change_provision(
    const struct kmr_ctl_device_change *change, bool apply);

/*
 * Gives the hosts their images, for a command that `defines_late`. Only then
 * does the definition get its last check, and keep the others waiting.
 */
kmr_err kmr_ctl_device_change_copy(const struct kmr_ctl_device_change *change);

/* Suspends the protection, and checks that the guest has not moved. */
kmr_err kmr_ctl_device_change_suspend(struct kmr_ctl_device_change *change);

/* Runs virsh on the primary's node, like kmr_ctl_program_virsh(). */
kmr_err kmr_ctl_device_change_virsh(const struct kmr_ctl_device_change *change,
                                    const char *const *args, const char *input,
                                    char **ret_out);

/* Does so for a `verb` such as "attach-device", with the element `device`. */
kmr_err kmr_ctl_device_change_apply(const struct kmr_ctl_device_change *change,
                                    const char *verb, xmlNode *device);

#endif
