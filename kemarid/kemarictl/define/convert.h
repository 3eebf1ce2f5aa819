/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_CONVERT_H
#define KMR_KEMARICTL_DEFINE_CONVERT_H

/*
 * Converts a libvirt domain to one that can be protected, for `kemarictl
 * import` and `adopt`, by applying the fixes that `kemarictl check` suggests.
 */

#include <stdbool.h>

#include <glib.h>
#include <libxml/tree.h>

#include "kemarictl/run/operation.h"

struct kmr_ctl_conversion {
    char *xml;          /* the result, or NULL if the domain is refused */
    GString *report;    /* a line for each change, error and warning */
    GString *hardware;  /* the devices that change for the guest; may be "" */
    bool lacks_consent; /* Those changes are not allowed. */
};

/*
 * Converts `doc`, which loses its blank text. Changes that the guest can see
 * are errors, unless they are allowed. The call blocks.
 */
struct kmr_ctl_conversion kmr_ctl_convert(xmlDoc *doc, bool replicated_disks,
                                          bool allow_guest_changes);

/*
 * Prints the report, and gets the XML to g_free(). Fails with `refusal` if the
 * domain is refused, or has a host-only network that `op` does not allow.
 */
kmr_err kmr_ctl_convert_accept(struct kmr_ctl_operation *op,
                               const struct kmr_ctl_conversion *conversion,
                               const char *refusal, char **ret_xml);

/* Frees its members. The attribute does so at the end of a scope. */
void kmr_ctl_convert_clear(struct kmr_ctl_conversion *conversion);
#define KMR_CTL_CONVERSION_AUTO __attribute__((cleanup(kmr_ctl_convert_clear)))

#endif
