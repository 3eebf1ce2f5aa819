/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_DEFINE_H
#define KMR_KEMARICTL_DEFINE_DEFINE_H

/* The phases of `kemarictl define`, which `edit` runs on its result. */

#include "kemarictl/define/domain_input.h"
#include "kemarictl/run/operation.h"

/* The operation's state begins with this. It consists of scratch values. */
struct kmr_ctl_define {
    struct kmr_ctl_domain_input input;
    struct kmr_ctl_definition *new;
    struct kmr_ctl_definition *edited; /* what `edit` began with, or NULL */
    bool starts;                       /* The VM is to boot. */
};

/* Reads the new XML from `path`. It names the VM, unless `op` has one. */
kmr_err kmr_ctl_define_read(struct kmr_ctl_operation *op, const char *path);

kmr_ctl_phase kmr_ctl_define_check, kmr_ctl_define_run;

#endif
