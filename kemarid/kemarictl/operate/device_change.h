/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_DEVICE_CHANGE_H
#define KMR_KEMARICTL_OPERATE_DEVICE_CHANGE_H

/*
 * The common frame of the commands that change a running VM's devices.
 *
 * A primary and its standby must have the same devices. So a command checks all
 * hosts, suspends the protection, has libvirt change the primary, and updates
 * the definition for the next boot. The next standby then starts from the
 * primary's live XML. A command skips what is done already, so that running it
 * again completes it after an interruption.
 *
 * All functions block. One that returns false has printed the reason.
 */

#include <stdbool.h>
#include <stdint.h>

#include <glib.h>
#include <libxml/tree.h>

#include "hypervisor/domxml.h"
#include "kemarictl/util/command.h"
#include "kemarictl/vm/definition.h"

struct kmr_ctl_device_change {
    const struct kmr_ctl_args *args;
    const char *vm;
    struct kmr_ctl_definition *definition; /* as it was stored at the start */
    struct kmr_domxml *defined; /* its XML, which the command edits */
    struct kmr_domxml *live;    /* the primary's XML */
    char *instance;             /* the primary's QEMU */
    bool promotable;
    bool suspended; /* This command has suspended the protection. */
};

/*
 * Locks the VM in the first operand, which must run on this node, and calls
 * `apply`. Then resumes the protection, and waits for it after a success.
 * Returns the exit status.
 */
int kmr_ctl_device_change_run(
    const struct kmr_ctl_args *args,
    bool (*apply)(struct kmr_ctl_device_change *change));

/* Prints a line of progress. */
void kmr_ctl_device_change_print(const char *format, ...) G_GNUC_PRINTF(1, 2);

/* Prints an error, and returns false. */
bool kmr_ctl_device_change_fail(const char *format, ...) G_GNUC_PRINTF(1, 2);

/* Returns the <devices> of `dom`. */
xmlNode *kmr_ctl_device_change_devices(const struct kmr_domxml *dom);

#define KMR_CTL_CHANGE_NAME_MAX 32

/* Gets a <disk>'s target or an <interface>'s MAC address, or returns false. */
bool kmr_ctl_device_change_name(const xmlNode *device,
                                char ret_name[KMR_CTL_CHANGE_NAME_MAX]);

/* Returns the device of `dom` that has this name, or NULL. */
xmlNode *kmr_ctl_device_change_find(const struct kmr_domxml *dom,
                                    const char *name);

/* Reads `change->live` again. Its old nodes become invalid. */
bool kmr_ctl_device_change_reload(struct kmr_ctl_device_change *change);

/* Calls kmr_ctl_provision() with `change->defined`; see provision.h. */
bool kmr_ctl_device_change_provision(const struct kmr_ctl_device_change *change,
                                     const char *disk, uint64_t grow_bytes,
                                     bool apply);

/* Stores `change->defined` as the definition. A `dry_run` only validates. */
bool kmr_ctl_device_change_store(const struct kmr_ctl_device_change *change,
                                 bool dry_run);

/* Suspends the protection, and checks that the guest has not moved. */
bool kmr_ctl_device_change_suspend(struct kmr_ctl_device_change *change);

/*
 * Runs virsh with `args`, and the optional `device` as its input. Returns what
 * kmr_ctl_program_virsh() does, and prints any error. `ret_out` is optional.
 */
int kmr_ctl_device_change_virsh(const char *const *args, xmlNode *device,
                                char **ret_out);

/*
 * Returns the device `name` of `change->defined` as kemarid would start it,
 * after the same check of its files. Free it with xmlFreeNode(). Prints the
 * reason and returns NULL on failure.
 */
xmlNode *kmr_ctl_device_change_prepare(
    const struct kmr_ctl_device_change *change, const char *name);

/* Returns false after an error message if `name` is the TPM state image. */
bool kmr_ctl_device_change_check_name(const char *name);

#endif
