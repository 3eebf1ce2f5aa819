/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_EDIT_OPTIONS_H
#define KMR_KEMARICTL_DEFINE_EDIT_OPTIONS_H

/* The options with which `kemarictl edit` needs no editor. */

#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"

extern const struct kmr_ctl_option kmr_ctl_edit_options[];

/* Returns true if `args` has one that changes the domain. */
bool kmr_ctl_edit_options_given(const struct kmr_ctl_args *args);

/*
 * Applies them to the domain `xml`, and gets the result to g_free(). Follows
 * error.h: -EINVAL is an invalid value, and -ENOTSUP a domain whose size only
 * an editor can change.
 */
kmr_err kmr_ctl_edit_options_apply(const struct kmr_ctl_args *args,
                                   const char *xml, char **ret_xml);

#endif
