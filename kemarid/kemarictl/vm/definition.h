/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_DEFINITION_H
#define KMR_KEMARICTL_VM_DEFINITION_H

/*
 * A VM's definition consists of its domain XML and its storage mode. It is
 * stored in Pacemaker's CIB, so that every node has it. Changing it does not
 * affect a running QEMU: each node reads it again before a boot, and before it
 * opens its replica for a standby.
 *
 * `config` is the <configuration> of a snapshot, or of its copy (cluster.h).
 */

#include <libxml/tree.h>

#include "kemarictl/util/error.h"
#include "kemarictl/disk/domain.h"

#define KMR_CTL_DEFINITION_XML_MAX 65536 /* bytes */

enum kmr_ctl_storage {
    KMR_CTL_STORAGE_SHARED,
    KMR_CTL_STORAGE_REPLICATED,
    KMR_CTL_STORAGE_RESERVED,
};

/* The structure and its strings are allocated with GLib. */
struct kmr_ctl_definition {
    char *vm;
    char *xml;
    struct kmr_ctl_domain *domain; /* the parsed `xml`; each reader sets it */
    enum kmr_ctl_storage storage;
    char *origin; /* with replicated disks, the node with the initial data */
    char *file;   /* the resource's `config` parameter, or NULL */
};

/* Returns the value of the parameter `disks` for a storage mode. */
const char *kmr_ctl_definition_storage_name(enum kmr_ctl_storage storage);

/* Parses such a value or its alias. Returns false if it is unknown. */
bool kmr_ctl_definition_parse_storage(const char *name,
                                      enum kmr_ctl_storage *ret_storage);

/* Frees a definition. NULL is allowed. */
void kmr_ctl_definition_free(struct kmr_ctl_definition *definition);

/* Frees a definition when its variable goes out of scope. */
void kmr_ctl_definition_cleanup(struct kmr_ctl_definition **definition);
#define KMR_CTL_DEFINITION_AUTO \
    __attribute__((cleanup(kmr_ctl_definition_cleanup)))

/*
 * Gets the definition from which `vm` boots. If its resource has the parameter
 * `config`, the result comes from the parameters and from this node's `file`.
 * Returns -ENOENT only if the VM is certainly not defined.
 */
kmr_err kmr_ctl_definition_get(const xmlNode *config, const char *vm,
                               struct kmr_ctl_definition **ret_definition);

/*
 * Returns the same for a <primitive> in a copy of the whole CIB, or NULL. Its
 * `vm` is the resource's ID.
 */
struct kmr_ctl_definition *kmr_ctl_definition_of_primitive(
    const xmlNode *primitive);

/*
 * Tests whether a definition can be stored. It is refused with -EINVAL if it
 * has a `file`, or if its XML is invalid, too large, of another VM, or contains
 * a secret. This is no substitute for `kemarictl check`.
 */
kmr_err kmr_ctl_definition_validate(
    const struct kmr_ctl_definition *definition);

/*
 * Validates a definition, and creates or replaces it. The caller holds the VM's
 * lock from before it got the definition.
 */
kmr_err kmr_ctl_definition_set(xmlNode *config,
                               const struct kmr_ctl_definition *definition);

/*
 * Gets the definition in the CIB, whatever the parameters of the VM's resource
 * are. Returns -ENOENT only if there is certainly none.
 */
kmr_err kmr_ctl_definition_load(const xmlNode *config, const char *vm,
                                struct kmr_ctl_definition **ret_definition);

/* Returns the names of the VMs defined in the CIB, for g_strfreev(). */
GStrv kmr_ctl_definition_list(const xmlNode *config);

/* Removes the definition of `vm`. Delete its resource first. */
kmr_err kmr_ctl_definition_remove(xmlNode *config, const char *vm);

#endif
