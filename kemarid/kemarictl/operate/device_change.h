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
 * The functions block, work on any node, and follow error.h.
 */

#include <stdint.h>

#include <libxml/tree.h>

#include "hypervisor/domxml.h"
#include "kemarictl/define/provision.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/error.h"

#define KMR_CTL_CHANGE_NAME_MAX 32

/* This is the operation's state. */
struct kmr_ctl_device_change {
    struct kmr_ctl_operation *op;
    const char *vm;
    char name[KMR_CTL_CHANGE_NAME_MAX]; /* the device's target or MAC address */
    struct kmr_domxml *defined; /* the definition, which the command edits */
    struct kmr_domxml *live;    /* the primary's XML */
    xmlNode *device;            /* an unlinked element for libvirt, or NULL */
    struct kmr_ctl_provision
        provision;  /* `disk` and the sizes are the command's. */
    bool done;      /* The guest has the change already. */
    bool suspended; /* This command has suspended the protection. */
    /* Only `grow` sets these. */
    bool is_device; /* The disk is a replicated block device. */
    bool extended;  /* The primary's device has the new size already. */
};

/* All these commands have this in their declaration. */
#define KMR_CTL_DEVICE_CHANGE                                \
    .group = KMR_CTL_GROUP_DEVICES,                          \
    .needs = KMR_CTL_NEEDS_GUEST | KMR_CTL_NEEDS_DEFINITION, \
    .leaves = KMR_CTL_UNFINISHED_DEVICE,                     \
    .finishes = KMR_CTL_UNFINISHED_DEVICE,                   \
    .state_size = sizeof(struct kmr_ctl_device_change),      \
    .clear = kmr_ctl_device_change_clear

void kmr_ctl_device_change_clear(void *state);

/* Fills in the zeroed `change` for the operation's running VM. */
kmr_err kmr_ctl_device_change_load(struct kmr_ctl_operation *op,
                                   struct kmr_ctl_device_change *change);

/* Begins the phase `check`, and fills in the operation's state. */
kmr_err kmr_ctl_device_change_begin(struct kmr_ctl_operation *op);

/* Ends the phase `run`, whose result is `err`, and resumes the protection. */
kmr_err kmr_ctl_device_change_end(struct kmr_ctl_device_change *change,
                                  int err);

/*
 * Fails if the unfinished operation has left a writable disk in the definition
 * that the running guest lacks. Nothing replicates such a disk.
 */
kmr_err kmr_ctl_device_change_check_cancel(struct kmr_ctl_operation *op);

/*
 * Returns the target of a disk to g_free() that a boot on `node` must omit,
 * or NULL. If the guest has moved before an unfinished `attach` gave it the
 * disk, then its host has only the empty image that was made for a resync.
 */
char *kmr_ctl_device_change_unfilled(const xmlNode *config, const char *vm,
                                     const char *node);

/* Sets `change->name`, unless that is the TPM state image. */
kmr_err kmr_ctl_device_change_select(struct kmr_ctl_device_change *change,
                                     const char *name);

/* Returns the <devices> of `dom`. */
xmlNode *kmr_ctl_device_change_devices(const struct kmr_domxml *dom);

/* Gets a <disk>'s target or an <interface>'s MAC address, or returns false. */
bool kmr_ctl_device_change_name(const xmlNode *device,
                                char ret_name[KMR_CTL_CHANGE_NAME_MAX]);

/* Returns the device of `dom` that has this name, or NULL. */
xmlNode *kmr_ctl_device_change_find(const struct kmr_domxml *dom,
                                    const char *name);

/* Reads `change->live` again. Its old nodes become invalid. */
kmr_err kmr_ctl_device_change_reload(struct kmr_ctl_device_change *change);

/* Calls kmr_ctl_provision() with `change->defined`. */
kmr_err kmr_ctl_device_change_provision(
    const struct kmr_ctl_device_change *change, bool apply);

/*
 * Stores `change->defined` as the definition. Without `apply`, only validates.
 */
kmr_err kmr_ctl_device_change_store(const struct kmr_ctl_device_change *change,
                                    bool apply);

/* Suspends the protection, and checks that the guest has not moved. */
kmr_err kmr_ctl_device_change_suspend(struct kmr_ctl_device_change *change);

/*
 * Runs virsh with `args` on the primary's node, with the optional `device` as
 * its input. Returns what kmr_ctl_program_virsh() does. `ret_out` is optional.
 */
kmr_err kmr_ctl_device_change_virsh(const struct kmr_ctl_device_change *change,
                                    const char *const *args, xmlNode *device,
                                    char **ret_out);

/*
 * Sets `change->device` to the defined device as kemarid would start it. A disk
 * first gets the same check of its files, on this node.
 */
kmr_err kmr_ctl_device_change_prepare(struct kmr_ctl_device_change *change);

#endif
