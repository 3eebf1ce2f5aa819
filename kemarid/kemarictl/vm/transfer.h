/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_TRANSFER_H
#define KMR_KEMARICTL_VM_TRANSFER_H

/*
 * A transfer moves a VM between plain libvirt and the cluster, on one node:
 * `kemarictl adopt` in one direction, and `release` in the other. See
 * docs/design/adoption.md.
 *
 * Two things outlast a command that is killed. The file VM.transfer has what is
 * needed to finish or undo the transfer. A location constraint, the pin, keeps
 * the resource off all other nodes, so that none of them touches the disks.
 *
 * The functions block, and return 0 or -errno. On failure, `ret_error` receives
 * a message to g_free().
 */

#include <stdbool.h>

#include <jansson.h>

struct kmr_ctl_transfer {
    const char *vm;
    char *libvirt_xml; /* libvirt's definition; NULL without a transfer */
    bool to_libvirt;   /* This is a release, or an adoption is being undone. */
    bool running;      /* The guest was running, so libvirt has to run it. */
    bool transient;    /* The adopted domain had no definition. */
    bool virtual_domain; /* In libvirt, VirtualDomain manages the guest. */
    bool autostart;      /* libvirt started the adopted domain at its start. */
    bool replicated;     /* The VM has replicated disks in the cluster. */
    bool reserved;       /* It has reserved disks there. */
    bool pinned;         /* The pin must exist. */
    bool accepted;       /* kemarid may boot from this node's images. */
    json_t *evidence;    /* the proof for a saved state (transfer_save.c) */
};

/*
 * Reads the unfinished transfer of `transfer->vm` on this `node`, if any. Fails
 * if another node has one, or if the administrator has deleted the pin.
 */
int kmr_ctl_transfer_open(struct kmr_ctl_transfer *transfer, const char *node,
                          char **ret_error);

/* Writes the transfer to disk. */
int kmr_ctl_transfer_store(const struct kmr_ctl_transfer *transfer,
                           char **ret_error);

/* Frees and resets the members of `transfer`, except for `vm`. */
void kmr_ctl_transfer_clear(struct kmr_ctl_transfer *transfer);

/* Deletes the saved state, the file and the pin, and clears `transfer`. */
int kmr_ctl_transfer_end(struct kmr_ctl_transfer *transfer, char **ret_error);

/* Pins the VM's resource to `node`, and sets `pinned`. */
int kmr_ctl_transfer_pin(struct kmr_ctl_transfer *transfer, const char *node,
                         char **ret_error);

/* Returns true if this node has a transfer, unless that is surely obsolete. */
bool kmr_ctl_transfer_is_active(const char *vm);

#endif
