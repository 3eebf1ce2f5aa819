/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_NEW_NAME_H
#define KMR_KEMARICTL_UTIL_NEW_NAME_H

/* The rule for the name of a new VM. A VM that exists keeps any name. */

#include "kemarictl/util/error.h"

/* Refuses a domain's name that libvirt forbids, or with a control character. */
kmr_err kmr_ctl_new_name_check(const char *name);

#endif
