/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_LOCAL_DOMAIN_H
#define KMR_KEMARICTL_VM_LOCAL_DOMAIN_H

/*
 * Queries and controls a domain of this node's libvirt, with virsh. The
 * functions block, and follow error.h.
 */

#include <stdint.h>

#include <jansson.h>

#include "kemarictl/disk/domain.h"
#include "kemarictl/util/error.h"

enum kmr_ctl_run_state {
    KMR_CTL_RUN_OFF, /* The domain is shut off, or does not exist. */
    KMR_CTL_RUN_RUNNING,
    KMR_CTL_RUN_RESTORED, /* It has loaded a saved state, and is paused. */
    KMR_CTL_RUN_HALTED,   /* It is otherwise paused, suspended or crashed. */
};

struct kmr_ctl_local_domain {
    enum kmr_ctl_run_state state;
    bool persistent; /* libvirt has a definition. */
    bool managed;    /* It has a QEMU that kemarid started. */
};

/* Gets the domain's state, after any start, save or restore has ended. */
kmr_err kmr_ctl_local_domain_get(const char *vm,
                                 struct kmr_ctl_local_domain *ret_domain);

/*
 * Returns 1 if `virsh list` with a `filter` such as "--autostart" shows the
 * domain, 0 if it does not, or -errno.
 */
kmr_err kmr_ctl_local_domain_is(const char *vm, const char *filter);

enum kmr_ctl_domain_view {
    KMR_CTL_VIEW_NEXT_BOOT,
    KMR_CTL_VIEW_MIGRATABLE, /* as it runs, fit for another host */
    KMR_CTL_VIEW_FULL, /* with all that libvirt has found, such as aliases */
};

/* Gets a view of the domain, including any passwords. */
kmr_err kmr_ctl_local_domain_read(const char *vm, enum kmr_ctl_domain_view view,
                                  struct kmr_ctl_domain **ret_domain);

/* Runs a QMP command. The optional `ret_result` receives a new reference. */
kmr_err kmr_ctl_local_domain_qmp(const char *vm, const char *command,
                                 json_t **ret_result);

/* Runs a virsh command that may take minutes. `input` may be NULL. */
kmr_err kmr_ctl_local_domain_run(const char *const *args, const char *input);

/* Likewise for one that writes or reads `bytes` of the guest's memory. */
kmr_err kmr_ctl_local_domain_run_sized(const char *const *args,
                                       const char *input, uint64_t bytes);

/*
 * Asks the guest to power off, and waits up to five minutes for that. A guest
 * that does not comply keeps running.
 */
kmr_err kmr_ctl_local_domain_shut_down(const char *vm);

#endif
