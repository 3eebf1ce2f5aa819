/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_CONTEXT_H
#define KMR_KEMARICTL_CHECK_CONTEXT_H

/*
 * The state of one run of the domain checker, and the helpers that its parts
 * share. The entry points are in domain.h.
 *
 * The edits of an error must be complete: after they are applied, libvirt has
 * to accept the domain. tests/check/test_with_libvirt.py verifies that.
 *
 * The checker (`kemarictl check`) reports what keeps a libvirt domain from
 * being replicated. Each problem is a finding, and its edits are the changes to
 * the XML that fix it (edit.h).
 */

#include <glib.h>

#include "hypervisor/devices.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/check/edit.h"
#include "kemarictl/check/emulator.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/util/scratch.h"

struct kmr_check {
    GPtrArray *findings; /* the result (finding.h) */
    json_t *fix;         /* the edits of the finding that was added last */
    const struct kmr_ctl_domain *domain;
    const xmlNode *root;                 /* its <domain> element */
    bool replicated_disks;               /* false for shared storage */
    const struct kmr_emulator *emulator; /* capabilities, or NULL if unknown */
    const char *libvirt_uri;             /* NULL if libvirt is not asked */
    unsigned emulator_errors;   /* errors about the emulator binary itself */
    GHashTable *rejected_types; /* set of the QEMU device types reported */
    unsigned next_disk_letter;  /* for suggested disk names; 0 is 'a' */
};

/*
 * Adds an error or a warning about `node`, which is NULL for a problem of the
 * host. `label` names the subject for the user. The caller then adds the
 * edits to `check->fix`.
 */
void kmr_check_error(struct kmr_check *check, const xmlNode *node,
                     const char *label, const char *format, ...)
    G_GNUC_PRINTF(4, 5);
void kmr_check_warning(struct kmr_check *check, const xmlNode *node,
                       const char *label, const char *format, ...)
    G_GNUC_PRINTF(4, 5);

/* Returns the attribute `attr` of `node` as a scratch value, or `fallback`. */
const char *kmr_check_attr(const xmlNode *node, const char *attr,
                           const char *fallback);

/* Returns a label such as "disk vda": the element's name, and any `detail`. */
const char *kmr_check_label(const xmlNode *node, const char *detail);

/* Returns true if `node` is an element named in the NULL-terminated `tags`. */
bool kmr_check_is_one_of(const xmlNode *node, const char *const *tags);

/* Returns true if the domain names a q35 machine type. */
bool kmr_check_is_q35(const struct kmr_check *check);

/*
 * Returns true if both Kemari (hypervisor/devices.h) and the emulator support
 * the QEMU device `type`. Otherwise fills in `ret_rejection` and adds the type
 * to `rejected_types`; the caller reports the error.
 */
bool kmr_check_type_supported(struct kmr_check *check, const char *type,
                              struct kmr_device_rejection *ret_rejection);

/*
 * Appends the fix to `edits`: the removal of the device if that is enough
 * (`removable`), or else advice for the user.
 */
void kmr_check_add_advice(json_t *edits,
                          const struct kmr_device_rejection *rejection);

/* Reports the untested attributes of the <driver> child of `device`. */
void kmr_check_driver_attrs(struct kmr_check *check, const xmlNode *device,
                            const char *label);

#endif
