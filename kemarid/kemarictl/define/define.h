/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_DEFINE_H
#define KMR_KEMARICTL_DEFINE_DEFINE_H

/*
 * The commands for a VM's definition (definition.h), which are named after
 * those of virsh. Each returns its exit status.
 */

#include "kemarictl/util/command.h"

/* Runs `define`: checks a domain XML file, and stores it in the CIB. */
int kmr_ctl_define_run(const struct kmr_ctl_args *args);

/* Runs `edit`: opens the XML in $VISUAL or $EDITOR, and defines the result. */
int kmr_ctl_define_edit(const struct kmr_ctl_args *args);

/* Runs `dumpxml`: prints the XML from which the VM boots. */
int kmr_ctl_define_dumpxml(const struct kmr_ctl_args *args);

/* Runs `undefine`: removes a definition that no resource uses. */
int kmr_ctl_define_undefine(const struct kmr_ctl_args *args);

#endif
