/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_VM_RESOURCE_H
#define KMR_KEMARICTL_VM_VM_RESOURCE_H

/*
 * Manages the Pacemaker resource of a VM, without pcs or crmsh. The functions
 * take the VM's name, which may differ from the resource's ID. Each change is
 * one update of the CIB, and may be repeated.
 *
 * The functions block, and return 0, -ENOENT if the VM certainly has no
 * resource, or another -errno.
 */

#include <stdbool.h>
#include <stdint.h>

#include <glib.h>
#include <libxml/tree.h>

#include "kemarictl/util/error.h"

#define KMR_CTL_RESOURCE_ID_MAX 128

struct kmr_ctl_vm_resource {
    char id[KMR_CTL_RESOURCE_ID_MAX];         /* the primitive */
    char vm[KMR_CTL_RESOURCE_ID_MAX];         /* its parameter, or else `id` */
    char config[256], disks[16], origin[256]; /* its parameters, or "" */
    char restoring[256]; /* the node of an incomplete restore, or "" */

    char clone[KMR_CTL_RESOURCE_ID_MAX]; /* "" if it is not promotable */
    char failure[256]; /* the exit reason of a failed action, or "" */
    bool enabled;      /* Its target role is not Stopped. */
    bool managed;      /* Pacemaker acts on it: no maintenance mode applies. */
    bool active;       /* An instance is started, starting or stopping. */
    bool running;      /* It is promoted, or started if it is not promotable. */
};

/* Returns the ID and the parameters in a <primitive> of the CIB. */
struct kmr_ctl_vm_resource kmr_ctl_vm_resource_parse(const xmlNode *primitive);

/* Returns the name of the resource's VM, to g_free(). */
char *kmr_ctl_vm_resource_vm(const struct kmr_ctl_vm_resource *resource);

/* Gets only the ID and the parameters of the VM's resource. */
kmr_err kmr_ctl_vm_resource_find(const char *vm,
                                 struct kmr_ctl_vm_resource *ret_resource);

/* Also gets its present state. */
kmr_err kmr_ctl_vm_resource_get(const char *vm,
                                struct kmr_ctl_vm_resource *ret_resource);

/*
 * Gets the ID for a new primitive of `vm`, to g_free(). That is VM if Pacemaker
 * allows it, and if only the optional resource `replaced` uses VM or VM-clone.
 * Otherwise it has a prefix, and the primitive gets the parameter `vm`.
 */
kmr_err kmr_ctl_vm_resource_choose_id(const char *vm, const char *replaced,
                                      char **ret_id);

/* Only tests whether that would succeed. */
kmr_err kmr_ctl_vm_resource_check_id(const char *vm, const char *replaced);

/* Makes a <primitive> in a copy of the CIB stand for `vm`. */
void kmr_ctl_vm_resource_set_vm(xmlNode *primitive, const char *vm);

/*
 * Creates a disabled promotable clone for a defined VM (definition.h), unless
 * the VM has a resource.
 */
kmr_err kmr_ctl_vm_resource_create(const char *vm);

/*
 * Gives the primitive `id` the operations, and its clone the options, that they
 * lack. Appends a line to `changes` for each option or constraint.
 */
kmr_err kmr_ctl_vm_resource_complete(const char *vm, const char *id,
                                     GString *changes);

/*
 * Puts the VM's primitive `id` into the promotable clone ID-clone, which gets
 * its constraints (constraints.h). A guest keeps running.
 */
kmr_err kmr_ctl_vm_resource_make_promotable(const char *vm, const char *id,
                                            bool dry_run);

/* Enables or disables the resource, and does not wait. */
kmr_err kmr_ctl_vm_resource_enable(const char *vm, bool enable);

/*
 * Sets the parameter `restoring` to `node`, or removes it for NULL. While it is
 * set, the agent refuses to start the VM on any node.
 */
kmr_err kmr_ctl_vm_resource_set_restoring(const char *vm, const char *node);

/* Sets a meta attribute of the primitive, with the ID NAME-VM. */
kmr_err kmr_ctl_vm_resource_set_meta(const char *vm, const char *name,
                                     const char *value);

/*
 * Waits until the resource is `running`, or else until it is not `active`.
 * Returns -ETIMEDOUT after `timeout_ms`, with the last failure of an action in
 * the message. Returns -EBUSY at once if the resource is not managed.
 */
kmr_err kmr_ctl_vm_resource_wait(const char *vm, bool running,
                                 uint32_t timeout_ms);

/* Returns -EBUSY if a stop of `resource` would stop other resources. */
kmr_err kmr_ctl_vm_resource_check_dependents(
    const struct kmr_ctl_vm_resource *resource);

/*
 * Deletes the resource, if any, with its constraints. Returns -EBUSY if it is
 * active.
 */
kmr_err kmr_ctl_vm_resource_delete(const char *vm);

#endif
