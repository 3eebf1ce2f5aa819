/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_REMOTE_H
#define KMR_KEMARICTL_VM_REMOTE_H

/* Reaches the kemarid or the libvirt of another node, with a task (task.h). */

#include "kemarictl/util/error.h"

/* Sends "destroy", "reset" or "resync" for `vm` to the kemarid of `node`. */
kmr_err kmr_ctl_remote_request(const char *node, const char *word,
                               const char *vm);

/* Runs virsh on `node`, like kmr_ctl_program_virsh(), for at most a minute. */
kmr_err kmr_ctl_remote_virsh(const char *node, const char *const *args,
                             const char *input, char **ret_out);

/* Two nodes' tasks pass bulk data over a replication link (tls_channel.h). */
struct kmr_ctl_endpoint {
    const char *addresses; /* a scratch value */
    unsigned port;
};

/* Returns where a task can listen on this node now. */
struct kmr_ctl_endpoint kmr_ctl_remote_endpoint(void);

#endif
