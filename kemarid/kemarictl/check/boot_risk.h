/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_BOOT_RISK_H
#define KMR_KEMARICTL_CHECK_BOOT_RISK_H

/* Finds the changes to a domain after which its guest may no longer boot. */

#include <glib.h>
#include <libxml/tree.h>

/*
 * Returns one line for each kind of such a change between the two domains. It
 * says what to do in the guest first. The list may be empty; g_strfreev() it.
 */
GStrv kmr_boot_risk_find(xmlDoc *before, xmlDoc *after);

#endif
