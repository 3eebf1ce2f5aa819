/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_UPGRADE_NODE_H
#define KMR_KEMARICTL_OPERATE_UPGRADE_NODE_H

/* Each node's part of `kemarictl upgrade`. */

#include "kemarictl/vm/task.h"

/*
 * This runs the node's emulator of `release`, or its newest one for "". kemarid
 * also broadcasts a fresh status. A request with a `digest` only asks whether
 * that build is `running` here.
 */
#define KMR_CTL_PROBE_REQUEST(X, OPTIONAL) \
    X(release, TEXT)                       \
    X(digest, TEXT)
#define KMR_CTL_PROBE_REPLY(X, OPTIONAL)                                \
    X(version, TEXT) /* such as "10.2.1", or "" without an emulator */  \
    X(shadows, BOOL) /* Release 0.3 refuses an engine without these. */ \
    X(running, BOOL)
KMR_CTL_TASK_DECLARE(probe_emulator, KMR_CTL_PROBE_REQUEST,
                     KMR_CTL_PROBE_REPLY);

/* This makes the next QEMU of `vm` one of `release`. */
#define KMR_CTL_SELECT_REQUEST(X, OPTIONAL) \
    X(vm, TEXT)                             \
    X(release, TEXT)
KMR_CTL_TASK_DECLARE(select_emulator, KMR_CTL_SELECT_REQUEST,
                     KMR_CTL_NO_FIELDS);

#endif
