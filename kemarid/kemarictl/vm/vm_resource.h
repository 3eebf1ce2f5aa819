/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_VM_RESOURCE_H
#define KMR_KEMARICTL_VM_VM_RESOURCE_H

/*
 * The Pacemaker resource of a VM, whose name may differ from the resource's ID.
 * The readers take a snapshot of the cluster. The writers edit a copy of its
 * <configuration>, and may be repeated. They fail with -ENOENT if they need a
 * resource, and the VM has none.
 */

#include <glib.h>

#include "kemarictl/vm/cluster.h"

#define KMR_CTL_RESOURCE_ID_MAX 128

struct kmr_ctl_vm_resource {
    char id[KMR_CTL_RESOURCE_ID_MAX];         /* the primitive */
    char vm[KMR_CTL_RESOURCE_ID_MAX];         /* its parameter, or else `id` */
    char config[256], disks[16], origin[256]; /* its parameters, or "" */
    char restoring[256]; /* the node of an incomplete restore, or "" */

    char clone[KMR_CTL_RESOURCE_ID_MAX]; /* "" if it is not promotable */
    bool enabled; /* Its target role lets the guest run. */

    /* These come from crm_mon. Without that, it is active and not managed. */
    char failure[256]; /* the exit reason of a failed action, or "" */
    bool managed;      /* Pacemaker acts on it: no maintenance mode applies. */
    bool active;       /* An instance is started, starting or stopping. */
    bool running;      /* It is promoted, or started if it is not promotable. */
};

/* ---- Readers ---- */

/* Returns what the configuration says about a <primitive>. */
struct kmr_ctl_vm_resource kmr_ctl_vm_resource_parse(const xmlNode *primitive);

/* Returns the name of the resource's VM, to g_free(). */
char *kmr_ctl_vm_resource_vm(const struct kmr_ctl_vm_resource *resource);

/* Returns the <primitive> of `vm`, or NULL. */
xmlNode *kmr_ctl_vm_resource_primitive(const xmlNode *config, const char *vm);

/* Returns the VM's resource with its state. It is all zero if there is none. */
struct kmr_ctl_vm_resource kmr_ctl_vm_resource_of(
    const struct kmr_ctl_cluster *cluster, const char *vm);

/* Returns the value that kmr_ctl_vm_resource_set_note() has set, or "". */
const char *kmr_ctl_vm_resource_note(const xmlNode *config, const char *vm,
                                     const char *name);

/*
 * Returns the ID for a new primitive of `vm`, as a scratch value. That is VM if
 * Pacemaker allows it, and if only the optional resource `replaced` uses VM or
 * VM-clone. Otherwise it has a prefix, and the primitive gets the parameter
 * `vm`.
 */
const char *kmr_ctl_vm_resource_choose_id(const xmlNode *config, const char *vm,
                                          const char *replaced);

/* Returns -EBUSY if a stop of the primitive `id` would stop other resources. */
kmr_err kmr_ctl_vm_resource_check_dependents(const xmlNode *config,
                                             const char *id);

/* ---- Writers ---- */

/* Makes a <primitive> stand for `vm`. */
void kmr_ctl_vm_resource_set_vm(xmlNode *primitive, const char *vm);

/*
 * Creates a disabled promotable clone for a defined VM (definition.h), unless
 * the VM has a resource.
 */
kmr_err kmr_ctl_vm_resource_create(xmlNode *config, const char *vm);

/*
 * Gives the primitive `id` the operations, and its clone the options, that they
 * lack. Appends a line to `changes` for each option or constraint.
 */
kmr_err kmr_ctl_vm_resource_complete(xmlNode *config, const char *vm,
                                     const char *id, GString *changes);

/*
 * Puts the VM's primitive `id` into the promotable clone ID-clone, which gets
 * its constraints (constraints.h). A guest keeps running.
 */
kmr_err kmr_ctl_vm_resource_make_promotable(xmlNode *config, const char *vm,
                                            const char *id);

/* Enables or disables the resource, whatever role it would inherit. */
kmr_err kmr_ctl_vm_resource_enable(xmlNode *config, const char *vm,
                                   bool enable);

/* Lets the instances of a promotable resource start, but none be promoted. */
kmr_err kmr_ctl_vm_resource_unpromote(xmlNode *config, const char *vm);

/*
 * Sets the parameter `restoring` to `node`, or removes it for NULL. While it is
 * set, the agent refuses to start the VM on any node.
 */
kmr_err kmr_ctl_vm_resource_set_restoring(xmlNode *config, const char *vm,
                                          const char *node);

/*
 * Sets a meta attribute that only Kemari reads, with the ID NAME-VM. NULL
 * removes it, and needs no resource.
 */
kmr_err kmr_ctl_vm_resource_set_note(xmlNode *config, const char *vm,
                                     const char *name, const char *value);

/* Deletes the resource, if any, with its constraints. It must be stopped. */
kmr_err kmr_ctl_vm_resource_delete(xmlNode *config, const char *vm);

#endif
