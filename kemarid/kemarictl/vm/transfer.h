/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_TRANSFER_H
#define KMR_KEMARICTL_VM_TRANSFER_H

/*
 * A transfer moves a VM between plain libvirt and the cluster, on one node:
 * `kemarictl adopt` in one direction, and `release` in the other. See
 * docs/design/operations.md.
 *
 * Two things outlast a command that is killed. The file VM.transfer has what is
 * needed to finish or undo the transfer. A location constraint, the pin, keeps
 * the resource off all other nodes, so that none of them touches the disks.
 *
 * The functions block, and follow error.h.
 */

#include <stdbool.h>

#include <jansson.h>

#include "kemarictl/util/error.h"
#include "kemarictl/vm/vm.h"

/*
 * The step that a transfer has reached. An adoption takes the first three. The
 * last two are a release, or undo an adoption. The texts are in the file.
 */
#define KMR_CTL_TRANSFER_STEPS(X)                                             \
    X(PLANNED, "planned")     /* The resource is being created. */            \
    X(TAKING, "taking")       /* It is pinned; the guest leaves libvirt. */   \
    X(BOOTING, "booting")     /* kemarid may boot from this node's images. */ \
    X(RETURNING, "returning") /* It is pinned; the guest goes to libvirt. */  \
    X(REMOVING, "removing")   /* The resource and any pin are deleted. */

enum kmr_ctl_transfer_step {
#define X(name, text) KMR_CTL_TRANSFER_##name,
    KMR_CTL_TRANSFER_STEPS(X)
#undef X
};

struct kmr_ctl_transfer {
    const char *vm;
    char *libvirt_xml; /* libvirt's definition; NULL without a transfer */
    enum kmr_ctl_transfer_step step;
    json_t *evidence;       /* the proof for a saved state (transfer_save.c) */
    const char *role_patch; /* private; not stored */

    /* The plan sets these facts about the domain. */
    bool running;        /* The guest was running, so libvirt has to run it. */
    bool transient;      /* The adopted domain had no definition. */
    bool virtual_domain; /* In libvirt, VirtualDomain manages the guest. */
    bool autostart;      /* libvirt started the adopted domain at its start. */
    bool replicated;     /* The VM has replicated disks in the cluster. */
    bool reserved;       /* It has reserved disks there. */
};

/* Returns true if the pin must exist in the transfer's step. */
bool kmr_ctl_transfer_is_pinned(const struct kmr_ctl_transfer *transfer);

/* Returns true in a release, or while an adoption is undone. */
bool kmr_ctl_transfer_goes_back(const struct kmr_ctl_transfer *transfer);

/*
 * Reads the unfinished transfer of `transfer->vm` on this `node`, if any. Fails
 * if another node has one, or if the administrator has deleted the pin.
 */
kmr_err kmr_ctl_transfer_open(const struct kmr_ctl_cluster *cluster,
                              struct kmr_ctl_transfer *transfer,
                              const char *node);

/* Writes the transfer to disk. */
kmr_err kmr_ctl_transfer_store(const struct kmr_ctl_transfer *transfer);

/* Sets the step, and writes the transfer to disk. */
kmr_err kmr_ctl_transfer_enter(struct kmr_ctl_transfer *transfer,
                               enum kmr_ctl_transfer_step step);

/* Frees and resets the members of `transfer`, except for `vm`. */
void kmr_ctl_transfer_clear(struct kmr_ctl_transfer *transfer);

/* Deletes the saved state, the file and the pin, and clears `transfer`. */
kmr_err kmr_ctl_transfer_end(struct kmr_ctl_cluster *cluster,
                             struct kmr_ctl_transfer *transfer);

/* Pins the VM's resource to `node`, and then sets `step` without storing it. */
kmr_err kmr_ctl_transfer_pin(struct kmr_ctl_cluster *cluster,
                             struct kmr_ctl_transfer *transfer,
                             const char *node, enum kmr_ctl_transfer_step step);

/*
 * The resource is enabled, or disabled on the way back, while the guest is
 * paused. The first function prepares that, so that the second one has to ask
 * neither the guard nor Pacemaker. The second also works without the first.
 */
kmr_err kmr_ctl_transfer_prepare_role(struct kmr_ctl_vm *vm,
                                      struct kmr_ctl_transfer *transfer);
kmr_err kmr_ctl_transfer_set_role(struct kmr_ctl_vm *vm,
                                  struct kmr_ctl_transfer *transfer);

/* Notes `autostart` in the VM's new resource, for a later release. */
kmr_err kmr_ctl_transfer_autostart_keep(
    xmlNode *config, const struct kmr_ctl_transfer *transfer);

/* Returns that note of the primitive `id`. */
bool kmr_ctl_transfer_had_autostart(const xmlNode *config, const char *id);

/*
 * Returns the command line that stops the VM during an unfinished transfer,
 * which refuses `kemarictl stop`. It is a scratch value.
 */
const char *kmr_ctl_transfer_stop_command(
    const struct kmr_ctl_vm_resource *resource);

/* Returns true if this node has a transfer, unless that is surely obsolete. */
bool kmr_ctl_transfer_is_active(const char *vm);

#endif
