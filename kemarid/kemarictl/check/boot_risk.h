/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_BOOT_RISK_H
#define KMR_KEMARICTL_CHECK_BOOT_RISK_H

/*
 * Detects the changes by `kemarictl import` after which a guest may no longer
 * boot, such as a new disk controller. The user has to prepare it for them.
 */

#include <glib.h>
#include <libxml/tree.h>

/*
 * Compares the domain before and after the import. Returns one message for each
 * kind of risky change, with the preparation that the guest needs. The list may
 * be empty; free it with g_strfreev().
 */
GStrv kmr_boot_risk_find(xmlDoc *before, xmlDoc *after);

#endif
